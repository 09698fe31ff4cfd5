/** Activation: the steps between the map naming this node as a partition's owner and the node serving it. */
import { messageOf } from "../../base/errors.ts";
import { type Runtime, sleep, type Timer } from "../../base/runtime.ts";
import type { Log } from "../../telemetry/log.ts";
import type { Assignment } from "../partition-map/partition-map.ts";
import type { Hooks, PartitionsHook } from "./hooks.ts";
import type { OwnershipEpoch, View } from "./ownership-epoch.ts";
import type { PartitionHost } from "./partition-host.ts";

/** The takeover delay is rechecked at least this often, and at most every millisecond. */
const waitMsMax = 60_000;
const retryDelayMs = 100;

export interface ActivationsOptions {
  readonly runtime: Runtime;
  readonly log: Log;
  readonly host: PartitionHost | undefined;
  readonly hooks: Hooks;
  readonly onOwn: readonly PartitionsHook[];
  waitMs(assignment: Assignment): number;
  view(): View;
  /** Called when `OwnershipEpoch.reconciliation` has an outcome to publish. */
  reconciled(): void;
  /** Called when activation is complete. The partition must be served from this tick on. */
  activated(ownershipEpoch: OwnershipEpoch): void;
}

export class Activations {
  readonly #options: ActivationsOptions;
  /**
   * Partitions that must wait because their previous owner may still be serving them, or their assignment has a
   * summary.
   */
  readonly #waiting = new Set<OwnershipEpoch>();
  #timer: Timer | undefined;

  constructor(options: ActivationsOptions) {
    this.#options = options;
  }

  /** Queues a partition for activation, which {@link review} starts. */
  add(ownershipEpoch: OwnershipEpoch): void {
    this.#waiting.add(ownershipEpoch);
  }

  endOwnershipEpoch(ownershipEpoch: OwnershipEpoch): void {
    this.#waiting.delete(ownershipEpoch);
  }

  stop(): void {
    this.#timer?.cancel();
    this.#waiting.clear();
  }

  /** Activates the partitions whose takeover delay has passed. */
  review(): void {
    const { runtime, view, waitMs } = this.#options;
    this.#timer?.cancel();
    const arrived: OwnershipEpoch[] = [];
    let nextMs = Number.POSITIVE_INFINITY;
    for (const ownershipEpoch of this.#waiting) {
      const assignment = view().assignmentOf(ownershipEpoch);
      if (assignment === undefined) continue;
      const leftMs = assignment.wait ? waitMs(assignment) : 0;
      if (leftMs > 0) nextMs = Math.min(nextMs, leftMs);
      else if (assignment.summary !== undefined) void this.#reconcile(ownershipEpoch, assignment.summary);
      else arrived.push(ownershipEpoch);
    }
    for (const ownershipEpoch of arrived) this.#waiting.delete(ownershipEpoch);
    if (this.#waiting.size > 0)
      this.#timer = runtime.after(Math.min(Math.max(nextMs, 1), waitMsMax), () => this.review());
    if (arrived.length > 0) this.#runOnOwn(arrived);
  }

  /**
   * Reactivates a partition whose handover was cancelled after `onRelease`. It stays sealed until `onOwn` has
   * run again.
   */
  reactivate(ownershipEpoch: OwnershipEpoch): void {
    ownershipEpoch.state = "opening";
    ownershipEpoch.isKeptSealed = true;
    this.#runOnOwn([ownershipEpoch]);
  }

  async #reconcile(ownershipEpoch: OwnershipEpoch, summary: string): Promise<void> {
    if (ownershipEpoch.reconciliation !== undefined) return;
    ownershipEpoch.reconciliation = "running";
    const { host, log } = this.#options;
    const { partition } = ownershipEpoch;
    const agrees = await host?.reconcile?.(partition, summary).catch((err: unknown) => {
      log.error(
        { event: "defect-survived", where: "partition", err },
        `cannot reconcile partition ${partition}`,
      );
    });
    ownershipEpoch.reconciliation = agrees === true ? "resume" : "restart";
    this.#options.reconciled();
  }

  /** Runs `onOwn` and then activates the partitions, which no other node serves any more. */
  #runOnOwn(ownershipEpochs: readonly OwnershipEpoch[]): void {
    const { hooks, onOwn } = this.#options;
    for (const ownershipEpoch of ownershipEpochs) ownershipEpoch.hooks = "owned";
    const open = (): void => {
      for (const ownershipEpoch of ownershipEpochs)
        if (ownershipEpoch.state === "opening") this.#activate(ownershipEpoch);
    };
    // Without hooks or a host, a partition is served in the same tick in which the map assigns it.
    if (onOwn.length === 0) open();
    else {
      const partitions = ownershipEpochs.map(({ partition }) => partition);
      void hooks.run("onOwn", onOwn, partitions).then(open);
    }
  }

  #activate(ownershipEpoch: OwnershipEpoch): void {
    const { host, activated } = this.#options;
    if (host === undefined || ownershipEpoch.isKeptSealed) activated(ownershipEpoch);
    else void this.#activateWhenReady(ownershipEpoch, host);
  }

  /**
   * Waits until the replicas have all of the owner's data. Otherwise a read could return a value that a
   * failover rolls back.
   */
  async #activateWhenReady(ownershipEpoch: OwnershipEpoch, host: PartitionHost): Promise<void> {
    const { log, activated, runtime } = this.#options;
    const { partition } = ownershipEpoch;
    for (;;) {
      const updates = ownershipEpoch.replicaUpdates;
      try {
        await host.ready(partition);
        if (ownershipEpoch.state !== "opening") return;
        // Wait again if the set of replicas has changed meanwhile.
        if (ownershipEpoch.replicaUpdates === updates) break;
      } catch (error) {
        if (ownershipEpoch.state !== "opening") return;
        log.warn(
          { event: "open-retry", partition, error: messageOf(error) },
          `cannot update the replicas of partition ${partition}, retrying`,
        );
        await sleep(runtime, retryDelayMs * (1 + runtime.random()));
        if (ownershipEpoch.state !== "opening") return;
      }
    }
    activated(ownershipEpoch);
  }
}

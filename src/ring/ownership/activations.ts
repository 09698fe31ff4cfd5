/** Activation: the steps between the map naming this node as a partition's owner and the node serving it. */
import { messageOf } from "../../base/errors.ts";
import { type Runtime, settledWithin, sleep, type Timer } from "../../base/runtime.ts";
import type { Log } from "../../telemetry/log.ts";
import type { Assignment, Member } from "../partition-map/partition-map.ts";
import { failsToLoad } from "../placement/failing-members.ts";
import type { HeldPartitions } from "./held-partitions.ts";
import type { OwnReason } from "./hook-types.ts";
import type { Hooks } from "./hooks.ts";
import type { OwnershipEpoch, View } from "./ownership-epoch.ts";
import type { PartitionHost } from "./partition-host.ts";
import { hookRetryDelayMs } from "./retry-delay.ts";

/** The takeover delay is rechecked at least this often, and at most every millisecond. */
const waitMsMax = 60_000;
const retryDelayMs = 100;
/** How long partitions that arrive together wait for each other's replicas, so that they share one call of `onOwn`. */
const gatherMsMax = 100;

const reasons = { empty: "empty", handover: "handover", promotion: "failover" } as const;

export interface ActivationsOptions {
  readonly runtime: Runtime;
  readonly log: Log;
  readonly host: PartitionHost | undefined;
  readonly hooks: Hooks;
  readonly held: HeldPartitions;
  self(): Member;
  waitMs(assignment: Assignment): number;
  view(): View;
  /** Called when `OwnershipEpoch.reconciliation` has an outcome to publish. */
  reconciled(): void;
  /** Called when activation is complete. The partition must be served from this tick on. */
  activated(ownershipEpoch: OwnershipEpoch): void;
  /** Called when `OwnershipEpoch.isUnloaded` has been set. */
  unloaded(ownershipEpoch: OwnershipEpoch): void;
}

export class Activations {
  readonly #options: ActivationsOptions;
  /**
   * Partitions that must wait because their previous owner may still be serving them, or their assignment has a
   * summary.
   */
  readonly #waiting = new Set<OwnershipEpoch>();
  #timer: Timer | undefined;
  /** The partitions whose `onOwn` has failed. They share one timer, so that they share the next call. */
  readonly #failed = new Set<OwnershipEpoch>();
  #retry: { readonly atMs: number; readonly timer: Timer } | undefined;

  constructor(options: ActivationsOptions) {
    this.#options = options;
  }

  /** Queues a partition for activation, which {@link review} starts. */
  add(ownershipEpoch: OwnershipEpoch): void {
    this.#waiting.add(ownershipEpoch);
  }

  endOwnershipEpoch(ownershipEpoch: OwnershipEpoch): void {
    this.#waiting.delete(ownershipEpoch);
    this.#failed.delete(ownershipEpoch);
  }

  stop(): void {
    this.#retry?.timer.cancel();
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
    if (arrived.length > 0) this.#open(arrived);
  }

  /** Continues with a partition whose release was attempted. If `onRelease` has succeeded, `onOwn` must run again. */
  reopen(ownershipEpoch: OwnershipEpoch): void {
    ownershipEpoch.state = "opening";
    if (ownershipEpoch.hooks === "owned") this.#activate(ownershipEpoch);
    else this.#open([ownershipEpoch]);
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
  #open(ownershipEpochs: readonly OwnershipEpoch[]): void {
    const { held, hooks, host, runtime } = this.#options;
    const hooked: OwnershipEpoch[] = [];
    for (const ownershipEpoch of ownershipEpochs) {
      ownershipEpoch.isUnloaded = false;
      this.#failed.delete(ownershipEpoch);
      if (hooks.onOwn.length > 0 || held.isClosing || hooks.isPending(ownershipEpoch.partition))
        hooked.push(ownershipEpoch);
      else {
        // Without hooks or a host, a partition is served in the same tick in which the map assigns it.
        ownershipEpoch.hooks = "owned";
        this.#activate(ownershipEpoch);
      }
    }
    const ready = hooked.map((one) =>
      host?.prepare && !one.hasServed ? this.#whenReady(one, host) : undefined,
    );
    const gathered = ready.some(Boolean)
      ? settledWithin(runtime, Promise.all(ready), gatherMsMax)
      : undefined;
    for (const [i, ownershipEpoch] of hooked.entries())
      void this.#load(
        ownershipEpoch,
        gathered?.then(() => ready[i]),
      );
  }

  async #load(ownershipEpoch: OwnershipEpoch, ready: Promise<unknown> | undefined): Promise<void> {
    const { held, hooks, host, self, view } = this.#options;
    const isOpening = (): boolean => ownershipEpoch.state === "opening";
    if (ready !== undefined) await ready;
    if (!isOpening()) return;
    const { partition, hasServed } = ownershipEpoch;
    const reason: OwnReason = hasServed
      ? "resumed"
      : (host?.prepare?.(partition) ?? reasons[view().map.assignments[partition]!.came]);
    // A partition can't move while it waits for the hook, so a member that gives it back doesn't try again.
    const isGivenBack = (): boolean =>
      failsToLoad(self()) && view().map.assignments[partition]!.incoming !== "";
    await hooks.own(ownershipEpoch, reason, () => isOpening() && !held.isClosing && !isGivenBack());
    if (!isOpening()) return;
    const lacksLoad = reason === "empty" && hooks.retries && hooks.onOwn.length > 0;
    const isServedOnStandby = held.isClosing && held.servesReleased && host !== undefined && !lacksLoad;
    if (ownershipEpoch.hooks === "owned" || isServedOnStandby) this.#activate(ownershipEpoch);
    else this.#leaveUnloaded(ownershipEpoch);
  }

  #leaveUnloaded(ownershipEpoch: OwnershipEpoch): void {
    const { held, hooks, runtime, self, unloaded } = this.#options;
    ownershipEpoch.isUnloaded = true;
    unloaded(ownershipEpoch);
    if (held.isClosing) return;
    this.#failed.add(ownershipEpoch);
    const retries = (hooks.failureOf(ownershipEpoch)?.times ?? 1) - 1;
    // The longest delay lets a failing member's announcement reach the map before it loads again.
    const delayMs = hookRetryDelayMs(failsToLoad(self()) ? Number.POSITIVE_INFINITY : retries);
    const atMs = runtime.monotonicMs() + delayMs;
    if (this.#retry !== undefined && this.#retry.atMs <= atMs) return;
    this.#retry?.timer.cancel();
    this.#retry = { atMs, timer: runtime.after(delayMs, () => this.#retryFailed()) };
  }

  #retryFailed(): void {
    this.#retry = undefined;
    // A cancelled handover reopens its partition by itself.
    this.#open([...this.#failed].filter(({ handover }) => handover === undefined));
  }

  #activate(ownershipEpoch: OwnershipEpoch): void {
    const { host, activated } = this.#options;
    if (host === undefined || ownershipEpoch.hasServed) activated(ownershipEpoch);
    else void this.#whenReady(ownershipEpoch, host, activated);
  }

  /**
   * Waits until the replicas have all of the owner's data. Otherwise a read could return a value that a
   * failover rolls back. Calls `then` in that tick, unless the partition is no longer opening.
   */
  async #whenReady(
    ownershipEpoch: OwnershipEpoch,
    host: PartitionHost,
    then?: (ownershipEpoch: OwnershipEpoch) => void,
  ): Promise<void> {
    const { log, runtime } = this.#options;
    const { partition, hooks } = ownershipEpoch;
    // A closing node may release the partition meanwhile, and open it again.
    const isOver = (): boolean => ownershipEpoch.state !== "opening" || ownershipEpoch.hooks !== hooks;
    for (;;) {
      const updates = ownershipEpoch.replicaUpdates;
      try {
        await host.ready(partition);
        if (isOver()) return;
        // Wait again if the set of replicas has changed meanwhile.
        if (ownershipEpoch.replicaUpdates === updates) break;
      } catch (error) {
        if (isOver()) return;
        log.warn(
          { event: "open-retry", partition, error: messageOf(error) },
          `cannot update the replicas of partition ${partition}, retrying`,
        );
        await sleep(runtime, retryDelayMs * (1 + runtime.random()));
        if (isOver()) return;
      }
    }
    then?.(ownershipEpoch);
  }
}

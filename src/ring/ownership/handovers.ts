/**
 * Hands a partition over to its next owner, which is already a replica:
 *
 * 1. New calls wait, and the running handlers end.
 * 2. The host drains and then seals the partition, so operations queue, and waits until every replica is up
 *    to date.
 * 3. `onRelease` runs.
 * 4. The map change is published.
 *
 * The handover can be cancelled until the change has been sent. After that, the partition stays sealed until
 * a newer map shows which node owns it.
 */

import { messageOf } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import type { Log } from "../../telemetry/log.ts";
import type { Assignment, Member } from "../partition-map/partition-map.ts";
import type { CallDrain } from "./call-drain.ts";
import type { HeldPartitions } from "./held-partitions.ts";
import type { Hooks } from "./hooks.ts";
import type { Handover, OwnershipEpoch, View } from "./ownership-epoch.ts";
import type { PartitionHost } from "./partition-host.ts";
import { retryDelayMs } from "./retry-delay.ts";

/** The maximum number of partitions that are sealed and handed over together. */
const batchMax = 8;
/** Timeout of each wait before the change is sent, which bounds how long operations queue. */
export const sealMsMax = 1_000;

export interface HandoversOptions {
  readonly runtime: Runtime;
  readonly log: Log;
  readonly host: PartitionHost | undefined;
  readonly hooks: Hooks;
  readonly held: HeldPartitions;
  readonly drain: CallDrain;
  readonly membership: { readonly leaseHolds: boolean };
  readonly departure: { readonly state: string };
  /** Waits, within a bound, until no hook of either node would delay a batch. Undefined if there is nothing to wait for. */
  pace(to: Member): Promise<void> | undefined;
  /** Whether the store is unresponsive. No handover starts then, because its partition would stay sealed. */
  isStuck(): boolean;
  view(): View;
  /** Publishes the handovers whose phase is `handing`. */
  publish(): void;
  /** Continues with a partition whose handover was cancelled. */
  resume(ownershipEpoch: OwnershipEpoch): void;
  /** Re-evaluates the partition's assignment. */
  review(ownershipEpoch: OwnershipEpoch): void;
}

interface Step {
  readonly ownershipEpoch: OwnershipEpoch;
  readonly handover: Handover;
  readonly end: Promise<void>;
}

export class Handovers {
  readonly #options: HandoversOptions;
  readonly #ready = new Set<OwnershipEpoch>();
  #isRunning = false;
  #stopped = false;

  constructor(options: HandoversOptions) {
    this.#options = options;
  }

  /**
   * Cancels a handover that the latest map no longer calls for, or queues one that can begin. {@link start}
   * runs the queue.
   */
  review(ownershipEpoch: OwnershipEpoch, assignment: Assignment, view: View): void {
    const to = view.successorOf(assignment);
    const { handover } = ownershipEpoch;
    if (assignment.incoming === "") {
      ownershipEpoch.failures = 0;
      ownershipEpoch.movesSinceMs = undefined;
    } else ownershipEpoch.movesSinceMs ??= this.#options.runtime.monotonicMs();
    if (handover !== undefined) {
      // This node is still the owner in a newer map, so the change that it sent wasn't applied.
      if (handover.sentOnEpoch !== undefined && view.map.epoch > handover.sentOnEpoch)
        handover.sentOnEpoch = undefined;
      if (handover.sentOnEpoch !== undefined || handover.to.incarnation === to?.incarnation) return;
      this.#cancel(ownershipEpoch);
    }
    const begins =
      this.#mayBegin(ownershipEpoch) &&
      ownershipEpoch.pause === undefined &&
      to !== undefined &&
      // The partition would stay sealed until the replicas to be dropped have left the assignment.
      view.replicasToDrop(ownershipEpoch, assignment).length === 0;
    if (begins) this.#ready.add(ownershipEpoch);
    else this.#ready.delete(ownershipEpoch);
  }

  /** `handed` is true if ownership ended by a successful handover. */
  endOwnershipEpoch(ownershipEpoch: OwnershipEpoch, handed: boolean): void {
    this.#ready.delete(ownershipEpoch);
    ownershipEpoch.pause?.cancel();
    if (ownershipEpoch.handover !== undefined) this.#count(ownershipEpoch, ownershipEpoch.handover, handed);
    ownershipEpoch.handover?.ended();
    ownershipEpoch.handover = undefined;
  }

  /** Starts at the end of the tick, so that handovers which become ready together are batched. */
  start(): void {
    if (this.#isRunning || this.#stopped || this.#ready.size === 0 || this.#options.isStuck()) return;
    this.#isRunning = true;
    this.#options.runtime.soon(() => void this.#run());
  }

  stop(): void {
    this.#stopped = true;
  }

  async #run(): Promise<void> {
    try {
      while (!this.#stopped && !this.#options.isStuck()) {
        const batch = this.#nextBatch();
        if (batch.length === 0) break;
        await this.#handOver(batch);
      }
    } finally {
      this.#isRunning = false;
    }
  }

  /** A closing node releases its loaded partitions without a handover first. */
  #mayBegin(ownershipEpoch: OwnershipEpoch): boolean {
    const { held, view } = this.#options;
    return view().isMovable(ownershipEpoch) && !(held.isClosing && ownershipEpoch.hooks === "owned");
  }

  /** A batch has a single target, so that an unresponsive target doesn't keep other targets' partitions sealed. */
  #nextBatch(): Step[] {
    const view = this.#options.view();
    let to: Member | undefined;
    const batch: Step[] = [];
    for (const ownershipEpoch of this.#ready) {
      if (batch.length >= batchMax) break;
      const assignment = view.assignmentOf(ownershipEpoch);
      const successor = assignment && view.successorOf(assignment);
      if (successor === undefined || !this.#mayBegin(ownershipEpoch)) {
        this.#ready.delete(ownershipEpoch);
        continue;
      }
      to ??= successor;
      if (successor.incarnation !== to.incarnation) continue;
      this.#ready.delete(ownershipEpoch);
      batch.push(begin(ownershipEpoch, to, this.#options.runtime.monotonicMs()));
    }
    return batch;
  }

  async #handOver(steps: readonly Step[]): Promise<void> {
    const { pace, publish, runtime } = this.#options;
    // Unloaded partitions have no hook to wait for, and their requests are waiting already.
    const isUnloaded = steps.every(({ ownershipEpoch }) => ownershipEpoch.isUnloaded);
    const paced = isUnloaded ? undefined : pace(steps[0]!.handover.to);
    if (paced !== undefined) await Promise.race([paced, Promise.all(steps.map(({ end }) => end))]);
    await this.#seal(steps);
    if (this.#stopped) return;
    await Promise.all(steps.filter(isCurrent).map((step) => this.#release(step)));
    // Skip the handovers that were cancelled meanwhile, by a new map or by the loss of ownership.
    const handing = steps.filter(isCurrent);
    if (handing.length === 0 || this.#stopped) return;
    for (const step of handing) {
      step.handover.phase = "handing";
      runtime.after(sealMsMax, () => this.#cancelIfUnsent(step));
    }
    publish();
    await Promise.all(handing.map(({ end }) => end));
  }

  async #seal(steps: readonly Step[]): Promise<void> {
    const { drain, host, runtime } = this.#options;
    for (const { handover } of steps) handover.sealedAtMs = runtime.monotonicMs();
    await drain.run(() => steps.filter(isCurrent).map(({ ownershipEpoch }) => ownershipEpoch));
    const draining = steps.filter(isCurrent).flatMap((step) => {
      const drained = host?.drain?.(step.ownershipEpoch.partition);
      return drained === undefined ? [] : [this.#awaitOrFail(step, drained)];
    });
    if (draining.length > 0) await Promise.all(draining);
    if (this.#stopped) return;
    const batch = steps.filter(isCurrent);
    for (const { ownershipEpoch } of batch) {
      ownershipEpoch.state = "sealed";
      ownershipEpoch.isUnloaded = false;
    }
    await Promise.all(
      batch.map((step) => host && this.#awaitOrFail(step, host.seal(step.ownershipEpoch.partition))),
    );
  }

  async #release(step: Step): Promise<void> {
    const { departure, hooks, membership } = this.#options;
    const { ownershipEpoch, handover } = step;
    handover.phase = "releasing";
    if (hooks.onRelease.length === 0) return hooks.releaseWithoutHook(ownershipEpoch);
    if (ownershipEpoch.hooks === "none") return;
    // A node that was paused or has left may have been replaced already, so its hook mustn't be told of a handover.
    const isWanted = (): boolean => isCurrent(step) && membership.leaseHolds && departure.state !== "left";
    await hooks.release(ownershipEpoch, "handover", isWanted);
    if (isCurrent(step) && ownershipEpoch.hooks === "owned") this.#retryLater(ownershipEpoch);
  }

  async #awaitOrFail(step: Step, work: Promise<void>): Promise<void> {
    try {
      // Stop waiting if the handover is cancelled: the partition may be sealed again before `work` settles.
      await Promise.race([within(this.#options.runtime, sealMsMax, work), step.end]);
    } catch (error) {
      if (isCurrent(step)) this.#fail(step, error);
    }
  }

  /**
   * Cancels a handover whose change still hasn't been sent to the store and may not be soon. Since nothing
   * was sent, it is safe to serve again.
   */
  #cancelIfUnsent(step: Step): void {
    if (this.#stopped || !isCurrent(step)) return;
    if (step.handover.sentOnEpoch === undefined)
      this.#fail(step, new Error("the partition map can't be changed now"));
    else this.#options.runtime.after(sealMsMax, () => this.#cancelIfUnsent(step));
  }

  #fail({ ownershipEpoch, handover }: Step, error: unknown): void {
    this.#options.log.warn(
      {
        event: "handover-retry",
        partition: ownershipEpoch.partition,
        to: handover.to.id,
        phase: handover.phase,
        error: messageOf(error),
      },
      `handing partition ${ownershipEpoch.partition} over to ${handover.to.id} failed, retrying`,
    );
    this.#retryLater(ownershipEpoch);
  }

  #retryLater(ownershipEpoch: OwnershipEpoch): void {
    const { review, runtime } = this.#options;
    const delayMs = retryDelayMs(runtime, ownershipEpoch.failures);
    ownershipEpoch.failures++;
    ownershipEpoch.pause = runtime.after(delayMs, () => {
      ownershipEpoch.pause = undefined;
      review(ownershipEpoch);
    });
    this.#cancel(ownershipEpoch);
    review(ownershipEpoch);
  }

  #cancel(ownershipEpoch: OwnershipEpoch): void {
    const { handover } = ownershipEpoch;
    if (handover !== undefined) this.#count(ownershipEpoch, handover, false);
    ownershipEpoch.handover = undefined;
    this.#options.resume(ownershipEpoch);
    handover?.ended();
  }

  #count(ownershipEpoch: OwnershipEpoch, { sealedAtMs }: Handover, handed: boolean): void {
    const { counters } = this.#options.held;
    const nowMs = this.#options.runtime.monotonicMs();
    counters.sealed.add(nowMs - sealedAtMs);
    if (!handed) counters.handoffsCalledOff++;
    else {
      counters.handedOver++;
      counters.handoff.add(nowMs - (ownershipEpoch.movesSinceMs ?? sealedAtMs));
    }
  }
}

function begin(ownershipEpoch: OwnershipEpoch, to: Member, sealedAtMs: number): Step {
  let ended = (): void => {};
  const end = new Promise<void>((resolve) => {
    ended = resolve;
  });
  const handover: Handover = { to, sealedAtMs, phase: "sealing", sentOnEpoch: undefined, ended };
  ownershipEpoch.handover = handover;
  return { ownershipEpoch, handover, end };
}

function isCurrent({ ownershipEpoch, handover }: Step): boolean {
  return ownershipEpoch.handover === handover;
}

/** Rejects if `promise` hasn't settled after `delayMs`. */
function within(runtime: Runtime, delayMs: number, promise: Promise<void>): Promise<void> {
  return new Promise((resolve, reject) => {
    const timer = runtime.after(delayMs, () => reject(new Error(`not done within ${delayMs} ms`)));
    promise.then(resolve, reject).finally(() => timer.cancel());
  });
}

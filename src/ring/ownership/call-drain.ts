/** Lets the running handlers of partitions end before their state is released. */
import { counted } from "../../base/counted.ts";
import { type Runtime, raceTimeout } from "../../base/runtime.ts";
import type { Log } from "../../telemetry/log.ts";
import type { Dispatcher, OwnerCall } from "../rpc/dispatcher.ts";
import type { Hooks } from "./hooks.ts";
import type { OwnershipEpoch } from "./ownership-epoch.ts";

/** The part of the request deadline that a drain may take. The calls that wait meanwhile need the rest for the hooks. */
const deadlineShare = 0.6;
/** The part of a drain after which, if no handler has ended, the waiting nested calls start regardless of their depth. */
const stallShare = 1 / 3;

export interface CallDrainOptions {
  readonly runtime: Runtime;
  readonly log: Log;
  readonly hooks: Hooks;
  readonly dispatcher: Pick<Dispatcher, "running" | "nextEnd" | "abandon" | "wake">;
  readonly requestDeadlineMs: number;
}

export class CallDrain {
  readonly timeoutMs: number;
  readonly #options: CallDrainOptions;

  constructor(options: CallDrainOptions) {
    this.#options = options;
    this.timeoutMs = deadlineShare * options.requestDeadlineMs;
  }

  /**
   * Admits no more calls to the partitions, and waits for the running ones. The wait is bounded, because a handler may
   * long-poll or await `close()`. `current` lists the partitions that are still to be released.
   */
  async run(current: () => readonly OwnershipEpoch[]): Promise<void> {
    const { dispatcher, log, runtime } = this.#options;
    const untilMs = runtime.monotonicMs() + this.timeoutMs;
    let admitted: number | undefined;
    const admitBeyond = (depth: number): void => {
      const isWider = admitted !== undefined && depth < admitted;
      admitted = depth;
      for (const ownershipEpoch of current()) ownershipEpoch.admission = depth;
      if (isWider) dispatcher.wake();
    };
    while (runtime.monotonicMs() < untilMs) {
      const depth = this.#leastDepth(current());
      if (depth === Number.POSITIVE_INFINITY) break;
      // A handler awaits only deeper calls. Admitting no others makes the least depth rise, so a busy key can't prolong the drain.
      admitBeyond(depth);
      const waitMs = Math.min(stallShare * this.timeoutMs, untilMs - runtime.monotonicMs());
      const isStalled = await raceTimeout<unknown>(runtime, dispatcher.nextEnd(), waitMs, () => true);
      // It may also be waiting for a key or a lock that the caller of a less deep call holds.
      if (isStalled && untilMs - runtime.monotonicMs() > waitMs / 2) admitBeyond(0);
    }
    const slow = current().flatMap((one) => [...this.#running(one)]);
    if (slow.length > 0) {
      const partitions = [...new Set(slow.map(({ partition }) => partition))];
      const methods = [...new Set(slow.map(({ method }) => `"${method}"`))].join(", ");
      const message = `handlers of ${counted(partitions.length, "partition")} are still running after ${this.timeoutMs} ms (${methods}); the release continues without their changes`;
      log.warn({ event: "handler-slow", partitions }, message);
    }
    for (const ownershipEpoch of current()) this.close(ownershipEpoch);
  }

  /** Without `onRelease`, nothing is saved that a handler of `handle()` could still change. */
  #running({ partition }: OwnershipEpoch): Iterable<OwnerCall> {
    return this.#options.dispatcher.running(partition, this.#options.hooks.onRelease.length > 0);
  }

  /** Infinite if no handler is running. */
  #leastDepth(ownershipEpochs: readonly OwnershipEpoch[]): number {
    let depth = Number.POSITIVE_INFINITY;
    for (const ownershipEpoch of ownershipEpochs) {
      for (const { attempt } of this.#running(ownershipEpoch)) {
        if (attempt.depth === 0) return 0;
        depth = Math.min(depth, attempt.depth);
      }
    }
    return depth;
  }

  /** Admits no call at all, and stops waiting for the running ones. */
  close(ownershipEpoch: OwnershipEpoch): void {
    const { dispatcher, hooks } = this.#options;
    ownershipEpoch.admission = "wait";
    dispatcher.abandon(ownershipEpoch.partition, hooks.retries && hooks.onRelease.length > 0);
  }
}

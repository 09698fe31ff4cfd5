/** Lets the running handlers of partitions end before their state is released. */
import { counted } from "../../base/counted.ts";
import { type Runtime, settledWithin } from "../../base/runtime.ts";
import type { Log } from "../../telemetry/log.ts";
import type { Dispatcher } from "../rpc/dispatcher.ts";
import type { Hooks } from "./hooks.ts";
import type { OwnershipEpoch } from "./ownership-epoch.ts";

/** The part of the request deadline that a drain may take. The calls that wait meanwhile need the rest for the hooks. */
const deadlineShare = 0.6;

export interface CallDrainOptions {
  readonly runtime: Runtime;
  readonly log: Log;
  readonly hooks: Hooks;
  readonly dispatcher: Pick<Dispatcher, "isRunning" | "nextEnd" | "abandon">;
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
    const { dispatcher, hooks, log, runtime } = this.#options;
    const untilMs = runtime.monotonicMs() + this.timeoutMs;
    // Without `onRelease`, nothing is saved that a handler of `handle()` could still change.
    const running = (): number[] =>
      current()
        .map(({ partition }) => partition)
        .filter((partition) => dispatcher.isRunning(partition, hooks.onRelease.length > 0));
    for (const ownershipEpoch of current()) ownershipEpoch.admission = "nested";
    while (running().length > 0 && runtime.monotonicMs() < untilMs)
      await settledWithin(runtime, dispatcher.nextEnd(), untilMs - runtime.monotonicMs());
    const partitions = running();
    if (partitions.length > 0) {
      const message = `handlers of ${counted(partitions.length, "partition")} are still running after ${this.timeoutMs} ms; the release continues without their changes`;
      log.warn({ event: "handler-slow", partitions }, message);
    }
    for (const ownershipEpoch of current()) this.close(ownershipEpoch);
  }

  /** Admits no call at all, and stops waiting for the running ones. */
  close(ownershipEpoch: OwnershipEpoch): void {
    const { dispatcher, hooks } = this.#options;
    ownershipEpoch.admission = "wait";
    dispatcher.abandon(ownershipEpoch.partition, hooks.retries && hooks.onRelease.length > 0);
  }
}

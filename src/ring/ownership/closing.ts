/**
 * Releases the partitions that a stopping node hasn't handed over, in the same order as a handover: calls drain, the host
 * seals, and `onRelease` runs. No `onOwn` runs on this node afterwards.
 */
import { messageOf, RingcacheError } from "../../base/errors.ts";
import { type Runtime, settledWithin, sleep } from "../../base/runtime.ts";
import type { CallDrain } from "./call-drain.ts";
import { sealMsMax } from "./handovers.ts";
import type { HeldPartitions } from "./held-partitions.ts";
import { describedPartitions, type Hooks } from "./hooks.ts";
import type { OwnershipEpoch } from "./ownership-epoch.ts";
import type { PartitionHost } from "./partition-host.ts";
import { hookRetryDelayMs } from "./retry-delay.ts";

/** How often the partitions are checked whose handover or `onOwn` is in progress. */
const pollMs = 20;

export interface ClosingOptions {
  readonly runtime: Runtime;
  readonly host: PartitionHost | undefined;
  readonly held: HeldPartitions;
  readonly hooks: Hooks;
  readonly drain: CallDrain;
  readonly departure: { readonly state: string };
  /** Whether it is certain that no other node serves the partition. */
  mayServe(partition: number): boolean;
  /** Continues with a partition after an attempt to release it. */
  resume(ownershipEpoch: OwnershipEpoch): void;
}

export class Closing {
  readonly #options: ClosingOptions;
  #releasing: Promise<void> | undefined;

  constructor(options: ClosingOptions) {
    this.#options = options;
  }

  /**
   * Returns HOOK_FAILED if some partitions aren't released within `timeoutMs`. With `keepsServing`, a partition host
   * continues to serve the released ones.
   */
  async run(timeoutMs: number, keepsServing: boolean): Promise<RingcacheError | undefined> {
    const { drain, held, hooks, runtime } = this.#options;
    held.servesReleased = keepsServing;
    if (hooks.onRelease.length === 0) {
      if (keepsServing) return undefined;
      await drain.run(() => held.all());
      for (const { lifetime } of held.all()) lifetime.end();
      return undefined;
    }
    held.isClosing = true;
    this.#releasing ??= this.#releaseAll();
    await settledWithin(runtime, this.#releasing, timeoutMs);
    const left = this.#unreleased();
    if (left.length === 0) return undefined;
    return unsavedError(
      left.map(({ partition }) => partition),
      left.map((one) => hooks.failureOf(one)).find(Boolean)?.error,
    );
  }

  /** A partition that has never been served has no state to lose. */
  #unreleased(): OwnershipEpoch[] {
    return this.#options.held.all().filter((one) => isLoaded(one) && one.hasServed);
  }

  async #releaseAll(): Promise<void> {
    const { held, hooks, runtime } = this.#options;
    const pending = (): OwnershipEpoch[] =>
      held.all().filter((one) => isLoaded(one) || one.hooks === "loading");
    while (pending().length > 0) {
      const ready = pending().filter((one) => one.hooks === "owned" && one.handover === undefined);
      if (ready.length === 0) await sleep(runtime, pollMs);
      else if (!(await this.#release(ready))) {
        const times = pending().reduce(
          (least, one) => Math.min(least, hooks.failureOf(one)?.times ?? 1),
          Infinity,
        );
        await sleep(runtime, hookRetryDelayMs(times - 1));
      }
    }
  }

  /** Returns whether `onRelease` has succeeded for all. */
  async #release(ready: readonly OwnershipEpoch[]): Promise<boolean> {
    const { departure, drain, hooks, host, mayServe, resume, runtime } = this.#options;
    const current = (): OwnershipEpoch[] => ready.filter(({ state }) => state !== "over");
    const onHost = (step: (partition: number) => Promise<void> | undefined): Promise<void> =>
      settledWithin(runtime, Promise.all(current().map(({ partition }) => step(partition))), sealMsMax);
    await drain.run(current);
    await onHost((partition) => host?.drain?.(partition));
    // Peer leases count only while a partition is active.
    const leased = new Set(current().filter(({ partition }) => mayServe(partition)));
    for (const ownershipEpoch of current()) ownershipEpoch.state = "sealed";
    await onHost((partition) => host?.seal(partition));
    // Once this node has left, others take over despite its lease. What remains is released as `lost` when it stops.
    const isWanted = (one: OwnershipEpoch): boolean => one.state !== "over" && departure.state !== "left";
    await Promise.all(
      current().map((one) => hooks.release(one, leased.has(one) ? "closing" : "lost", () => isWanted(one))),
    );
    for (const ownershipEpoch of current()) resume(ownershipEpoch);
    return !current().some(isLoaded);
  }
}

/** `cause` is the hook's last error, if it has thrown. */
export function unsavedError(partitions: readonly number[], cause?: unknown): RingcacheError {
  const why = cause === undefined ? "a hook did not end in time" : messageOf(cause);
  const message = `onRelease has not saved ${describedPartitions(partitions)}: ${why}`;
  return new RingcacheError("HOOK_FAILED", message, { cause, outcome: "unknown" });
}

function isLoaded({ hooks }: OwnershipEpoch): boolean {
  return hooks === "owned" || hooks === "releasing";
}

/** What a departing node does for its application: it lets calls end, and runs the last `onRelease` within a deadline. */

import type { RingcacheError } from "../base/errors.ts";
import { type Runtime, settledWithin } from "../base/runtime.ts";
import type { Log } from "../telemetry/log.ts";
import { redactedMessageOf } from "../telemetry/redaction.ts";
import type { CallDrain } from "./ownership/call-drain.ts";
import { unsavedError } from "./ownership/closing.ts";
import type { HeldPartitions } from "./ownership/held-partitions.ts";
import { describedPartitions, type Hooks } from "./ownership/hooks.ts";
import type { Ownership } from "./ownership/ownership.ts";
import { livingMembers } from "./partition-map/partition-map.ts";
import type { CallRing, Calls } from "./rpc/calls.ts";

/** The least time for the last `onRelease`, even if the handover has used up `drainTimeoutMs`. */
const releaseMsMin = 1_000;
/** Returns once the receiver knows the given epoch. */
const awaitMapMethod = "ring.await-map";
const awaitMapMs = 1_000;

export interface LastReleaseOptions {
  readonly ring: CallRing & {
    readonly hasOthers: boolean;
    readonly isClient: boolean;
    waitForEpoch(epoch: number, timeoutMs: number): Promise<void>;
  };
  readonly runtime: Runtime;
  readonly log: Log;
  readonly drainTimeoutMs: number;
  readonly calls: Calls;
  readonly hooks: Hooks;
  readonly held: HeldPartitions;
  readonly drain: CallDrain;
  readonly localData: { readonly isAttached: boolean };
  ownership(): Ownership;
}

export class LastRelease {
  readonly #options: LastReleaseOptions;
  /** When the departure stops waiting for hooks, on the monotonic clock. */
  #untilMs: number | undefined;
  #unsaved: RingcacheError | undefined;

  constructor(options: LastReleaseOptions) {
    this.#options = options;
    const run = (epoch: unknown): Promise<void> => options.ring.waitForEpoch(Number(epoch), awaitMapMs);
    options.calls.handlers.set(awaitMapMethod, { isSerial: false, run });
  }

  /** Call it when the departure begins, because its handover counts towards `drainTimeoutMs`. */
  startDeadline(): void {
    this.#untilMs ??= this.#options.runtime.monotonicMs() + this.#options.drainTimeoutMs;
  }

  /** How long the node may still wait for hooks. */
  get leftMs(): number {
    const { drainTimeoutMs, runtime } = this.#options;
    return this.#untilMs === undefined ? drainTimeoutMs : this.#untilMs - runtime.monotonicMs();
  }

  /** Lets this node's own calls end, and releases the partitions that it hasn't handed over. Never rejects. */
  async run(): Promise<void> {
    const { calls, drain, held, hooks, log, ownership, runtime } = this.#options;
    const own = calls.toOwners.earlier();
    if (own !== undefined) await settledWithin(runtime, own, Math.min(drain.timeoutMs, this.leftMs));
    await this.awaitCallers();
    const error = await ownership().releaseAll(Math.max(this.leftMs, releaseMsMin), false);
    // By then the node has left, so the calls that are still waiting are refused.
    runtime.soon(() => calls.dispatcher.wake());
    if (error === undefined) return;
    const err = new Error(redactedMessageOf(error.cause ?? error));
    log.error(
      { event: "release-incomplete", err },
      `onRelease has not saved ${describedPartitions(hooks.unsaved(held.all()))}`,
    );
    if (hooks.retries) this.#unsaved = error;
  }

  /** See `Ring.releaseOnStandby`. */
  async runOnStandby(): Promise<void> {
    await this.#options.ownership().releaseAll(Math.max(this.leftMs, releaseMsMin), true);
  }

  /**
   * Waits until the other nodes of a ring without a cache no longer send calls here. A call that is cut off by this
   * node's exit can't be retried.
   */
  async awaitCallers(): Promise<void> {
    const { calls, localData, ring } = this.#options;
    if (localData.isAttached || ring.isClient || !ring.hasOthers) return;
    const others = [...livingMembers(ring.map), ...ring.clients].filter((node) => node.id !== ring.nodeId);
    await Promise.allSettled(
      others.map(({ id }) => calls.call(id, awaitMapMethod, ring.map.epoch, awaitMapMs)),
    );
  }

  /** Throws HOOK_FAILED if `onRelease` has left state unsaved, with `whenHookFails: "retry"`. */
  requireSaved(): void {
    const { hooks } = this.#options;
    if (this.#unsaved !== undefined) throw this.#unsaved;
    // Partitions that were lost meanwhile aren't part of the last release.
    if (hooks.retries && hooks.unsaved().length > 0) throw unsavedError(hooks.unsaved());
  }
}

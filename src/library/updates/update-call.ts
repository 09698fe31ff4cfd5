/** The state of one call of `update`, over all its attempts. `updates.ts` describes the protocol. */
import { AsyncResource } from "node:async_hooks";
import { types } from "node:util";
import { invariant } from "../../base/invariant.ts";
import type { Put } from "../../engine/operations/types/entries.ts";
import { onAbort } from "../options/abort-listeners.ts";
import { abortedError } from "../options/calls.ts";
import type { SetOptions } from "../options/entry-options.ts";
import type { OnTags } from "../requests/call-order.ts";
import type { Limits } from "../requests/send.ts";

export type Next<V> = (value: V | undefined) => V | undefined | PromiseLike<V | undefined>;

/**
 * - `pending`: none of the call's attempts has taken effect, and the current one has no value to write yet. An abort
 *   has the outcome `none`. Leads to `writing` when the callback returns a value, or to `ended`.
 * - `writing`: the callback's value is part of a write that may be applied. An abort has the outcome `unknown`. Leads
 *   back to `pending` if the owner refuses the write, or to `ended`.
 * - `ended`: the caller's promise has settled, and the callback never runs again. An abort ends a call at any time, so
 *   a queue or an attempt may still hold an ended call. This state is final.
 */
type CallState = "pending" | "writing" | "ended";

/**
 * What is known about a call's callback.
 *
 * - `sync`: the callback has never returned a promise, so the call may share an attempt with others. Leads to `async`
 *   with its first promise.
 * - `async`: the callback is an async function or has returned a promise, so the call is alone in each further attempt.
 *   Leads to `overdue` when a promise outlasts `holdMs`.
 * - `overdue`: like `async`, but the next attempt takes no turn, which the callback would probably outlast too. Leads
 *   back to `async` with the next promise.
 */
type CallbackKind = "sync" | "async" | "overdue";

/**
 * A call is slow if its callback's promise takes longer. Slow calls would spend more time in a queue than in conflicts.
 */
const fastMsMax = 5;
/** The longest time for which a callback's promise may keep a turn. */
const holdMsMax = 1_000;

export class UpdateCall<V> {
  readonly name: string;
  readonly key: Buffer;
  readonly next: Next<V>;
  readonly put: Put;
  readonly options: SetOptions | undefined;
  /** The timeout of the call's requests. Other calls may share those requests, so they don't get the caller's signal. */
  limit: Limits | undefined;
  /** Tells a waiting `invalidateTag` whether it concerns the call. */
  onTags: OnTags | undefined;
  /** When the call last joined a queue, on the monotonic clock. */
  queuedAtMs = 0;
  /** The caller's async context, in which the callback runs. */
  readonly context: AsyncResource = new AsyncResource("ringcache.update");
  readonly result: Promise<V | undefined>;
  /** The number of attempts that have ended without settling the call. */
  attempts = 0;
  /** How many of those attempts had a turn. */
  lostTurns = 0;
  callbackKind: CallbackKind;
  /** How long the callback's last promise took. Always 0 for a `sync` callback. */
  runMs = 0;
  /**
   * Set for good once a slow run of the callback has taken much more or less time than the previous slow run on the
   * key.
   */
  isUneven = false;
  /** Settles with the promise that {@link discard} was given. */
  discarded: Promise<unknown> | undefined;
  #state: CallState = "pending";
  #resolve!: (value: V | undefined) => void;
  #reject!: (error: unknown) => void;
  readonly #unsubscribe: (() => void) | undefined;

  constructor(name: string, key: Buffer, next: Next<V>, put: Put, options: SetOptions | undefined) {
    this.name = name;
    this.key = key;
    this.next = next;
    this.put = put;
    this.options = options;
    this.limit = limitOf(options);
    this.callbackKind = types.isAsyncFunction(next) ? "async" : "sync";
    this.result = new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
    });
    const signal = options?.signal;
    this.#unsubscribe =
      signal &&
      onAbort(signal, () => this.fail(abortedError(signal, this.#state === "writing" ? "unknown" : "none")));
  }

  get isEnded(): boolean {
    return this.#state === "ended";
  }

  get isSlow(): boolean {
    return this.runMs > fastMsMax;
  }

  /**
   * How long the callback's next promise may keep a turn. The limit follows the last run, so a hang delays other
   * callers only briefly.
   */
  get holdMs(): number {
    return Math.min(50 + 2 * Math.ceil(this.runMs), holdMsMax);
  }

  /**
   * Equal for calls with the same key and options. Sync, fast async and slow calls have a queue each, so that none
   * holds up a faster kind.
   */
  get queueId(): string {
    const { options: given } = this;
    const options = given && [given.ttl, given.jitter, given.idle, given.stale, given.tags, given.timeout];
    const kind = Number(this.callbackKind !== "sync") + Number(this.isSlow);
    return `${kind}${options === undefined ? "[]" : JSON.stringify(options)}${this.name}`;
  }

  /**
   * Ignores a promise that the callback has returned in a batch, which can't wait. The call is retried alone once the
   * promise has settled.
   */
  discard(pending: PromiseLike<unknown>): void {
    this.discarded = Promise.allSettled([pending]);
    invariant(this.callbackKind === "sync", "an asynchronous update shares an attempt");
    this.callbackKind = "async";
  }

  beginWrite(): void {
    invariant(this.#state !== "writing", "an update is part of two writes");
    if (this.#state === "pending") this.#state = "writing";
  }

  /** Counts an attempt that has stored nothing for this call. */
  loseAttempt(hadTurn: boolean): void {
    if (this.#state === "writing") this.#state = "pending";
    this.limit = limitOf(this.options);
    this.attempts++;
    if (hadTurn) this.lostTurns++;
  }

  succeed(value: V | undefined): void {
    invariant(
      value === undefined || this.#state !== "pending",
      "an update returns a value that it hasn't written",
    );
    this.#end();
    this.#resolve(value);
  }

  fail(error: unknown): void {
    this.#end();
    this.#reject(error);
  }

  #end(): void {
    if (!this.isEnded) this.#unsubscribe?.();
    this.#state = "ended";
  }
}

function limitOf(options: SetOptions | undefined): Limits | undefined {
  return options?.timeout === undefined ? undefined : { timeout: options.timeout };
}

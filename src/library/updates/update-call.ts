/** One call of `update`, over all its attempts. */
import { AsyncResource } from "node:async_hooks";
import { types } from "node:util";
import type { Put } from "../../engine/operations/types/entries.ts";
import { onAbort } from "../options/abort-listeners.ts";
import { abortedError, type CallOptions } from "../options/calls.ts";
import type { SetOptions } from "../options/entry-options.ts";

export type Next<V> = (value: V | undefined) => V | undefined | PromiseLike<V | undefined>;

/** A callback whose promise takes longer is slow: such calls would spend more time in a queue than in conflicts. */
const fastMsMax = 5;
/** No promise keeps a turn for longer. */
const holdMsMax = 1_000;

export class UpdateCall<V> {
  readonly name: string;
  readonly key: Buffer;
  readonly next: Next<V>;
  readonly put: Put;
  readonly options: SetOptions | undefined;
  /** The limit of its requests. They may be shared, so they don't get the signal. */
  readonly limit: CallOptions | undefined;
  /** The caller's async context, in which the callback runs. */
  readonly context: AsyncResource = new AsyncResource("ringcache.update");
  readonly result: Promise<V | undefined>;
  attempts = 0;
  /** The number of its attempts that failed although they had a turn. */
  lostTurns = 0;
  /** The callback returns a promise, so it can't share a write. */
  isAsync: boolean;
  /** How long the callback's last promise took. */
  runMs = 0;
  /** The last promise outlasted {@link holdMs}, so the next attempt takes no turn. */
  isOverdue = false;
  /** One of its runs took much more or less time than the key's run before it. */
  isUneven = false;
  /** The callback's result is being written. */
  isWriting = false;
  isEnded = false;
  /** See {@link discard}. */
  discarded: Promise<unknown> | undefined;
  #resolve!: (value: V | undefined) => void;
  #reject!: (error: unknown) => void;
  readonly #unsubscribe: (() => void) | undefined;

  constructor(name: string, key: Buffer, next: Next<V>, put: Put, options: SetOptions | undefined) {
    this.name = name;
    this.key = key;
    this.next = next;
    this.put = put;
    this.options = options;
    this.limit = options?.timeout === undefined ? undefined : { timeout: options.timeout };
    this.isAsync = types.isAsyncFunction(next);
    this.result = new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
    });
    const signal = options?.signal;
    this.#unsubscribe =
      signal && onAbort(signal, () => this.fail(abortedError(signal, this.isWriting ? "unknown" : "none")));
  }

  get isSlow(): boolean {
    return this.runMs > fastMsMax;
  }

  /** How long the callback's next promise may keep a turn. It follows the last run, so a hang delays others only briefly. */
  get holdMs(): number {
    return Math.min(50 + 2 * Math.ceil(this.runMs), holdMsMax);
  }

  /** Equal for the calls that may share a write. Slow calls have their own queue, so that they don't hold up fast ones. */
  get queueId(): string {
    const { options: given } = this;
    const options = given && [given.ttl, given.jitter, given.idle, given.stale, given.tags, given.timeout];
    const kind = Number(this.isAsync) + Number(this.isSlow);
    return `${kind}${options === undefined ? "[]" : JSON.stringify(options)}${this.name}`;
  }

  /** The callback has returned a promise in the middle of a batch. It runs again, alone, once that has settled. */
  discard(pending: PromiseLike<unknown>): void {
    this.isAsync = true;
    this.discarded = Promise.allSettled([pending]);
  }

  succeed(value: V | undefined): void {
    this.#end();
    this.#resolve(value);
  }

  fail(error: unknown): void {
    this.#end();
    this.#reject(error);
  }

  #end(): void {
    if (!this.isEnded) this.#unsubscribe?.();
    this.isEnded = true;
  }
}

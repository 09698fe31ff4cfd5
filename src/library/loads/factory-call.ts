/** One call of a `getOrSet` factory: its timeout and its context argument. */
import { AsyncResource } from "node:async_hooks";
import { messageOf, RingcacheError } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import { type Duration, requireDuration } from "../../config/durations.ts";
import { refuseExtra } from "../../config/options.ts";
import { fromNow } from "../../engine/keyspace/expiry.ts";
import type { Put } from "../../engine/operations/types/entries.ts";
import { Basis } from "../../engine/operations/types/load-completion.ts";
import { Flag } from "../../storage/extension.ts";
import type { Encoded } from "../encoding/codec.ts";
import { type EntryOptions, putFrom, tagBytes } from "../options/entry-options.ts";

const longAgoMs = 1;
/** The errors of factories that have discarded their stale value. A value that was built from that one is outdated too. */
const uncoveredErrors = new WeakSet<object>();

export type Factory<V> = (context: FactoryContext<V>) => V | undefined | Promise<V | undefined>;

export interface FactoryContext<V> {
  /** The requested key. */
  readonly key: string;
  /** Aborted once the factory has taken longer than `hardTimeout`. */
  readonly signal: AbortSignal;
  /** The previous value, if it is still stored. */
  readonly stale?: { readonly value: V; readonly ageMs: number };
  /** Overrides the ttl of this value. With 0 or less it is neither stored nor shared, and with `Infinity` it never expires. */
  ttl(ttl: Duration): void;
  /** Adds tags to those in the options. */
  tags(...tags: string[]): void;
  /** Returns the value to the caller without storing it. */
  skip<T extends V = never>(value?: T): T | undefined;
  /** Reuses the stale value, with its tags, as the fresh one. */
  notModified(): V;
  /** Removes the previous value, so that it doesn't cover an error that the factory then throws, such as "not found". */
  discardStale(): void;
}

export class FactoryCall<V> implements FactoryContext<V> {
  readonly key: string;
  readonly stale?: { readonly value: V; readonly ageMs: number };
  /** Created on demand: few factories use the signal, and creating it costs as much as the rest of the call. */
  #abort: AbortController | undefined;
  /** The signal's listeners run in the factory's async context, which a timer doesn't have. */
  #signalContext: AsyncResource | undefined;
  #timeoutError: RingcacheError | undefined;
  readonly #tags = new Set<string>();
  readonly #staleTags: readonly string[];
  #ttl: Duration | undefined;
  /** The factory set a TTL of 0 or less, so its value is neither stored nor shared, and the previous one is removed. */
  isExpired = false;
  /** The factory called `skip`, so its value is neither stored nor shared. */
  isSkipped = false;
  discardsStale = false;
  basis: Basis = Basis.source;
  /** The serialized result. */
  encoded: Encoded | undefined;

  constructor(key: string, stale: FactoryContext<V>["stale"], staleTags: readonly string[] = []) {
    this.#staleTags = staleTags;
    this.key = key;
    if (stale !== undefined) this.stale = stale;
  }

  get signal(): AbortSignal {
    this.#abort ??= new AbortController();
    this.#signalContext ??= new AsyncResource("ringcache.signal");
    if (this.#timeoutError !== undefined) this.#abort.abort(this.#timeoutError);
    return this.#abort.signal;
  }

  /** The number of tags that the factory has added. */
  get tagCount(): number {
    return this.#tags.size;
  }

  // These are arrow functions, because factories destructure the context.
  readonly ttl = (ttl: Duration, ...extra: unknown[]): void => {
    refuseExtra(extra, "ttl");
    const isOver = typeof ttl === "number" && ttl <= 0;
    this.isExpired =
      isOver || (ttl !== Infinity && requireDuration(ttl, "ttl", { code: "TTL_INVALID" }) === 0);
    this.#ttl = ttl === Infinity ? 0 : ttl;
  };

  readonly tags = (...tags: string[]): void => {
    for (const tag of tags) {
      // Validate the tag now, so that an invalid one fails the factory and not the later write.
      tagBytes(tag);
      this.#tags.add(tag);
    }
  };

  readonly skip = <T extends V>(value?: T, ...extra: unknown[]): T | undefined => {
    refuseExtra(extra, "skip");
    this.isSkipped = true;
    return value;
  };

  readonly notModified = (): V => {
    for (const tag of this.#staleTags) this.#tags.add(tag);
    if (this.stale !== undefined) return this.stale.value;
    throw new RingcacheError("FACTORY_FAILED", `there is no stale value of "${this.key}" to reuse`);
  };

  readonly discardStale = (): void => {
    this.discardsStale = true;
  };

  /** Makes a discard extend to the enclosing factories that fail with the same error, wrapped or rethrown. */
  failedWith(error: RingcacheError): void {
    this.discardsStale ||= uncoveredErrors.has(Object(error.cause));
    if (this.discardsStale) uncoveredErrors.add(error).add(Object(error.cause));
  }

  /** The options with which the value is stored. Throws OPTION_INVALID for too many tags, and TTL_INVALID. */
  putFor(entry: EntryOptions, negativeTtlMs: number, value: V | undefined, runtime: Runtime): Put {
    const tags = [...new Set([...(entry.tags ?? []), ...this.#tags])];
    if (value !== undefined) return putFrom({ ...entry, tags, ttl: this.#ttl ?? entry.ttl ?? 0 }, runtime);
    const expiry = negativeTtlMs === 0 ? longAgoMs : fromNow(negativeTtlMs);
    return { ...putFrom({ tags }, runtime), flags: Flag.nothing, expiry };
  }

  /** Runs the factory. Throws FACTORY_TIMEOUT, or FACTORY_FAILED with the factory's exception as its cause. */
  invoke(factory: Factory<V>, runtime: Runtime, timeoutMs: number): Promise<V | undefined> {
    return new Promise((resolve, reject) => {
      const timer = runtime.after(timeoutMs, () => {
        const message = `the factory for "${this.key}" took longer than ${timeoutMs} ms`;
        this.#timeoutError = new RingcacheError("FACTORY_TIMEOUT", message);
        this.#signalContext?.runInAsyncScope(() => this.#abort!.abort(this.#timeoutError));
        reject(this.#timeoutError);
      });
      const failed = (cause: unknown): void => {
        timer.cancel();
        reject(
          new RingcacheError("FACTORY_FAILED", `the factory for "${this.key}" failed: ${messageOf(cause)}`, {
            cause,
          }),
        );
      };
      const succeeded = (value: V | undefined): void => {
        timer.cancel();
        resolve(value);
      };
      try {
        Promise.resolve(factory(this)).then(succeeded, failed);
      } catch (cause) {
        failed(cause);
      }
    });
  }
}

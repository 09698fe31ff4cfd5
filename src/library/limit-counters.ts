/** The internal counter operations that a cache provides to `ringcache/rate-limit`. */
import { fromNow } from "../engine/keyspace/expiry.ts";
import { atomicBatchOf, Code, ofKey, operation } from "../engine/keyspace/operation.ts";
import { isFailure, type Result } from "../engine/keyspace/result.ts";
import { ExpireFlag } from "../engine/operations/types/keys.ts";
import type { Span } from "../storage/span.ts";
import { countCall, counterNamespaceOf, sumOf } from "./counters.ts";
import type { Rule } from "./rate-limits/local-window.ts";
import { Scope, separator } from "./requests/scope.ts";

/** Names the `Cache` method that returns {@link LimitCounters}. Shared by all copies of this package. */
export const limitCountersMethod: unique symbol = Symbol.for("ringcache.limitCounters");

export interface Count {
  readonly calls: number;
  /** The time until the window ends. */
  readonly ttlMs: number;
}

const minusOne = Buffer.from("-1");
/** An expiry time in 1970, which removes the entry. */
const expired = 1;
/** About 3,000 years. A window such as `Number.MAX_SAFE_INTEGER` is no valid TTL. */
const windowMsMax = 1e14;

/** The counters of one limit, by subject. All methods fail fast. */
export class LimitCounters {
  readonly namespace: string;
  readonly #scope: Scope<unknown>;

  /** `windowMs` is 0 if it varies between calls. */
  constructor(scope: Scope<unknown>, name: string, windowMs: number) {
    const { host, codec, prefix, namespace } = scope;
    this.namespace = counterNamespaceOf(windowMs, name);
    this.#scope = new Scope(host, {
      codec,
      namespace,
      prefix: prefix + this.namespace + separator,
      policy: { failFast: true },
    });
  }

  get prefix(): string {
    return this.#scope.prefix;
  }

  /** In a window of 0, every call is the first. */
  async increment(subject: string, wantedMs: number, { limit, tolerance }: Rule): Promise<Count> {
    if (wantedMs === 0) return { calls: 1, ttlMs: 0 };
    const windowMs = Math.min(wantedMs, windowMsMax);
    const scope = this.#scope;
    const { sum, resetAt } = await countCall(scope, subject, windowMs, {
      limit,
      tolerance,
      window: `${windowMs}ms`,
    });
    return {
      calls: sumOf(subject, sum),
      ttlMs: Math.max(Math.floor(resetAt - scope.host.runtime.wallMs()), 0),
    };
  }

  /** Reads the owner's count, which excludes unreported calls. Undefined if no window is open. */
  read(subject: string): Promise<Count | undefined> {
    const key = this.#scope.key(subject);
    return this.#scope.execute(atomicBatchOf([ofKey(Code.get, key), ofKey(Code.expiry, key)]), (results) => {
      const [value, ttlMs] = results as readonly [Result, number];
      if (value === null) return undefined;
      const sum = isFailure(value) ? value : Number((value as Span).buffer.toString());
      return { calls: sumOf(subject, sum), ttlMs: Math.max(ttlMs, 0) };
    });
  }

  /** Subtracts 1, and atomically removes a counter that was missing or 0. A retry loop would starve on a busy key. */
  async decrement(subject: string): Promise<void> {
    const key = this.#scope.key(subject);
    const request = atomicBatchOf([
      operation(Code.add, [key], { delta: -1 }),
      operation(Code.compareAndSet, [key], { expiry: expired, value: minusOne, expected: minusOne }),
    ]);
    await this.#scope.execute(request, (results) => sumOf(subject, (results as readonly Result[])[0]!));
  }

  /** Extends the window to `ttlMs` from now. Never shortens it, because concurrent extensions arrive in any order. */
  extend(subject: string, ttlMs: number): Promise<void> {
    const key = this.#scope.key(subject);
    const expire = operation(Code.expire, [key], { expiry: fromNow(ttlMs), flags: ExpireFlag.ifLater });
    return this.#scope.execute(expire, () => {});
  }

  async reset(subject: string): Promise<void> {
    await this.#scope.execute(this.#scope.deletion(subject), () => {});
  }
}

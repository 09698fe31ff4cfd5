/** The internal counter operations that a cache provides to `ringcache/rate-limit`. */
import { fromNow } from "../engine/keyspace/expiry.ts";
import { atomicBatchOf, Code, ofKey, operation } from "../engine/keyspace/operation.ts";
import { ExpireFlag } from "../engine/operations/types/keys.ts";
import { succeeded } from "../engine/results/result.ts";
import type { LimitCounts } from "../telemetry/metrics/namespaces.ts";
import { sumOf } from "./counters.ts";
import { type Count, countCall, counterNamespaceOf, readCount } from "./rate-limiting.ts";
import type { Rule } from "./rate-limits/local-window.ts";
import { Scope, separator } from "./requests/scope.ts";

/** Names the `Cache` method that returns {@link LimitCounters}. Shared by all copies of this package. */
export const limitCountersMethod: unique symbol = Symbol.for("ringcache.limitCounters");

const minusOne = Buffer.from("-1");
/** An expiry time in 1970, which removes the entry. */
const expired = 1;
/** About 3,000 years. A window such as `Number.MAX_SAFE_INTEGER` is no valid TTL. */
const windowMsMax = 1e14;

/** The counters of one limit, by subject. All methods fail fast. */
export class LimitCounters {
  readonly namespace: string;
  readonly #scope: Scope<unknown>;
  readonly #counts: LimitCounts;

  /** `windowMs` is 0 if it varies between calls. */
  /** @internal Its scope would pull most internal types into the published declarations. */
  constructor(scope: Scope<unknown>, name: string, windowMs: number) {
    const { host, codec, prefix, namespace } = scope;
    this.namespace = counterNamespaceOf(windowMs, name);
    this.#counts = host.handle.namespaces.limit(name);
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

  /** In a window of 0, every call is the first. Denied calls count too, because the limiters compare the count themselves. */
  async increment(subject: string, wantedMs: number, rule: Rule): Promise<Count> {
    if (wantedMs === 0) return { calls: 1, ttlMs: 0 };
    const windowMs = Math.min(wantedMs, windowMsMax);
    const scope = this.#scope;
    const { sum, resetAt } = await countCall(scope, subject, windowMs, rule);
    const calls = sumOf(subject, sum);
    if (!Number.isNaN(rule.limit)) this.#counts.add(calls <= rule.limit);
    return {
      calls,
      ttlMs: Math.max(Math.floor(resetAt - scope.host.runtime.wallMs()), 0),
    };
  }

  /** Reads the owner's count, which excludes unreported calls. Undefined if no window is open. */
  read(subject: string): Promise<Count | undefined> {
    return readCount(this.#scope, subject);
  }

  /** Subtracts 1, and atomically removes a counter that was missing or 0. A retry loop would starve on a busy key. */
  async decrement(subject: string): Promise<Count> {
    const key = this.#scope.key(subject);
    const request = atomicBatchOf([
      operation(Code.add, [key], { delta: -1 }),
      operation(Code.compareAndSet, [key], { expiry: expired, value: minusOne, expected: minusOne }),
      ofKey(Code.expiry, key),
    ]);
    return await this.#scope.execute(request, ([sum, , ttlMs]) => {
      return { calls: Math.max(sumOf(subject, sum), 0), ttlMs: Math.max(succeeded(ttlMs), 0) };
    });
  }

  /** Extends the window to `ttlMs` from now. Never shortens it, because concurrent extensions arrive in any order. */
  extend(subject: string, ttlMs: number): Promise<void> {
    const key = this.#scope.key(subject);
    const expire = operation(Code.expire, [key], { expiry: fromNow(ttlMs), flags: ExpireFlag.ifLater });
    return this.#scope.execute(expire, () => {});
  }

  /** Ends the window `ttlMs` from now. */
  endIn(subject: string, ttlMs: number): Promise<void> {
    const expiry = fromNow(Math.min(ttlMs, windowMsMax));
    return this.#scope.execute(operation(Code.expire, [this.#scope.key(subject)], { expiry }), () => {});
  }

  async reset(subject: string): Promise<void> {
    await this.#scope.execute(this.#scope.deletion(subject), () => {});
  }
}

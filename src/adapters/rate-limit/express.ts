import { RingcacheError } from "../../base/errors.ts";
import { dateOf, systemRuntime } from "../../base/runtime.ts";
import type { Cache } from "../../library/cache.ts";
import type { LimitCounters } from "../../library/limit-counters.ts";
import type { Count } from "../../library/rate-limiting.ts";
import type { Rule } from "../../library/rate-limits/local-window.ts";
import { Warnings } from "../shared/warnings.ts";
import {
  type RateLimitStoreOptions,
  requireWindowMs,
  ruleOf,
  type Settings,
  settingsOf,
} from "./settings.ts";
import { subjectOf } from "./subjects.ts";

interface LimiterOptions {
  readonly windowMs: number;
  readonly limit?: unknown;
  readonly skipFailedRequests?: boolean;
  readonly skipSuccessfulRequests?: boolean;
}

interface Hits {
  totalHits: number;
  resetTime: ReturnType<typeof dateOf>;
}

interface Limit {
  readonly counters: LimitCounters;
  readonly windowMs: number;
  readonly rule: Rule;
}

/** Creates the `store` of one express-rate-limit limiter. The application closes the cache. Throws OPTION_INVALID. */
export function expressStore(cache: Cache<never> | Cache, options: RateLimitStoreOptions): ExpressStore {
  return new ExpressStore(cache as Cache, settingsOf(cache, options, "expressStore"));
}

export class ExpressStore {
  /** Lets express-rate-limit detect two limiters that count a request in the same counter. */
  prefix = "";
  readonly #cache: Cache;
  readonly #settings: Settings;
  readonly #warnings = new Warnings("ringcache/rate-limit");
  /** The limit, or the error from `init`. express-rate-limit only logs that error, so later calls throw it again. */
  #state: Limit | Error | undefined;

  constructor(cache: Cache, settings: Settings) {
    this.#cache = cache;
    this.#settings = settings;
  }

  /** Called by each limiter that uses this store; the last window applies to all. Throws OPTION_INVALID. */
  init(options: LimiterOptions): void {
    const { name, tolerance, countersOf } = this.#settings;
    try {
      const windowMs = requireWindowMs(options.windowMs, "windowMs");
      // A tolerance needs counts that only rise, and one limit. Limiters that share this store may have different ones.
      const isExact =
        options.skipFailedRequests || options.skipSuccessfulRequests || this.#state !== undefined;
      const counters = countersOf(name, windowMs);
      this.#state = { counters, windowMs, rule: ruleOf(options.limit, isExact ? 0 : tolerance) };
      this.prefix = counters.prefix;
    } catch (error) {
      this.#state = error as Error;
      throw error;
    }
  }

  /** With a tolerance, the count lacks the requests that processes haven't reported yet. */
  async get(key: string): Promise<Hits | undefined> {
    const count = await this.#limit.counters.read(subjectOf(key));
    return count && hitsOf(count);
  }

  async increment(key: string): Promise<Hits> {
    const { counters, windowMs, rule } = this.#limit;
    return hitsOf(await counters.increment(subjectOf(key), windowMs, rule));
  }

  /**
   * A failure of the cache only causes a warning, because older versions of express-rate-limit don't handle the rejection.
   * Throws OPTION_INVALID if requests are counted with a tolerance.
   */
  async decrement(key: string): Promise<void> {
    const { counters, rule } = this.#limit;
    if (rule.tolerance > 0)
      throw new RingcacheError("OPTION_INVALID", "decrement needs a store without a tolerance");
    await counters.decrement(subjectOf(key)).catch((error) => this.#warnings.add(error));
  }

  /** With a tolerance, other processes may deny requests for another second. */
  async resetKey(key: string): Promise<void> {
    await this.#limit.counters.reset(subjectOf(key));
  }

  /** With a tolerance, other processes may deny requests for another second. */
  async resetAll(): Promise<void> {
    await this.#cache.namespace(this.#limit.counters.namespace, { failFast: true }).clear({ all: true });
  }

  get #limit(): Limit {
    const state =
      this.#state ?? new RingcacheError("OPTION_INVALID", "pass the store to rateLimit() before using it");
    if ("counters" in state) return state;
    throw state;
  }
}

/** express-rate-limit compares `resetTime` with the system clock, which a test cache doesn't follow. */
function hitsOf({ calls, ttlMs }: Count): Hits {
  return { totalHits: calls, resetTime: dateOf(systemRuntime.wallMs() + ttlMs) };
}

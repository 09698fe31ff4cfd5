/** The storage of `@nestjs/throttler`. */

import { requireOptions } from "../../config/options.ts";
import type { Cache } from "../../library/cache.ts";
import type { LimitCounters } from "../../library/limit-counters.ts";
import { requireWindowMs, type Settings, settingsOf } from "./settings.ts";
import { subjectOf } from "./subjects.ts";

export interface ThrottlerStorageOptions {
  /** Keeps the counters apart from the counters of other applications in the same cluster. Default: `"throttler"`. */
  readonly name?: string;
}

/** Times are in seconds, as the guard's headers need them. */
interface ThrottlerRecord {
  totalHits: number;
  timeToExpire: number;
  isBlocked: boolean;
  timeToBlockExpire: number;
}

/** Creates the `storage` of `ThrottlerModule`. The application closes the cache. Throws OPTION_INVALID. */
export function throttlerStorage(
  cache: Cache<never> | Cache,
  options: ThrottlerStorageOptions = {},
): ThrottlerStorage {
  requireOptions(options, ["name"], "throttlerStorage", '{ name: "shop" }');
  return new ThrottlerStorage(settingsOf(cache, { name: options.name ?? "throttler" }, "throttlerStorage"));
}

/** A key is blocked while its count exceeds the limit. The request that exceeds it makes the counter expire with the block. */
export class ThrottlerStorage {
  readonly #settings: Settings;
  /** By the throttler's name. A key keeps its counter if its window varies. */
  readonly #counters = new Map<string, LimitCounters>();

  constructor(settings: Settings) {
    this.#settings = settings;
  }

  /** Called by the guard for each request and throttler. `ttl` and `blockDuration` are in milliseconds. */
  async increment(
    key: string,
    ttl: number,
    limit: number,
    blockDuration: number,
    throttlerName: string,
  ): Promise<ThrottlerRecord> {
    const { name, countersOf } = this.#settings;
    const counters = this.#counters.getOrInsertComputed(throttlerName, () =>
      countersOf(`${name} ${throttlerName}`, 0),
    );
    const subject = subjectOf(key);
    const blockMs = requireWindowMs(blockDuration, "blockDuration");
    const { calls, ttlMs } = await counters.increment(subject, requireWindowMs(ttl, "ttl"), {
      limit,
      tolerance: 0,
    });
    const isBlocked = calls > limit;
    const beginsBlock = isBlocked && calls - 1 <= limit && blockMs > 0;
    if (beginsBlock) await counters.endIn(subject, blockMs);
    return {
      totalHits: Math.min(calls, Math.floor(limit) + 1),
      timeToExpire: Math.ceil(ttlMs / 1_000),
      isBlocked,
      timeToBlockExpire: isBlocked ? Math.ceil((beginsBlock ? blockMs : ttlMs) / 1_000) : 0,
    };
  }
}

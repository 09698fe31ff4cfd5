/** Validates the options of both stores. */
import { RingcacheError } from "../../base/errors.ts";
import { described, requireOptions } from "../../config/options.ts";
import { type LimitCounters, limitCountersMethod } from "../../library/limit-counters.ts";
import { requireName, requireTolerance } from "../../library/rate-limiting.ts";
import type { Rule } from "../../library/rate-limits/local-window.ts";

export interface RateLimitStoreOptions {
  /** Identifies the limit in all processes, such as `"login"`. Limits with the same name and window share their counters. */
  readonly name: string;
  /**
   * The share of the limit, from 0 to 1, by which the calls in a window may exceed the limit, so that most requests
   * send no message. Limiters whose options depend on the exact count don't use it. Default: 0, an exact limit.
   */
  readonly tolerance?: number | undefined;
}

export interface Settings {
  readonly name: string;
  readonly tolerance: number;
  countersOf(name: string, windowMs: number): LimitCounters;
}

export function settingsOf(cache: unknown, options: RateLimitStoreOptions, caller: string): Settings {
  const method = (cache as { [limitCountersMethod]?: Settings["countersOf"] } | undefined)?.[
    limitCountersMethod
  ];
  if (method === undefined)
    throw new RingcacheError("OPTION_INVALID", `${caller} takes a cache, not ${described(cache)}`);
  requireOptions(options, ["name", "tolerance"], caller, '{ name: "login" }');
  const { name, tolerance = 0 } = options;
  requireTolerance(tolerance);
  return { name: requireName(name), tolerance, countersOf: method.bind(cache) };
}

/** The tolerance applies only to a fixed, positive limit. express-slow-down passes 0, and needs the exact count. Any other limit is NaN. */
export function ruleOf(given: unknown, tolerance: number): Rule {
  const limit = numberOf(given);
  return Number.isSafeInteger(limit) && limit > 0
    ? { limit, tolerance }
    : { limit: Number.NaN, tolerance: 0 };
}

/** A computed window may be over already, which is the same as 0. */
export function requireWindowMs(given: unknown, option: string): number {
  const windowMs = numberOf(given);
  if (!Number.isNaN(windowMs)) return Math.max(Math.ceil(windowMs), 0);
  throw new RingcacheError(
    "OPTION_INVALID",
    `${option} must be a number of milliseconds, not ${described(given)}`,
  );
}

/** The limiters pass on a number that was given as text, such as from an environment variable. */
function numberOf(given: unknown): number {
  if (typeof given === "string" && given.trim() !== "") return Number(given);
  return typeof given === "number" ? given : Number.NaN;
}

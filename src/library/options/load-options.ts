/** The options that control how `getOrSet` loads a missing or stale value. */
import { RingcacheError } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import { type Duration, requireDuration } from "../../config/durations.ts";
import { described, requireBoolean, requireFunction, requireOptions } from "../../config/options.ts";
import { type CallOptions, callOptionNames, throwIfAborted, timeoutMsOf } from "./calls.ts";
import { type EntryOptions, entryOptionNames, overDefaults, putWith } from "./entry-options.ts";
import type { ErrorHandler } from "./hidden-errors.ts";

/** Defaults that individual calls can override. */
export interface DefaultOptions extends EntryOptions {
  /** When the value is stale: wait for a fresh one (the default), or return it and refresh in the background. */
  readonly revalidate?: "wait" | "background";
  /** Returns the stale value, if any, when the factory takes longer than this. The factory keeps running. */
  readonly softTimeout?: Duration;
  /** Fails the load with FACTORY_TIMEOUT when the factory takes longer than this. Default: 30 s. */
  readonly hardTimeout?: Duration;
  /** Cluster-wide delay before a failed factory is retried, while a stale value exists. Default: 5 s. */
  readonly retryAfter?: Duration;
  /**
   * Fraction of the ttl, from 0 to 1, after which a read triggers a background refresh. Callers get the current value
   * meanwhile.
   */
  readonly eager?: number;
  /** How long to cache a factory result of undefined. Default: not cached. */
  readonly negativeTtl?: Duration;
  /** While the cache is unreachable: run the factory once per process and store nothing (the default), or throw. */
  readonly whenUnavailable?: "factory" | "throw";
  /** Throws what the factory threw, instead of a FACTORY_FAILED error with it as the `cause`. Default: false. */
  readonly rethrow?: boolean;
  /** Called with failures that a stale value or the fallback hides from the caller. */
  readonly onError?: ErrorHandler;
}

export interface LoadOptions extends DefaultOptions, CallOptions {
  /**
   * Limits the wait for the cache or for another process's factory. It then starts again, and limits the wait for this
   * process's own factory. Default: only `hardTimeout` limits a load.
   */
  readonly timeout?: Duration;
  /**
   * Runs the factory even if a fresh value is stored. Other callers may read the old value until the call resolves, but
   * never afterwards. If the factory fails or the cache is unavailable, the call rejects and the old value may remain.
   */
  readonly forceFresh?: boolean;
}

/** The validated {@link LoadOptions}, without the signal. */
export interface LoadRules {
  /** The options for storing the value, which the factory may override. */
  readonly entry: EntryOptions;
  readonly revalidate: "wait" | "background";
  readonly softTimeoutMs: number | undefined;
  readonly hardTimeoutMs: number;
  readonly retryAfterMs: number;
  /** The option `eager`, in thousandths of the TTL. */
  readonly eager: number;
  readonly negativeTtlMs: number;
  readonly forceFresh: boolean;
  readonly rethrow: boolean;
  readonly onError: ErrorHandler | undefined;
  readonly timeoutMs: number | undefined;
  readonly whenUnavailable: "factory" | "throw";
}

export const defaultNames: readonly string[] = [
  ...entryOptionNames,
  ...["revalidate", "softTimeout", "hardTimeout", "retryAfter", "eager", "negativeTtl", "whenUnavailable"],
  "rethrow",
  "onError",
];
export const loadOptionNames: readonly string[] = [...defaultNames, ...callOptionNames, "forceFresh"];
const hardTimeoutBounds = { minMs: 1, maxMs: 3_600_000 };

/** Throws OPTION_INVALID and TTL_INVALID. */
export function checkDefaults(defaults: DefaultOptions, runtime: Runtime): void {
  requireOptions(defaults, defaultNames, "defaults", '{ ttl: "10m" }');
  putWith(undefined, defaults, "defaults", runtime);
  loadRulesOf(defaults, undefined);
}

/** Throws OPTION_INVALID, and ABORTED if the signal has already aborted. */
export function checkLoad(options: LoadOptions, method: string, names = loadOptionNames): void {
  requireOptions(options, names, method, '{ ttl: "10m" }');
  if (options.timeout !== undefined) timeoutMsOf(options.timeout);
  if (options.forceFresh !== undefined) requireBoolean(options.forceFresh, "forceFresh");
  throwIfAborted(options.signal);
}

/** Applies the defaults and validates the result. Throws OPTION_INVALID. */
export function loadRulesOf(options: LoadOptions, defaults: DefaultOptions | undefined): LoadRules {
  const {
    revalidate = "wait",
    softTimeout,
    hardTimeout,
    retryAfter = 5,
    eager,
    forceFresh = false,
    rethrow = false,
    onError,
    ...others
  }: LoadOptions = defaults === undefined ? options : overDefaults<LoadOptions>(defaults, options);
  const { negativeTtl = 0, whenUnavailable = "factory", timeout, ttl, jitter, idle, stale, tags } = others;
  requireOneOf(revalidate, ["wait", "background"], "revalidate");
  requireOneOf(whenUnavailable, ["factory", "throw"], "whenUnavailable");
  requireBoolean(rethrow, "rethrow");
  if (onError !== undefined) requireFunction(onError, "onError");
  return {
    entry: { ttl, jitter, idle, stale, tags } as EntryOptions,
    revalidate,
    softTimeoutMs: softTimeout === undefined ? undefined : requireDuration(softTimeout, "softTimeout"),
    hardTimeoutMs: hardTimeoutMsOf(hardTimeout),
    retryAfterMs: requireDuration(retryAfter, "retryAfter"),
    eager: eagerOf(eager),
    forceFresh,
    rethrow,
    onError,
    timeoutMs: timeout === undefined ? undefined : timeoutMsOf(timeout),
    negativeTtlMs: requireDuration(negativeTtl, "negativeTtl"),
    whenUnavailable: forceFresh ? "throw" : whenUnavailable,
  };
}

/** Throws OPTION_INVALID. */
export function hardTimeoutMsOf(hardTimeout: Duration = 30): number {
  return requireDuration(hardTimeout, "hardTimeout", hardTimeoutBounds);
}

/** Converts the option `eager` to thousandths. Throws OPTION_INVALID. */
export function eagerOf(eager = 0): number {
  if (typeof eager === "number" && eager >= 0 && eager <= 1) return Math.round(eager * 1_000);
  throw new RingcacheError("OPTION_INVALID", `eager must be a number from 0 to 1, not ${described(eager)}`);
}

function requireOneOf(given: unknown, all: readonly string[], name: string): void {
  if (typeof given === "string" && all.includes(given)) return;
  throw new RingcacheError("OPTION_INVALID", `${name} must be ${all.join(" or ")}, not ${described(given)}`);
}

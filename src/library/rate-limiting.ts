/** `rateLimit`, `peekRateLimit` and `resetRateLimit`: fixed windows, counted on the key's owner. */
import { RingcacheError } from "../base/errors.ts";
import { type Duration, requireDuration } from "../config/durations.ts";
import { described, requireOptions } from "../config/options.ts";
import type { ResultOf } from "../engine/keyspace/operation.ts";
import { atomicBatchOf, Code, ofKey } from "../engine/keyspace/operation.ts";
import { type Charge, countOf, windowCountOf } from "../engine/operations/types/rate-limits.ts";
import { isFailure, succeeded } from "../engine/results/result.ts";
import type { CountTuple } from "../engine/results/tuples.ts";
import { sumOf } from "./counters.ts";
import { requireKey } from "./encoding/keys.ts";
import { type CallOptions, callOptionNames, throwIfAborted, timeoutMsOf } from "./options/calls.ts";
import { putFrom } from "./options/entry-options.ts";
import { requireFixedWindow } from "./rate-limits/fixed-windows.ts";
import { type CountedCall, countedCallOf, type LocalCounter } from "./rate-limits/local-counter.ts";
import type { Rule } from "./rate-limits/local-window.ts";
import type { Scope } from "./requests/scope.ts";

export interface RateLimitOptions extends CallOptions {
  /** Identifies the limit, such as `"login"`. Without it, calls share a counter if their `limit` and `window` are equal. */
  readonly name?: string | undefined;
  /** The number of calls allowed per window. With `Infinity`, calls are only counted. */
  readonly limit: number;
  /** Length of the window, which starts at its first allowed call. */
  readonly window: Duration;
  /**
   * How many calls this one counts as, a whole number from 0. The call is denied unless its whole cost fits in the
   * limit. Default: 1.
   */
  readonly cost?: number | undefined;
  /**
   * The share of `limit`, from 0 to 1, by which the calls in a window may exceed the limit, so that processes can
   * answer most calls without a message. No call within the limit is denied, but a reset takes up to a second. Default:
   * 0, an exact limit.
   */
  readonly tolerance?: number | undefined;
}

export interface RateLimit {
  /** Whether this call is within the limit. A denied call isn't counted. */
  readonly allowed: boolean;
  /** Further calls that the window allows. With `tolerance`, an estimate. */
  readonly remaining: number;
  /** End of the window, in Unix milliseconds on this process's clock. */
  readonly resetAt: number;
}

export interface Count {
  readonly calls: number;
  /** The time until the window ends. */
  readonly ttlMs: number;
}

/** The validated options, and the key of their counter. */
interface Limit extends Charge {
  readonly key: string;
  readonly windowMs: number;
  readonly tolerance: number;
}

const rateLimitNames = ["name", "limit", "window", "cost", "tolerance", ...callOptionNames];

/** See `Cache.rateLimit`. */
export async function rateLimit(
  scope: Scope<unknown>,
  subject: string,
  options: RateLimitOptions,
): Promise<RateLimit> {
  const { key, windowMs, limit, cost, tolerance } = limitOf(scope, subject, options, "rateLimit");
  const counting = countCall(scope, key, windowMs, { limit, tolerance, cost }, options);
  const { sum, isDenied, resetAt } = "sum" in counting ? counting : await counting;
  const count = sumOf(subject, sum);
  const allowed = !isDenied && count <= limit;
  scope.host.handle.namespaces.limit(options.name ?? "").add(allowed);
  return { allowed, remaining: Math.max(limit - count, 0), resetAt };
}

/** See `Cache.peekRateLimit`. */
export async function peekRateLimit(
  scope: Scope<unknown>,
  subject: string,
  options: RateLimitOptions,
): Promise<RateLimit> {
  const { key, windowMs, limit, cost } = limitOf(scope, subject, options, "peekRateLimit");
  const { counters, runtime } = scope.host;
  const unsent = counters.find(scope.prefix + key)?.unsentAt(runtime) ?? 0;
  const { calls = 0, ttlMs = windowMs } = (await readCount(scope, key, options)) ?? {};
  const remaining = limit - calls - unsent;
  return {
    allowed: cost <= remaining,
    remaining: Math.max(remaining, 0),
    resetAt: Math.round(runtime.wallMs() + ttlMs),
  };
}

/** See `Cache.resetRateLimit`. */
export async function resetRateLimit(
  scope: Scope<unknown>,
  subject: string,
  options: RateLimitOptions,
): Promise<void> {
  const { key } = limitOf(scope, subject, options, "resetRateLimit");
  await scope.execute(scope.deletion(key), () => {}, options);
}

/** Throws OPTION_INVALID. */
function limitOf(scope: Scope<unknown>, subject: string, options: RateLimitOptions, method: string): Limit {
  requireOptions(options, rateLimitNames, method, '{ limit: 100, window: "1m" }');
  const { name, limit, window, cost = 1, tolerance = 0 } = options;
  if (limit !== Infinity) requireCount(limit, "limit");
  requireCount(cost, "cost");
  const windowMs = requireDuration(window, "window", { minMs: 1 });
  requireTolerance(tolerance);
  requireKey(subject);
  const namespace = counterNamespaceOf(windowMs, name);
  requireFixedWindow(scope, name ?? limit, windowMs, subject);
  const key = name === undefined ? `${namespace};${limit}:${subject}` : `${namespace}:${subject}`;
  return { key, windowMs, limit, cost, tolerance };
}

/** Counts a call in the counter `key`, synchronously if that needs no message. */
export function countCall(
  scope: Scope<unknown>,
  key: string,
  windowMs: number,
  rule: Rule,
  call?: CallOptions,
): CountedCall | Promise<CountedCall> {
  const local = rule.tolerance === 0 ? undefined : localCounterOf(scope, key, windowMs, call);
  const taken = local?.take(rule);
  if (taken !== undefined) return taken;
  const { runtime } = scope.host;
  const expiry = putFrom({ ttl: `${windowMs}ms` }, runtime).expiry!;
  const charge = rule.cost === undefined ? undefined : { cost: rule.cost, limit: rule.limit };
  if (local !== undefined)
    return local.add(expiry, (request) => scope.execute(request, windowCountOf, call), charge);
  const counted = (result: CountTuple): CountedCall =>
    countedCallOf(windowCountOf(result), windowMs, runtime.wallMs());
  return scope.execute(countOf(scope.key(key), expiry, undefined, undefined, charge), counted, call);
}

/** Reads the owner's count, which excludes unreported calls. Undefined if no window is open. */
export function readCount(
  scope: Scope<unknown>,
  name: string,
  call?: CallOptions,
): Promise<Count | undefined> {
  const key = scope.key(name);
  const decode = ([value, ttlMs]: readonly [ResultOf<"get">, ResultOf<"expiry">]): Count | undefined => {
    if (value === null) return undefined;
    const sum = isFailure(value) ? value : Number(value.buffer.toString());
    return { calls: sumOf(name, sum), ttlMs: Math.max(succeeded(ttlMs), 0) };
  };
  return scope.execute(atomicBatchOf([ofKey(Code.get, key), ofKey(Code.expiry, key)]), decode, call);
}

function requireCount(count: number, option: string): void {
  if (!Number.isSafeInteger(count) || count < 0)
    throw new RingcacheError(
      "OPTION_INVALID",
      `${option} must be a whole number from 0, not ${described(count)}`,
    );
}

export function requireTolerance(tolerance: number): void {
  if (typeof tolerance !== "number" || !(tolerance >= 0 && tolerance <= 1)) {
    throw new RingcacheError(
      "OPTION_INVALID",
      `tolerance must be a number from 0 to 1, such as 0.1, not ${described(tolerance)}`,
    );
  }
}

/** Returns the key's local counter, or undefined if the owner must count. Validates `signal` and `timeout`. */
function localCounterOf(
  scope: Scope<unknown>,
  key: string,
  windowMs: number,
  { signal, timeout }: CallOptions = {},
): LocalCounter | undefined {
  if (timeout !== undefined) timeoutMsOf(timeout);
  throwIfAborted(signal);
  const { counters, handle } = scope.host;
  // A process's allowance depends on the number of nodes.
  if (handle.joining !== undefined) return undefined;
  return counters.find(scope.prefix + key) ?? counters.create(scope.key(key), windowMs);
}

/**
 * The key prefix of a limit's counters. Includes the window, because a burst limit and a sustained limit often have the
 * same subject. URL-encoding the name removes hash tags, and colons that would let keys collide.
 */
export function counterNamespaceOf(windowMs: number, name: string | undefined): string {
  return `rate-limit:${windowMs}${name === undefined ? "" : `/${encodeURIComponent(requireName(name))}`}`;
}

export function requireName(name: string): string {
  if (typeof name === "string" && name !== "" && name.isWellFormed()) return name;
  throw new RingcacheError(
    "OPTION_INVALID",
    `name must be a non-empty, well-formed string, such as "login", not ${described(name)}`,
  );
}

/** Atomic counters, which are updated on the key's owner: `increment` and `rateLimit`. */
import { RingcacheError } from "../base/errors.ts";
import { type Duration, requireDuration } from "../config/durations.ts";
import { described, requireOptions, withDefaults } from "../config/options.ts";
import { atomicBatchOf, Code, type Operation, operation, setOf } from "../engine/keyspace/operation.ts";
import { isFailure, isWrongType, type Result, wrongTypeError } from "../engine/keyspace/result.ts";
import { hasMetadata, type Put, putOf, storedOf } from "../engine/operations/types/entries.ts";
import { ExpireFlag } from "../engine/operations/types/keys.ts";
import { countOf, windowCountOf } from "../engine/operations/types/rate-limits.ts";
import { deltaOf, SetFlag } from "../engine/operations/types/strings.ts";
import { opaqueFlags } from "../storage/extension.ts";
import { requireKey } from "./encoding/keys.ts";
import { structuredSerializer } from "./encoding/serializers.ts";
import { find } from "./entries.ts";
import { type CallOptions, callOptionNames, throwIfAborted, timeoutMsOf } from "./options/calls.ts";
import {
  exactly,
  preservedOptionsOf,
  putFrom,
  type SetOptions,
  setOptionNamesOf,
} from "./options/entry-options.ts";
import type { CountedCall, LocalCounter } from "./rate-limits/local-counter.ts";
import type { Scope } from "./requests/scope.ts";
import { tooManyConflicts, updateAttemptsMax } from "./updates/updates.ts";

export interface RateLimitOptions extends CallOptions {
  /** Identifies the limit, such as `"login"`. Without it, calls share a counter if their `limit` and `window` are equal. */
  readonly name?: string | undefined;
  /** The number of calls allowed per window. */
  readonly limit: number;
  /** Length of the window, which starts at its first call. */
  readonly window: Duration;
  /**
   * The share of `limit`, from 0 to 1, by which a window may exceed it, so that processes can answer most calls without
   * a message. No call within the limit is denied, but a reset takes up to a second. Default: 0, an exact limit.
   */
  readonly tolerance?: number | undefined;
}

export interface RateLimit {
  /** Whether this call is within the limit. */
  readonly allowed: boolean;
  /** Further calls that the window allows. With `tolerance`, an estimate. */
  readonly remaining: number;
  /** End of the window, in Unix milliseconds on this process's clock. */
  readonly resetAt: number;
}

const zero = Buffer.from("0");
const rateLimitNames = ["name", "limit", "window", "tolerance", ...callOptionNames];

/** See `Cache.increment`. */
export async function increment(
  scope: Scope<unknown>,
  key: string,
  by: number,
  options: SetOptions | undefined,
): Promise<number> {
  if (!Number.isSafeInteger(by)) {
    throw new RingcacheError("FIELD_INVALID", `increment requires a whole number, not ${described(by)}`);
  }
  if (options !== undefined)
    requireOptions(options, setOptionNamesOf("increment"), "increment", "{ ttl: 60 }");
  // Defaults that suit cached values would lengthen or shorten the counter's window.
  const overrides = options?.ttl === undefined ? { jitter: 0 } : exactly(0);
  const put = scope.put(withDefaults<SetOptions>(overrides, options), "increment");
  const request = atomicBatchOf(incrementOperationsOf(scope.key(key), by, put));
  const sum = (results: Result): number => sumOf(key, (results as readonly Result[])[1]!);
  for (let round = 1; round <= updateAttemptsMax; round++) {
    try {
      return await scope.execute(request, sum, options);
    } catch (error) {
      if (!(error instanceof RingcacheError && error.code === "WRONG_TYPE")) throw error;
    }
    await rewriteAsCounter(scope, key, options);
  }
  throw tooManyConflicts();
}

/** See `Cache.rateLimit`. */
export async function rateLimit(
  scope: Scope<unknown>,
  subject: string,
  options: RateLimitOptions,
): Promise<RateLimit> {
  requireOptions(options, rateLimitNames, "rateLimit", '{ limit: 100, window: "1m" }');
  const { name, limit, window, tolerance = 0 } = options;
  if (!Number.isSafeInteger(limit) || limit < 0) {
    throw new RingcacheError(
      "OPTION_INVALID",
      `limit must be a whole number from 0, not ${described(limit)}`,
    );
  }
  const windowMs = requireDuration(window, "window", { minMs: 1 });
  requireTolerance(tolerance);
  requireKey(subject);
  if (name === undefined && scope.host.handle.joining !== undefined) await scope.joined(options);
  const namespace = counterNamespaceOf(windowMs, name);
  const key =
    name === undefined && scope.host.hasLevel10
      ? `${namespace};${limit}:${subject}`
      : `${namespace}:${subject}`;
  const counting = countCall(scope, key, windowMs, options);
  const { sum, resetAt } = "sum" in counting ? counting : await counting;
  const count = sumOf(subject, sum);
  return { allowed: count <= limit, remaining: Math.max(limit - count, 0), resetAt };
}

/** Counts a call in the counter `key`, synchronously if that needs no message. The caller has checked the options. */
export function countCall(
  scope: Scope<unknown>,
  key: string,
  windowMs: number,
  options: RateLimitOptions,
): CountedCall | Promise<CountedCall> {
  const { limit, tolerance = 0 } = options;
  const local = tolerance === 0 ? undefined : localCounterOf(scope, key, windowMs, options);
  return local?.take({ limit, tolerance }) ?? countOnOwner(scope, key, options, local);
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
  { signal, timeout }: CallOptions,
): LocalCounter | undefined {
  if (timeout !== undefined) timeoutMsOf(timeout);
  throwIfAborted(signal);
  const { counters, handle } = scope.host;
  // A process's allowance depends on the number of nodes.
  if (handle.joining !== undefined) return undefined;
  return counters.find(scope.prefix + key) ?? counters.create(scope.key(key), windowMs);
}

function countOnOwner(
  scope: Scope<unknown>,
  name: string,
  options: RateLimitOptions,
  local: LocalCounter | undefined,
): Promise<CountedCall> {
  const { runtime } = scope.host;
  const expiry = putFrom({ ttl: options.window }, runtime).expiry!;
  if (local !== undefined)
    return local.add(expiry, (request) => scope.execute(request, windowCountOf, options));
  const counted = (result: Result): CountedCall => {
    const { sum, ttlMs } = windowCountOf(result);
    return { sum, resetAt: Math.round(runtime.wallMs() + ttlMs) };
  };
  return scope.execute(countOf(scope.key(name), expiry), counted, options);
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

/** Builds the operations that create a counter with `put` if it is missing, and add to it. The second returns the sum. */
function incrementOperationsOf(key: Buffer, by: number, put: Put): Operation[] {
  const { expiry = 0 } = put;
  const create = hasMetadata(put)
    ? putOf(key, zero, { ...put, if: "absent" })
    : setOf(key, zero, expiry, SetFlag.ifAbsent | SetFlag.dated);
  const add = operation(Code.add, [key], deltaOf(BigInt(by)));
  return expiry === 0
    ? [create, add]
    : [create, add, operation(Code.expire, [key], { expiry, flags: ExpireFlag.ifNone })];
}

export function sumOf(key: string, sum: Result): number {
  if (isFailure(sum)) throw isWrongType(sum) ? wrongTypeError() : notAnIntegerError(key);
  if (typeof sum === "number" && !Number.isInteger(sum)) throw notAnIntegerError(key);
  if (typeof sum === "bigint" && BigInt(Number(sum)) !== sum) throw inexactSumError(key, sum);
  return Number(sum);
}

/**
 * The owner can increment only decimal text, so this rewrites a structured or compressed integer in that
 * form. Throws WRONG_TYPE for a collection.
 */
async function rewriteAsCounter(scope: Scope<unknown>, name: string, call?: CallOptions): Promise<void> {
  const key = scope.key(name);
  const found = await find(scope, key, call);
  if (found === undefined || found.isStale || (found.flags & opaqueFlags) === 0) return;
  const bytes = await scope.codec.unpack(found);
  let value: unknown;
  try {
    value = structuredSerializer.decode(bytes);
  } catch {
    throw notAnIntegerError(name);
  }
  if (!Number.isSafeInteger(value)) throw notAnIntegerError(name);
  const put = { ...preservedOptionsOf(found, {}), isDated: true, if: found.version };
  await scope.execute(putOf(key, Buffer.from(`${value}`), put), storedOf, call);
}

function notAnIntegerError(key: string): RingcacheError {
  return new RingcacheError("FIELD_INVALID", `the value of ${described(key)} isn't a whole number`);
}

/** The error for a 64-bit sum that a number can't hold. Its outcome is `unknown` so that callers don't retry. */
function inexactSumError(key: string, sum: bigint): RingcacheError {
  const message = `${described(key)} was incremented to ${sum}, which a number can't represent exactly`;
  return new RingcacheError("FIELD_INVALID", message, { outcome: "unknown" });
}

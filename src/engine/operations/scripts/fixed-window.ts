/** Fixed-window rate limiting: the key counts hits, and its TTL is the rest of the window. */
import type { Result } from "../../results/result.ts";
import { type Handler, type NativeCall, parseNumber } from "./script.ts";
import type { Integer } from "./script-key.ts";

export interface Window {
  readonly count: number;
  /** A PTTL value. */
  readonly leftMs: number;
}

export interface WindowPolicy {
  /**
   * When a window starts.
   * - `newKey`: the key does not exist.
   * - `newKeyIfTimed`: the same, but a window length of zero or less means no expiry.
   * - `reset`: the key has no TTL; its value is discarded.
   *
   * Default: only as `restartsIf` says.
   */
  readonly starts?: "newKey" | "newKeyIfTimed" | "reset";
  /** Any of these starts a full window and keeps the count, which includes the current hit. */
  readonly restartsIf?: readonly Condition[];
  /** The unit of the `ttl` argument. Default: 1. */
  readonly unitMs?: number;
  /** The argument that accepts any numeric notation, such as `1e3` or `60.0`. */
  readonly numeric?: "ttl" | "amount";
  /** Default: `[count, leftMs]`. */
  readonly reply?: (window: Window, call: NativeCall) => Result;
}

export type Condition = (window: Window, call: NativeCall) => boolean;

export const hasNoTtl: Condition = ({ leftMs }) => leftMs < 0;
export const countIsOne: Condition = ({ count }) => count === 1;
export const countIsAmount: Condition = ({ count }, call) => count === call.lenientNumber("amount");
export const everyHitIfEnabled: Condition = (_, call) => call.optional("mode") === "1";
export const overLimitIfEnabled: Condition = (window, call) =>
  call.optional("mode") === "true" && excessOf(window, call) > 0;

function excessOf({ count }: Window, call: NativeCall): number {
  return count - call.lenientNumber("limit");
}

export function fixedWindow(policy: WindowPolicy): Handler {
  const { reply = countAndTtl } = policy;
  return (call) => reply(countHit(call, policy), call);
}

function countHit(call: NativeCall, policy: WindowPolicy): Window {
  const { starts, restartsIf, unitMs = 1 } = policy;
  const counter = call.key();
  const ttl = argumentOf(call, "ttl", policy);
  if (starts === "reset" && counter.pttl() < 0) {
    counter.set("1", ttl, unitMs);
    return { count: 1, leftMs: Number(ttl) * unitMs };
  }
  if (starts === "newKey" || (starts === "newKeyIfTimed" && Number(ttl) > 0))
    counter.setIfAbsent("0", ttl, unitMs);

  const count = counter.increment(call.takes("amount") ? argumentOf(call, "amount", policy) : 1);
  const window: Window = { count, leftMs: counter.pttl() };
  const newTtl = restartsIf?.some((applies) => applies(window, call)) ? ttl : backoffOf(window, call);
  if (newTtl === undefined) return window;
  counter.expire(newTtl, unitMs);
  return { count, leftMs: Number(newTtl) * unitMs };
}

function argumentOf(call: NativeCall, name: "ttl" | "amount", { numeric }: WindowPolicy): Integer {
  const text = call.optional(name) ?? "";
  return numeric === name ? parseNumber(text) : text;
}

/** With exponential backoff, the first excess hit restarts the window and each further one doubles it. */
function backoffOf(window: Window, call: NativeCall): number | undefined {
  const excess = call.optional("backoff") === "true" ? excessOf(window, call) : 0;
  return excess > 0
    ? Math.min(call.lenientNumber("ttl") * 2 ** (excess - 1), Number.MAX_SAFE_INTEGER)
    : undefined;
}

function countAndTtl({ count, leftMs }: Window): Result {
  return [count, leftMs];
}

export function countOnly({ count }: Window): Result {
  return count;
}

/** Adds 1 if the excess is above `ban`, otherwise nil. A `ban` of -1 disables banning. */
export function withBan(window: Window, call: NativeCall): Result {
  const ban = call.lenientNumber("ban");
  return [window.count, window.leftMs, ban !== -1 && excessOf(window, call) > ban ? 1 : null];
}

export const increment: Handler = (call) => call.key().increment(call.text("amount"));

export const incrementExisting: Handler = (call) => (call.key().exists() ? increment(call) : null);

export const readRawWindow: Handler = (call) => call.key().getWithTtl();

/** Replies `[count, leftMs]`, or an empty array if the value is not a number. */
export function readWindow(replies: { readonly ifAbsent: Result; readonly noTtl: number }): Handler {
  return (call) => {
    const counter = call.key();
    const value = counter.get();
    if (value === undefined) return replies.ifAbsent;
    const count = Math.trunc(parseNumber(value));
    return Number.isNaN(count) ? [] : [count, Math.max(counter.pttl(), replies.noTtl)];
  };
}

const blockingPolicy: WindowPolicy = { restartsIf: [hasNoTtl], numeric: "ttl" };

/**
 * A fixed window that blocks the client for `blockTtl` once it exceeds the limit. Keys: the counter and the block marker.
 * Replies `[count, leftMs, 1 if blocked or 0, the block's PTTL]`.
 */
export const blockingWindow: Handler = (call) => {
  const marker = call.key(1);
  const [windowMs, limit, blockMs] = [call.integer("ttl"), call.number("limit"), call.integer("blockTtl")];
  const { count, leftMs } = countHit(call, blockingPolicy);
  if (marker.get() === undefined) {
    if (count <= limit) return [count, leftMs, 0, 0];
    marker.set("1", blockMs);
    return [count, leftMs, 1, blockMs];
  }
  const blockLeftMs = marker.pttl();
  if (blockLeftMs > 0) return [count, leftMs, 1, blockLeftMs];
  // A marker without a TTL would block the client forever.
  marker.delete();
  call.key().set("1", windowMs);
  return [1, windowMs, 0, blockLeftMs];
};

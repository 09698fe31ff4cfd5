/** Locks whose value is the holder's token, and compare-and-set. Unless noted, the reply is the number of keys affected. */
import type { Result } from "../../results/result.ts";
import { type Handler, type NativeCall, parseNumber } from "./script.ts";
import { ScriptError } from "./script-error.ts";
import { type Integer, type ScriptKey, secondMs } from "./script-key.ts";

function isHeld(call: NativeCall, lock: ScriptKey = call.key()): boolean {
  const token = lock.get();
  return token !== undefined && token === call.optional("token");
}

export const release: Handler = (call) => (isHeld(call) ? call.key().delete() : 0);

export interface RenewalPolicy {
  /** Takes the lock again if it has expired. */
  readonly retakes?: boolean;
  /** Refuses a lock that has no TTL. */
  readonly requiresTtl?: boolean;
  /** A new TTL of zero or less leaves the lock unchanged instead of releasing it. */
  readonly ignoresZero?: boolean;
}

/** Replaces the lock's TTL, or adds to it if `mode` is "0". */
export function renew({ retakes, requiresTtl, ignoresZero }: RenewalPolicy = {}): Handler {
  return (call) => {
    const lock = call.key();
    const leftMs = lock.pttl();
    const retakeToken = retakes ? call.text("token") : undefined;
    if (!isHeld(call)) {
      if (retakeToken === undefined || leftMs !== -2) return 0;
      // Validated first, so that an error cannot leave a lock without a TTL.
      const ttlMs = call.integer("ttl");
      lock.set(retakeToken);
      lock.expire(ttlMs);
      return 1;
    }
    if (requiresTtl && leftMs < 0) return 0;
    const ttl: Integer = call.optional("mode") === "0" ? leftMs + call.number("ttl") : call.text("ttl");
    if (!(ignoresZero && parseNumber(String(ttl)) <= 0)) lock.expire(ttl);
    return 1;
  };
}

/** Locks all keys or none. */
function lockAllIf(isAvailable: (call: NativeCall, lock: ScriptKey) => boolean): Handler {
  return (call) => {
    if (!call.keys.every((lock) => isAvailable(call, lock))) return 0;
    for (const lock of call.keys) lock.set(call.text("token"), call.text("ttl"));
    return call.keys.length;
  };
}

export const acquireAll: Handler = lockAllIf((_, lock) => !lock.exists());

export const extendAll: Handler = lockAllIf(isHeld);

export const releaseAll: Handler = (call) =>
  call.keys.filter((lock) => isHeld(call, lock)).reduce((count, lock) => count + lock.delete(), 0);

/** Stores `value` if the key holds `token`, and replies `success` or 0. */
export function compareAndSet(success: Result): Handler {
  return (call) => {
    if (!isHeld(call)) return 0;
    // The expiry option counts only if it ends the argument list.
    const ttl = call.optional("ttl", 1) === undefined ? call.optional("ttl") : undefined;
    call.key().set(call.text("value"), ttl, ttl === undefined ? 1 : unitMsOf(call.text("unit")));
    return success;
  };
}

function unitMsOf(option: string): number {
  const name = option.toUpperCase();
  if (name !== "EX" && name !== "PX") throw new ScriptError("ERR syntax error");
  return name === "EX" ? secondMs : 1;
}

/** A reentrant lock: a hash that maps the holder's token to its hold count. */
import { Type } from "../../../storage/extension.ts";
import { Code } from "../../keyspace/operation.ts";
import { hashAdd } from "../types/hashes.ts";
import { type Handler, type NativeCall, parseNumber } from "./script.ts";
import { bytesOf } from "./script-key.ts";

/** Each key has its own token argument. */
function isHeld(call: NativeCall, index = 0): boolean {
  return call.key(index).hasMember(Type.hash, call.text("token", index));
}

function addHolds(call: NativeCall, delta: 1 | -1): number {
  const field = bytesOf(call.text("token"));
  return Number(
    call.key().execute("update", hashAdd, Code.hashAdd, { field, delta: bytesOf(String(delta)) }),
  );
}

/** Replies nil on success, otherwise the PTTL of the other holder's lock. */
export const lock: Handler = (call) => {
  const key = call.key();
  if (key.exists() && !isHeld(call)) return key.pttl();
  addHolds(call, 1);
  key.expire(call.text("ttl"));
  return null;
};

/**
 * Releases one hold. Replies 1 if the lock is now free, 0 if holds remain, and nil if the caller does not hold it.
 * The third key records the reply, so that a retry does not release a second hold.
 */
export const unlock: Handler = (call) => {
  const record = call.key(2);
  const recorded = record.get();
  if (recorded !== undefined) {
    const reply = Math.trunc(parseNumber(recorded));
    return Number.isNaN(reply) ? null : reply;
  }
  if (!isHeld(call)) return null;
  const freed = addHolds(call, -1) > 0 ? 0 : call.key().delete();
  if (freed === 0) call.key().expire(call.text("ttl"));
  record.set(String(freed), call.text("resultTtl"));
  return freed;
};

export const forceUnlock: Handler = (call) => call.key().delete();

/** Replies 1, or 0 if the caller does not hold the lock. */
export function renew(call: NativeCall, index = 0): number {
  if (!isHeld(call, index)) return 0;
  call.key(index).expire(call.text("ttl"));
  return 1;
}

export const renewEach: Handler = (call) => call.keys.map((_, index) => renew(call, index));

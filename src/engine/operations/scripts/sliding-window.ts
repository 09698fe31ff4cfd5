/**
 * A sliding-window counter. Keys: the previous and the current window. Each counter lives for two windows, so the TTL of the
 * previous one is its overlap with the sliding window. `ttl` is the window length in seconds.
 */
import type { Result } from "../../results/result.ts";
import { type Handler, type NativeCall, parseNumber } from "./script.ts";
import { type ScriptKey, secondMs } from "./script-key.ts";

/** Makes the current window the previous one if it has ended. Returns whether it had. */
function rollOver(call: NativeCall, windowMs: number): boolean {
  const current = call.key(1);
  const leftMs = current.pttl();
  if (leftMs <= 0 || leftMs >= windowMs) return false;
  current.renameTo(call.key(0));
  current.set("0", leftMs + windowMs);
  return true;
}

function countOf(counter: ScriptKey): number {
  return parseNumber(counter.get()) || 0;
}

/** Replies `[previous count, its PTTL, current count, its PTTL]`. */
export const readSlidingWindow: Handler = (call) => {
  const read = (): Result => [...call.key(0).getWithTtl(), ...call.key(1).getWithTtl()];
  // Reading first rejects a key of the wrong type before the rollover can overwrite it.
  const before = read();
  return rollOver(call, call.number("ttl") * secondMs) ? read() : before;
};

/** Replies 1 if `amount` hits fit within the limit, otherwise nil. */
export const acquireSlidingWindow: Handler = (call) => {
  const [limit, amount] = [call.number("limit"), call.integer("amount")];
  const windowMs = call.integer("ttl") * secondMs;
  if (amount > limit) return null;
  rollOver(call, windowMs);
  const [previous, current] = [call.key(0), call.key(1)];
  const carried = Math.floor((countOf(previous) * Math.max(previous.pttl(), 0)) / windowMs);
  if (carried + countOf(current) + amount > limit) return null;
  if (current.exists()) current.increment(amount);
  else current.set(String(amount), 2 * windowMs);
  return 1;
};

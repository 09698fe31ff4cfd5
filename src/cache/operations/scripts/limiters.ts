/** Rate limiters that count: the scripts of those packages, by their names. */
import { type Span, spanOf } from "../../../storage/span.ts";
import { rename } from "../types/keys.ts";
import type { Native, Script } from "./script.ts";

export const fastifyRateLimit10: Native = (script) => {
  const current = script.incr(12);
  let ttl = script.pttl();
  if (ttl === -1 || (script.text(2) === "true" && current > script.number(1))) {
    script.pexpire(script.given(0, 19), 19);
    ttl = script.number(0);
  }
  return [current, ttl];
};

export const fastifyRateLimit11: Native = (script) => {
  const max = script.number(1);
  const current = script.incr(17);
  let windowMs = script.number(0);
  if (current === 1 || (script.text(2) === "true" && current > max)) {
    script.pexpire(script.given(0, 20), 20);
  } else if (script.text(3) === "true" && current > max) {
    windowMs = Math.min(windowMs * 2 ** (current - max - 1), Number.MAX_SAFE_INTEGER);
    script.pexpire(String(windowMs), 24);
  } else windowMs = script.pttl();
  return [current, windowMs];
};

export const fastifyRateLimitRead: Native = (script) => {
  const value = script.value(6);
  if (value === undefined) return [0, 0];
  const current = Number(value.trim() === "" ? Number.NaN : value);
  // A list of Lua ends before its first nil.
  return Number.isNaN(current) ? [] : [Math.trunc(current), Math.max(script.pttl(), 0)];
};

export const fastifyRateLimit9: Native = (script) => {
  const current = script.incr(14);
  const max = script.number(1);
  const ban = script.number(2);
  let ttl = script.pttl();
  if (ttl === -1 || (script.text(3) === "true" && current > max)) {
    script.pexpire(script.given(0, 21), 21);
    ttl = script.number(0);
  }
  return [current, ttl, ban !== -1 && current - max > ban ? 1 : null];
};

export const rateLimitRedis5: Native = (script) => {
  let leftMs = script.pttl();
  if (leftMs <= 0) {
    script.set("1", script.given(1, 5), 5, 1, false);
    return [1, script.number(1)];
  }
  const hits = script.incr(8);
  if (script.text(0) === "1") {
    script.pexpire(script.given(1, 10), 10);
    leftMs = script.number(1);
  }
  return [hits, leftMs];
};

export const rateLimitRedis6: Native = (script) => {
  const leftMs = script.pttl();
  if (leftMs > 0) return [script.incr(7), leftMs];
  script.set("1", script.given(0, 4), 4, 1, false);
  return [1, script.number(0)];
};

export const rateLimitRedis4: Native = (script) => {
  const hits = script.incr(1);
  let leftMs = script.pttl();
  if (leftMs <= 0 || script.text(0) === "1") {
    script.pexpire(script.given(1, 5), 5);
    leftMs = script.number(1);
  }
  return [hits, leftMs];
};

export const rateLimitRedisGet: Native = (script) => {
  const value = script.value(1);
  return [value === undefined ? null : spanOf(Buffer.from(value, "latin1")), script.pttl()];
};

export const rateLimiterFlexible: Native = (script) => {
  script.set("0", script.given(1, 1), 1, 1_000, true);
  const consumed = script.incr(1, script.given(0, 1));
  let leftMs = script.pttl();
  if (leftMs === -1) {
    script.pexpire(script.given(1, 1), 1, 1_000);
    leftMs = 1_000 * script.number(1);
  }
  return [consumed, leftMs];
};

export const rateLimiterFlexibleValkey: Native = (script) => {
  script.set("0", script.given(1, 2), 2, 1_000, true);
  return [script.incr(3, script.given(0, 3)), script.pttl()];
};

export const rateLimiterFlexibleGlide: Native = (script) => {
  if (script.number(1) > 0) script.set("0", script.given(1, 4), 4, 1_000, true);
  return [script.incr(5, script.given(0, 5)), script.pttl()];
};

export const rateLimiterFlexibleGlideGet: Native = (script) => {
  const value = script.value(2);
  if (value === undefined || Number.isNaN(Number(value))) return [];
  return [Math.trunc(Number(value)), script.pttl()];
};

/** django-redis: counts only if there is something to add to. */
export const djangoIncr: Native = (script) => (script.exists() ? script.incr(4, script.given(0, 4)) : null);

export const djangoIncrAlways: Native = (script) => script.incr(2, script.given(0, 2));

/** cashews: the first of a window says how long it lasts. */
export const cashewsIncr: Native = (script) => {
  const current = script.incr(1, script.given(0, 1));
  if (current === 1) script.pexpire(script.given(1, 1), 1);
  return current;
};

/** limits: of flask-limiter and slowapi. */
export const limitsIncr: Native = (script) => {
  const amount = script.whole(1, 3);
  const current = script.incr(3, String(amount));
  if (current === amount) script.pexpire(script.given(0, 6), 6, 1_000);
  return current;
};

/** The second window becomes the first once it is over. Both live two windows long. */
function shiftWindows(script: Script, windowMs: number, line: number): void {
  const current = script.on(1);
  const leftMs = current.pttl();
  if (leftMs <= 0 || leftMs >= windowMs) return;
  script.call(line, rename, { keys: [current.key, script.key] });
  current.set("0", String(leftMs + windowMs), line + 1, 1, false);
}

export const limitsSliding: Native = (script) => {
  const windowMs = script.operand(0, 1) * 1_000;
  const [previous, current] = [script, script.on(1)];
  previous.value(2);
  current.value(4);
  shiftWindows(script, windowMs, 9);
  const textOf = (one: Script): Span | null => {
    const value = one.value(2);
    return value === undefined ? null : spanOf(Buffer.from(value, "latin1"));
  };
  return [textOf(previous), previous.pttl(), textOf(current), current.pttl()];
};

export const limitsAcquireSliding: Native = (script) => {
  const limit = script.operand(0, 3);
  const windowMs = script.whole(1, 4) * 1_000;
  const amount = script.whole(2, 5);
  if (amount > limit) return null;
  shiftWindows(script, windowMs, 15);
  const [previous, current] = [script, script.on(1)];
  const weighted = (Number(previous.value(19) ?? 0) || 0) * Math.max(previous.pttl(), 0);
  const count = Math.floor(weighted / windowMs) + (Number(current.value(21) ?? 0) || 0);
  if (count + amount > limit) return null;
  if (current.exists()) current.incr(39, String(amount));
  else current.set(String(amount), String(windowMs * 2), 42, 1, false);
  return 1;
};

/** @nest-lab/throttler-storage-redis: who has asked too often is blocked by a second key. */
export const nestThrottler: Native = (hits) => {
  const block = hits.on(1);
  const [ttl, limit, blockMs] = [hits.whole(1, 4), hits.operand(2, 5), hits.whole(3, 6)];
  let total = hits.incr(7);
  let leftMs = hits.pttl();
  if (leftMs <= 0) {
    hits.pexpire(String(ttl), 10);
    leftMs = ttl;
  }
  let isBlocked = block.value(13) !== undefined;
  let blockedMs = 0;
  if (isBlocked) blockedMs = block.pttl();
  else if (total > limit) {
    block.set("1", String(blockMs), 18, 1, false);
    isBlocked = true;
    blockedMs = blockMs;
  }
  if (isBlocked && blockedMs <= 0) {
    block.delete();
    hits.set("1", String(ttl), 24, 1, false);
    total = 1;
    leftMs = ttl;
    isBlocked = false;
  }
  return [total, leftMs, isBlocked ? 1 : 0, blockedMs];
};

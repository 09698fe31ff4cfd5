/**
 * Redisson: a lock is a hash that has how often its holder has taken it. Whoever waits for one has subscribed to a channel: the door tells that, see {@link telling}. Numbers are
 * lines of the texts, which have one each.
 */
import { type Span, spanOf } from "../../../storage/span.ts";
import { hashAdd, hashGet } from "../types/hashes.ts";
import type { Native, Script } from "./script.ts";

const bytes = (text: string): Span => spanOf(Buffer.from(text, "latin1"));

/** `i`: the argument that names the holder. */
function isHeldBy(script: Script, i: number): boolean {
  return script.call(1, hashGet, { values: [bytes(script.given(i, 1))] }) !== null;
}

function count(script: Script, i: number, by: string): number {
  return Number(script.call(1, hashAdd, { values: [script.given(i, 1), by].map(bytes) }));
}

/** Takes the lock, or says how long it is another's. */
export const lock: Native = (script) => {
  if (script.exists() && !isHeldBy(script, 1)) return script.pttl();
  count(script, 1, "1");
  script.pexpire(script.given(0, 1), 1);
  return null;
};

/** Keys: the lock, its channel, and one that keeps the answer for whoever asks again. */
export const unlock: Native = (script) => {
  const latch = script.on(2);
  const before = latch.value(1);
  if (before !== undefined) return Number(before);
  if (!isHeldBy(script, 2)) return null;
  const isHeld = count(script, 2, "-1") > 0;
  if (isHeld) script.pexpire(script.given(1, 1), 1);
  else script.delete();
  latch.set(isHeld ? "0" : "1", script.given(4, 1), 1, 1, false);
  return isHeld ? 0 : 1;
};

export const forceUnlock: Native = (script) => script.delete();

export const renew: Native = (script) => renewOne(script, 1);

/** Each key has its holder behind the time. */
export const renewEach: Native = (script) => script.keys.map((_, i) => renewOne(script.on(i), i + 1));

function renewOne(script: Script, holder: number): number {
  if (!isHeldBy(script, holder)) return 0;
  script.pexpire(script.given(0, 1), 1);
  return 1;
}

/** Another value in place of the first argument, without an end. */
export const swap: Native = (script) => {
  if (!script.holds(0, 1)) return 0;
  script.space.set(script.key, bytes(script.given(1, 1)), 0);
  return 1;
};

/** Locks: a key that has its holder's token, and ends by itself. Numbers are lines of the texts. */
import { spanOf } from "../../../storage/span.ts";
import { ok } from "../../keyspace/result.ts";
import { type Native, type Script, ScriptError } from "./script.ts";

/** Frees the lock if its token is the first argument. */
export const release =
  (line: number): Native =>
  (script) =>
    script.holds(0, line) ? script.delete() : 0;

/** Lets it live so many milliseconds from now on. */
export const renew =
  (get: number, pexpire: number): Native =>
  (script) => {
    if (!script.holds(0, get)) return 0;
    script.pexpire(script.given(1, pexpire), pexpire);
    return 1;
  };

/** redis-semaphore up to 5.4 takes a lock again that has ended. */
export const renewOrTake: Native = (script) => {
  const value = script.value(6);
  if (value === undefined) {
    const token = script.given(0, 12);
    const ttl = script.whole(1, 13);
    script.space.set(script.key, spanOf(Buffer.from(token, "latin1")), 0);
    script.pexpire(String(ttl), 13);
    return 1;
  }
  if (value !== script.given(0, 8)) return 0;
  script.pexpire(script.given(1, 9), 9);
  return 1;
};

/** redis-py: a lock that doesn't end can't be extended. `skipsNothing`: from 7 on a time that is over is no error. */
export const extendPy =
  (skipsNothing: boolean): Native =>
  (script) => {
    if (!script.holds(0, 2)) return 0;
    const leftMs = script.pttl();
    if (leftMs < 0) return 0;
    const ttl = script.text(2) === "0" ? String(script.operand(1, 16) + leftMs) : script.given(1, 18);
    if (skipsNothing && Number(ttl) <= 0) return 1;
    script.pexpire(ttl, 18);
    return 1;
  };

export const reacquirePy: Native = (script) => {
  if (!script.holds(0, 2)) return 0;
  if (script.operand(1, 6) > 0) script.pexpire(script.given(1, 7), 7);
  return 1;
};

/** Redlock on several keys at once. `first`: the argument that is the token; in front of it may be a database, which the keys already have. */
interface Redlock {
  readonly first: 0 | 1;
  /** Lines of the first look and of the SET. */
  readonly get: number;
  readonly set: number;
}

function locksOf(script: Script): Script[] {
  return script.keys.map((_, i) => script.on(i));
}

function storeAll(script: Script, locks: readonly Script[], { first, set }: Redlock): number {
  for (const lock of locks) lock.set(script.given(first, set), script.given(first + 1, set), set, 1, false);
  return locks.length;
}

export const acquireAll =
  (how: Redlock): Native =>
  (script) => {
    const locks = locksOf(script);
    return locks.some((lock) => lock.exists()) ? 0 : storeAll(script, locks, how);
  };

export const extendAll =
  (how: Redlock): Native =>
  (script) => {
    const locks = locksOf(script);
    return locks.every((lock) => lock.holds(how.first, how.get)) ? storeAll(script, locks, how) : 0;
  };

export const releaseAll =
  (how: Redlock): Native =>
  (script) => {
    const held = locksOf(script).filter((lock) => lock.holds(how.first, how.get));
    for (const lock of held) lock.delete();
    return held.length;
  };

/** aiocache: another value in place of the second argument, with EX or PX if there are four. */
export const compareAndSet: Native = (script) => {
  if (!script.holds(1, 1)) return 0;
  const value = script.given(0, 1);
  if (script.argc !== 4) script.space.set(script.key, spanOf(Buffer.from(value, "latin1")), 0);
  else {
    const unit = script.text(2).toUpperCase();
    if (unit !== "EX" && unit !== "PX") throw new ScriptError("ERR syntax error", 1);
    script.set(value, script.text(3), 1, unit === "EX" ? 1_000 : 1, false);
  }
  return ok;
};

/** Semaphores and sliding windows in sorted sets: members are holders or requests, by when they came. Numbers are lines of the texts. */
import { Type } from "../../../storage/extension.ts";
import { type Span, spanOf } from "../../../storage/span.ts";
import { scoreBytes, writeScore } from "../../keyspace/packed.ts";
import { countMembers, removeMembers } from "../types/collections.ts";
import { RangeFlag, sortedRange, sortedTake } from "../types/sorted-ranges.ts";
import { sortedAdd, sortedScores } from "../types/sorted-sets.ts";
import { type Native, type Script, ScriptError } from "./script.ts";

const bytes = (text: string): Span => spanOf(Buffer.from(text, "latin1"));

function add(script: Script, line: number, score: number, names: readonly string[]): void {
  const encoded = Buffer.allocUnsafe(scoreBytes);
  writeScore(encoded, 0, score);
  script.call(line, sortedAdd, { values: names.flatMap((name) => [bytes(name), spanOf(encoded)]) });
}

function removeUpTo(script: Script, line: number, score: number): void {
  const given = { flags: RangeFlag.byScore | RangeFlag.count };
  script.call(line, sortedTake, { ...given, numbers: [Number.NEGATIVE_INFINITY, score, 0, -1] });
}

function isMember(script: Script, line: number, name: string): boolean {
  const [score] = script.call(line, sortedScores, { values: [bytes(name)] }) as readonly unknown[];
  return score !== null;
}

/** When there is room, when one is a holder already, or both. */
interface Semaphore {
  readonly mayEnter: boolean;
  readonly mayStay: boolean;
  /** A holder may have several places. */
  readonly hasPermits: boolean;
}

/** redis-semaphore: takes places, or keeps them for longer. */
export const hold =
  ({ mayEnter, mayStay, hasPermits }: Semaphore): Native =>
  (script) => {
    const more = hasPermits ? 1 : 0;
    const limit = script.operand(0, 3);
    const permits = hasPermits ? script.operand(1, 4) : 1;
    const identifier = script.given(1 + more, 9);
    const timeoutMs = script.operand(2 + more, 8);
    const now = script.operand(3 + more, 8);
    removeUpTo(script, 9 + 2 * more, now - timeoutMs);
    const line = 11 + 2 * more;
    const count = Number(script.call(line, countMembers, { flags: Type.sortedSet }));
    const hasRoom = mayEnter && (hasPermits ? count + permits <= limit : count < limit);
    if (!hasRoom && !(mayStay && isMember(script, line, hasPermits ? `${identifier}_0` : identifier)))
      return 0;
    const addLine = line + 1 + 4 * more;
    add(script, addLine, now, hasPermits ? namesOf(identifier, permits, addLine) : [identifier]);
    script.pexpire(String(timeoutMs), line + 2 + 4 * more);
    return 1;
  };

/** More than a script of Lua can give to one command. */
const permitsMax = 4_000;

function namesOf(identifier: string, permits: number, line: number): string[] {
  const length = Math.max(Math.floor(permits), 0);
  if (length > permitsMax) throw new ScriptError(`ERR a holder can have at most ${permitsMax} permits`, line);
  return Array.from({ length }, (_, i) => `${identifier}_${i}`);
}

/** The same: gives several places up. */
export const leave: Native = (script) => {
  const permits = script.operand(0, 3);
  const identifier = script.given(1, 8);
  const values = namesOf(identifier, permits, 11).map(bytes);
  return script.call(11, removeMembers, { flags: Type.sortedSet, values });
};

/** cashews: counts what came since the first argument, the present one included if there are fewer than the third says. */
export const countSlice: Native = (script) => {
  const [from, now] = [script.bound(0, 1), script.bound(1, 1)];
  script.call(1, sortedTake, {
    flags: RangeFlag.byScore | RangeFlag.belowMax | RangeFlag.count,
    numbers: [0, from, 0, -1],
  });
  const range = { flags: RangeFlag.byScore | RangeFlag.count, numbers: [from, now, 0, -1] };
  const count = Number(script.call(1, sortedRange, range));
  if (count >= script.operand(2, 1)) return count;
  add(script, 1, now, [script.given(1, 1)]);
  if (script.operand(3, 1) > 0) script.pexpire(script.text(3), 1);
  return count + 1;
};

/** Random sampling of a collection's members. */
import { Type } from "../../../storage/extension.ts";
import { type Span, spanOf } from "../../../storage/span.ts";
import { At } from "../../arguments/fields.ts";
import { inRedisOrder } from "../../keyspace/integer-sets.ts";
import { answerBytesMaxOf, answerMembersMax, offsetsOf, tooMany } from "../../keyspace/packed.ts";
import { liveFieldsOf, TimedEntry } from "../../keyspace/timed-hash.ts";
import { type Failure, wrongType } from "../../results/result.ts";
import { collectionOf } from "./collections.ts";
import { Large } from "./large.ts";
import type { Execute } from "./strings.ts";

const hashes = 2 ** 32;
/** Limits the sample size when members may repeat. */
const repeatedMax = 100_000;
/** Limits the sample size from a large collection. Each member takes one or two microseconds. */
export const drawnMax = 16_384;

/** Returns the packed sample. */
export const randomMembers: Execute<"randomMembers"> = (keyspace, { keys, numbers, flags }) => {
  const found = collectionOf(keyspace, keys[0]!, flags);
  if (found === undefined) return wrongType;
  const count = numbers[At.randomMembers.count]!;
  const seed = numbers[At.randomMembers.seed]!;
  if (keyspace.isLarge) return drawFrom(Large.of(keyspace, keys[0]!, flags, found), count, seed);
  if (keyspace.isTimed) return drawTimed(new TimedEntry(keyspace, keys[0]!), keyspace.nowMs, count, seed);
  return choose(flags, found, count, seed);
};

/** Like {@link drawFrom}, for a hash with field expiry. */
function drawTimed(timed: TimedEntry, nowMs: number, count: number, seed: number): Span | Failure {
  if (2 * Math.abs(count) >= timed.count)
    return choose(Type.hash, liveFieldsOf(timed.whole(), nowMs), count, seed);
  const { index } = timed;
  const next = seededRandom(seed);
  const slots: number[] = [];
  const seen = new Set<number>();
  while (slots.length < Math.abs(count)) {
    const slot = next(index.length);
    if (index.isLive(slot, nowMs) && (count < 0 || seen.size < seen.add(slot).size)) slots.push(slot);
  }
  return liveFieldsOf(timed.at(slots), nowMs);
}

function choose(type: number, found: Span, count: number, seed: number): Span | Failure {
  const offsets = offsetsOf(type, found);
  const all = offsets.length - 1;
  if (all === 0 || count >= all) return type === Type.set ? inRedisOrder(found) : found;
  if (count < -repeatedMax) return tooMany;
  const parts: Uint8Array[] = [];
  let sizeBytes = 0;
  for (const i of chosenOf(all, count, seed)) {
    const [from, to] = [offsets[i]!, offsets[i + 1]!];
    parts.push(found.bytes.subarray(from, to));
    sizeBytes += to - from;
    if (sizeBytes > answerBytesMaxOf(type, parts.length)) return tooMany;
  }
  return spanOf(Buffer.concat(parts, sizeBytes));
}

/**
 * Samples a large collection from randomly chosen fragments. Reads all of it only if at least half of the
 * members are wanted.
 */
export function drawFrom(large: Large, count: number, seed: number): Span | Failure {
  const { head, type } = large;
  if (2 * count >= head.count) {
    const wanted = Math.min(count, head.count);
    const expectedBytes = (head.sizeBytes * wanted) / head.count;
    const isOver = head.count > answerMembersMax || expectedBytes > answerBytesMaxOf(type, wanted);
    return isOver ? tooMany : choose(type, large.whole(), count, seed);
  }
  if (Math.abs(count) > drawnMax) return tooMany;
  const next = seededRandom(seed);
  const names = new Set<string>();
  const parts: Uint8Array[] = [];
  for (let sizeBytes = 0; parts.length < Math.abs(count);) {
    const near = large.near(next(hashes));
    const offsets = offsetsOf(type, near);
    if (offsets.length === 1) continue;
    const i = next(offsets.length - 1);
    const member = near.bytes.subarray(offsets[i]!, offsets[i + 1]!);
    if (count > 0 && names.size === names.add(Buffer.from(member).toString("latin1")).size) continue;
    sizeBytes += member.length;
    parts.push(member);
    if (sizeBytes > answerBytesMaxOf(type, parts.length)) return tooMany;
  }
  return spanOf(Buffer.concat(parts));
}

/** Chooses `count` distinct indexes below `all`. A negative count allows repeats. */
export function chosenOf(all: number, count: number, seed: number): number[] {
  const next = seededRandom(seed);
  if (count < 0) return Array.from({ length: -count }, () => next(all));
  // A partial Fisher-Yates shuffle that stores only the swapped positions.
  const moved = new Map<number, number>();
  return Array.from({ length: count }, (_, i) => {
    const offset = i + next(all - i);
    const chosen = moved.get(offset) ?? offset;
    moved.set(offset, moved.get(i) ?? i);
    return chosen;
  });
}

/** A generator of integers below a bound, seeded by a number from 0 to 1 (Mulberry32, by Tommy Ettinger). */
function seededRandom(seed: number): (below: number) => number {
  let state = Math.floor(seed * hashes) | 0;
  return (below) => {
    state = (state + 0x6d2b79f5) | 0;
    let mixed = Math.imul(state ^ (state >>> 15), 1 | state);
    mixed = (mixed + Math.imul(mixed ^ (mixed >>> 7), 61 | mixed)) ^ mixed;
    return Math.floor((((mixed ^ (mixed >>> 14)) >>> 0) / hashes) * below);
  };
}

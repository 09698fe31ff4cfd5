/** Unions, intersections and differences of sets and sorted sets that are small enough for one operation. */
import { Type } from "../../../storage/extension.ts";
import type { HashSeed } from "../../../storage/hash.ts";
import { Span } from "../../../storage/span.ts";
import { compareNames, Names } from "../../keyspace/names.ts";
import { Edit, PackedCursor } from "../../keyspace/packed.ts";

export const Combination = { union: 0, intersection: 1, difference: 2 } as const;
export type Combination = (typeof Combination)[keyof typeof Combination];
/** How the scores of a member in several sorted sets become one. */
export const Aggregate = { sum: 0, min: 1, max: 2 } as const;
export type Aggregate = (typeof Aggregate)[keyof typeof Aggregate];

/** Limits the total size of the inputs. */
export const combinedBytesMax = 4 * 1024 * 1024;
/** Limits the total members of the inputs. Each blocks the event loop for up to a microsecond. */
export const combinedMembersMax = 32_768;

const edit = new Edit();

export interface Combined {
  /** `Type.set` or `Type.sortedSet`: the scores of a set's members are 1. */
  readonly type: number;
  /** The packed members; empty if the key is missing. Those that can't affect the result may be left out. */
  readonly members: Span;
  /** The number of members, including any that were left out. */
  readonly count: number;
  /** The multiplier for this input's scores. */
  readonly weight: number;
}

/** Returns the packed result: a sorted set if `aggregate` is given, else a set. */
export function combine(
  kind: Combination,
  inputs: readonly Combined[],
  seed: HashSeed,
  aggregate?: Aggregate,
): Buffer {
  const given = kind === Combination.union ? inputs : inputs.slice(0, 1);
  const spans: Span[] = [];
  for (const { type, members } of given) {
    const all = new PackedCursor(type, members);
    while (all.next()) spans.push(new Span().of(all.bytes, all.nameFrom, all.nameTo));
  }
  const names = new Names(spans, seed);
  const scores = new Float64Array(spans.length);
  /** The number of inputs that contain each name. */
  const counts = new Uint32Array(spans.length);
  for (const { type, members, weight } of aggregate === undefined ? inputs : smallestFirst(inputs)) {
    const all = new PackedCursor(type, members);
    while (all.next()) {
      const i = names.indexOf(all.bytes, all.nameFrom, all.nameTo);
      if (i < 0) continue;
      const own = type === Type.sortedSet ? all.score : 1;
      const score =
        kind === Combination.intersection && counts[i]! > 0 ? own * weight : weighted(own, weight);
      scores[i] = counts[i] === 0 ? score : aggregated(scores[i]!, score, aggregate ?? Aggregate.sum);
      counts[i]!++;
    }
  }
  const least = kind === Combination.intersection ? inputs.length : 1;
  const most = kind === Combination.difference ? 1 : inputs.length;
  const chosen: number[] = [];
  for (let i = 0; i < counts.length; i++) if (counts[i]! >= least && counts[i]! <= most) chosen.push(i);
  if (aggregate !== undefined) {
    chosen.sort((a, b) => scores[a]! - scores[b]! || compareNames(spans[a]!, spans[b]!));
  }
  return packed(chosen, spans, aggregate === undefined ? undefined : scores);
}

function packed(chosen: readonly number[], spans: readonly Span[], scores?: Float64Array): Buffer {
  edit.of(new Span());
  for (const i of chosen) {
    if (scores !== undefined) edit.putScore(scores[i]!);
    edit.putText(spans[i]!);
  }
  return Buffer.from(edit.bytes.subarray(0, edit.size));
}

/** Redis's order, which decides how sums are rounded. */
function smallestFirst(inputs: readonly Combined[]): Combined[] {
  return inputs.toSorted((a, b) => a.count - b.count);
}

/** NaN becomes 0. Redis omits that for the later inputs of an intersection. */
export function weighted(score: number, weight: number): number {
  return score * weight || 0;
}

/** Never NaN, even if `other` is. */
export function aggregated(one: number, other: number, how: Aggregate): number {
  if (how === Aggregate.sum) return one + other || 0;
  return (how === Aggregate.min ? other < one : other > one) ? other : one;
}

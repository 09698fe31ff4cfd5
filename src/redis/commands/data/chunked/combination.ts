/** Unions, intersections and differences at the client's node, for inputs that are large or in several partitions. */
import { atomicBatchOf, Code, operation } from "../../../../engine/keyspace/operation.ts";
import { PackedCursor, scoreAt } from "../../../../engine/keyspace/packed.ts";
import type { Result } from "../../../../engine/keyspace/result.ts";
import { Aggregate, aggregated, Combination, weighted } from "../../../../engine/operations/types/combine.ts";
import { Type } from "../../../../storage/extension.ts";
import { Span } from "../../../../storage/span.ts";
import type { Call } from "../../../execution/call.ts";
import { ask, checked, type Steps } from "../../../execution/steps.ts";
import { MemberTable } from "./member-table.ts";
import { type Collection, countMembers, eachPage } from "./pages.ts";

/** A difference reads a subtracted input that is this many times smaller than the first, and probes the others. */
const readRatio = 4;

export interface Operands {
  readonly kind: Combination;
  readonly keys: readonly Buffer[];
  /** Only for sorted sets. */
  readonly aggregate?: Aggregate;
  readonly weights?: readonly number[];
}

export interface Input extends Collection {
  readonly count: number;
  readonly weight: number;
}

interface Member {
  readonly name: Span;
  readonly score: number;
}

/** Checks the type of every key, even if an earlier one is empty. */
export function* inputsOf({ kind, keys, aggregate, weights }: Operands): Steps<Input[]> {
  const types = aggregate === undefined ? [Type.set] : [Type.set, Type.sortedSet];
  const inputs: Input[] = [];
  for (const [i, key] of keys.entries()) {
    const counts = (yield atomicBatchOf(
      types.map((type) => countMembers({ key, type })),
    )) as readonly Result[];
    const which = typeof counts[1] === "number" ? 1 : 0;
    const count = yield* checked<number>(counts[which]!);
    inputs.push({ key, type: types[which]!, count, weight: weights?.[i] ?? 1 });
  }
  // Redis starts with the smallest too, which decides how sums are rounded.
  return kind === Combination.difference ? inputs : inputs.sort((a, b) => a.count - b.count);
}

export function* combined(
  call: Call,
  { kind, aggregate = Aggregate.sum }: Operands,
  inputs: readonly Input[],
): Steps<MemberTable> {
  if (kind === Combination.union) return yield* union(call, inputs, aggregate);
  const [first, ...others] = inputs as [Input, ...Input[]];
  const select =
    kind === Combination.intersection
      ? (members: Member[]) => intersect(members, others, aggregate)
      : yield* subtracting(call, first, others);
  const table = new MemberTable(first.count, call.context.runtime);
  yield* eachPage(first, first.count, function* (page) {
    for (const { name, score } of yield* select(membersOf(first, page))) table.add(name, score);
    yield* table.account();
  });
  return table;
}

/** Stops at `limit`. */
export function* intersectionSize(inputs: readonly Input[], limit: number): Steps<number> {
  const [first, ...others] = inputs as [Input, ...Input[]];
  let count = 0;
  yield* eachPage(first, first.count, function* (page) {
    count += (yield* intersect(membersOf(first, page), others, Aggregate.sum)).length;
    return count < limit;
  });
  return Math.min(count, limit);
}

function* union(call: Call, inputs: readonly Input[], aggregate: Aggregate): Steps<MemberTable> {
  const total = inputs.reduce((sum, { count }) => sum + count, 0);
  const table = new MemberTable(total, call.context.runtime);
  for (const input of inputs) {
    yield* eachPage(input, input.count, function* (page) {
      for (const { name, score } of membersOf(input, page)) {
        const i = table.indexOf(name);
        if (i < 0) table.add(name, score);
        else table.scores[i] = aggregated(table.scores[i]!, score, aggregate);
      }
      yield* table.account();
    });
  }
  return table;
}

function* intersect(members: Member[], others: readonly Input[], aggregate: Aggregate): Steps<Member[]> {
  let left = members;
  for (const other of others) {
    const scores = yield* probe(other, left);
    left = left.flatMap(({ name, score }, i) =>
      scores[i] === undefined ? [] : { name, score: aggregated(score, scores[i] * other.weight, aggregate) },
    );
  }
  return left;
}

function* subtracting(
  call: Call,
  first: Input,
  others: readonly Input[],
): Steps<(members: Member[]) => Steps<Member[]>> {
  const isSmall = ({ count }: Input): boolean => count * readRatio <= first.count;
  const excluded = yield* union(call, others.filter(isSmall), Aggregate.sum);
  const probed = others.filter((other) => !isSmall(other));
  return function* (members) {
    let left = members.filter(({ name }) => excluded.indexOf(name) < 0);
    for (const other of probed) {
      const scores = yield* probe(other, left);
      left = left.filter((_, i) => scores[i] === undefined);
    }
    return left;
  };
}

/** The members' scores in the input; undefined for those that it lacks. */
function* probe({ key, type }: Input, members: readonly Member[]): Steps<(number | undefined)[]> {
  if (members.length === 0) return [];
  const names = members.map(({ name }) => name);
  if (type === Type.set) {
    const found = yield* ask<number[]>(operation(Code.hasMembers, [key], { flags: type, names }));
    return found.map((has) => (has === 1 ? 1 : undefined));
  }
  const scores = yield* ask<(Span | null)[]>(operation(Code.sortedScores, [key], { names }));
  return scores.map((score) => (score === null ? undefined : scoreAt(score.bytes, score.from)));
}

function membersOf({ type, weight }: Input, page: Span): Member[] {
  const members: Member[] = [];
  for (const all = new PackedCursor(type, page); all.next();) {
    const name = new Span().of(all.bytes, all.nameFrom, all.nameTo);
    members.push({ name, score: weighted(type === Type.set ? 1 : all.score, weight) });
  }
  return members;
}

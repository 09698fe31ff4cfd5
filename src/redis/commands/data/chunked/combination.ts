/** Unions, intersections and differences at the client's node, for inputs that are large or in several partitions. */

import type { OperationOf } from "../../../../engine/keyspace/operation.ts";
import { atomicBatchOf, Code, operation } from "../../../../engine/keyspace/operation.ts";
import { PackedCursor, scoreAt } from "../../../../engine/keyspace/packed.ts";
import { Aggregate, aggregated, Combination, weighted } from "../../../../engine/operations/types/combine.ts";
import { isFailure } from "../../../../engine/results/result.ts";
import { Type } from "../../../../storage/extension.ts";
import { Span } from "../../../../storage/span.ts";
import type { Call } from "../../../execution/call.ts";
import { checked, concurrentRequestsMax, runAll, type Steps } from "../../../execution/steps.ts";
import { MemberTable } from "./member-table.ts";
import { type Collection, countMembers, eachPage, type Visit } from "./pages.ts";

/** A difference reads a subtracted input that is this many times smaller than the first, and probes the others. */
const readRatio = 4;

/** An input of at most this size sends its members along with their count. */
const wholeBytesMax = 4 * 1024;
/** Only the first inputs come with their members, which bounds the memory for them. */
const wholeInputsMax = 1_024;
/** Inputs that are probed concurrently. The first rounds have fewer, because they may leave no member to look for. */
const probedMax = 16;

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
  /** All of them, packed, if the input is small. */
  readonly members: Span | undefined;
}

interface Member {
  readonly name: Span;
  readonly score: number;
}

/** Checks the type of every key, even if an earlier one is empty. */
export function* inputsOf({ kind, keys, aggregate, weights }: Operands): Steps<Input[]> {
  const types = aggregate === undefined ? [Type.set] : [Type.set, Type.sortedSet];
  const inputs: Input[] = [];
  while (inputs.length < keys.length) {
    const some = keys.slice(inputs.length, inputs.length + concurrentRequestsMax);
    const sizeBytes = inputs.length < wholeInputsMax ? types.length * wholeBytesMax : 0;
    const requests = some.map((key) =>
      atomicBatchOf([
        ...types.map((type) => countMembers({ key, type })),
        operation(Code.limit, [], { sizeBytes }),
        ...types.map((type) => operation(Code.members, [key], { flags: type })),
      ]),
    );
    let holdBytes = 0;
    for (const [i, results] of (yield* runAll(requests)).entries()) {
      const counts = results
        .slice(0, types.length)
        .filter((one) => typeof one === "number" || isFailure(one));
      const which = typeof counts[1] === "number" ? 1 : 0;
      const count = yield* checked(counts[which]!);
      // The limit ends the batch before the members of a large input.
      const whole = results[types.length + 1 + which];
      const members = whole instanceof Span ? whole : undefined;
      holdBytes += members?.length ?? 0;
      inputs.push({
        key: some[i]!,
        type: types[which]!,
        count,
        weight: weights?.[inputs.length] ?? 1,
        members,
      });
    }
    yield { holdBytes };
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
      ? (members: Member[]) => intersect(call, members, others, aggregate)
      : yield* subtracting(call, first, others);
  const table = new MemberTable(first.count, call.context.runtime);
  yield* eachPageOf(first, function* (page) {
    for (const { name, score } of yield* select(membersOf(first, page))) table.add(name, score);
    yield* table.account();
  });
  return table;
}

/** Stops at `limit`. */
export function* intersectionSize(call: Call, inputs: readonly Input[], limit: number): Steps<number> {
  const [first, ...others] = inputs as [Input, ...Input[]];
  let count = 0;
  yield* eachPageOf(first, function* (page) {
    count += (yield* intersect(call, membersOf(first, page), others, Aggregate.sum)).length;
    return count < limit;
  });
  return Math.min(count, limit);
}

function* union(call: Call, inputs: readonly Input[], aggregate: Aggregate): Steps<MemberTable> {
  const total = inputs.reduce((sum, { count }) => sum + count, 0);
  const table = new MemberTable(total, call.context.runtime);
  for (const input of inputs) {
    yield* eachPageOf(input, function* (page) {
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

function* eachPageOf(input: Input, visit: Visit): Steps {
  yield* input.members === undefined ? eachPage(input, input.count, visit) : visit(input.members);
}

function intersect(
  call: Call,
  members: Member[],
  others: readonly Input[],
  aggregate: Aggregate,
): Steps<Member[]> {
  return sift(call, members, others, ({ name, score }, found, { weight }) =>
    found === undefined ? undefined : { name, score: aggregated(score, found * weight, aggregate) },
  );
}

function* subtracting(
  call: Call,
  first: Input,
  others: readonly Input[],
): Steps<(members: Member[]) => Steps<Member[]>> {
  const isSmall = ({ count }: Input): boolean => count * readRatio <= first.count;
  const excluded = yield* union(call, others.filter(isSmall), Aggregate.sum);
  const probed = others.filter((other) => !isSmall(other));
  return (members) =>
    sift(
      call,
      members.filter(({ name }) => excluded.indexOf(name) < 0),
      probed,
      (member, found) => (found === undefined ? member : undefined),
    );
}

/** Looks the members up in each input. `next` is given a member's score there, and returns what becomes of the member. */
function* sift(
  call: Call,
  members: Member[],
  inputs: readonly Input[],
  next: (member: Member, found: number | undefined, input: Input) => Member | undefined,
): Steps<Member[]> {
  let left = members;
  for (let from = 0; from < inputs.length && left.length > 0;) {
    const some = inputs.slice(from, from + Math.min(from + 2, probedMax));
    const names = left.map(({ name }) => name);
    const probed = some.filter((input) => input.members === undefined);
    const results = [...(yield* runAll(probed.map((input) => probeOf(input, names))))];
    let sifted: (Member | undefined)[] = left;
    for (const input of some) {
      const scores =
        input.members === undefined ? scoresIn(yield* checked(results.shift()!)) : lookUp(call, input, names);
      sifted = sifted.map((member, i) => member && next(member, scores[i], input));
    }
    left = sifted.filter((member) => member !== undefined);
    from += some.length;
  }
  return left;
}

function probeOf({ key, type }: Input, names: readonly Span[]): OperationOf<"hasMembers" | "sortedScores"> {
  return type === Type.set
    ? operation(Code.hasMembers, [key], { flags: type, names })
    : operation(Code.sortedScores, [key], { names });
}

/** What a probe returns for a name: 1 or 0 from a set, and the score or null from a sorted set. */
type Found = number | Span | null;

function scoresIn(found: readonly Found[]): (number | undefined)[] {
  return found.map((one) => (one instanceof Span ? scoreAt(one.bytes, one.from) : one || undefined));
}

/** As a probe, for an input whose members are at hand. */
function lookUp(call: Call, input: Input, names: readonly Span[]): (number | undefined)[] {
  const table = new MemberTable(input.count, call.context.runtime);
  for (const { name, score } of membersOf({ ...input, weight: 1 }, input.members!)) table.add(name, score);
  return names.map((name) => table.scores[table.indexOf(name)]);
}

function membersOf({ type, weight }: Input, page: Span): Member[] {
  const members: Member[] = [];
  for (const all = new PackedCursor(type, page); all.next();) {
    const name = new Span().of(all.bytes, all.nameFrom, all.nameTo);
    members.push({ name, score: weighted(type === Type.set ? 1 : all.score, weight) });
  }
  return members;
}

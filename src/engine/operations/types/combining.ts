/** Operations on several sets or sorted sets of one partition. */

import { Type } from "../../../storage/extension.ts";
import { type Key, Span, spanOf } from "../../../storage/span.ts";
import type { Keyspace } from "../../keyspace/keyspace.ts";
import { Names } from "../../keyspace/names.ts";
import type { Operation } from "../../keyspace/operation.ts";
import { countOf, PackedCursor, tooMany } from "../../keyspace/packed.ts";
import { type Failure, wrongType } from "../../results/result.ts";
import { storeCollection } from "./collections.ts";
import {
  type Aggregate,
  Combination,
  type Combined,
  combine,
  combinedBytesMax,
  combinedMembersMax,
} from "./combine.ts";
import { Large } from "./large.ts";
import type { Execute } from "./strings.ts";

/** The flags are a {@link Combination}, plus, for sorted sets, this constant times ({@link Aggregate} + 1). */
export const aggregateFlag = 4;
/** Looking a name up in a large collection takes about as long as reading this many members. */
const probeRatio = 8;

/** Returns the packed members of the result. */
export const combineSets: Execute<"combineSets"> = (keyspace, operation) =>
  combinedOf(keyspace, operation, operation.keys);

/** Like {@link combineSets}, but overwrites the first key with the result. Returns its member count. */
export const storeCombined: Execute<"storeCombined"> = (keyspace, operation) => {
  const result = combinedOf(keyspace, operation, operation.keys.slice(1));
  return result instanceof Span
    ? storeMembers(keyspace, operation.keys[0]!, typeOf(operation), result)
    : result;
};

/** The keyspace notification of {@link storeCombined}. */
export function storeEventOf(flags: number): string {
  return `${flags < aggregateFlag ? "s" : "z"}${["union", "inter", "diff"][flags % aggregateFlag]}store`;
}

function typeOf({ flags }: Operation): Type {
  return flags < aggregateFlag ? Type.set : Type.sortedSet;
}

/** An input, of which only the head has been read if it is large. */
interface Operand extends Combined {
  readonly large: Large | undefined;
}

function combinedOf(keyspace: Keyspace, { flags, numbers }: Operation, keys: readonly Key[]): Span | Failure {
  const operands: Operand[] = [];
  let packedBytes = 0;
  for (const [i, key] of keys.entries()) {
    const found = keyspace.read(key);
    const type = found === null ? Type.set : keyspace.type;
    if (type !== Type.set && !(type === Type.sortedSet && flags >= aggregateFlag)) return wrongType;
    const large = found !== null && keyspace.isLarge ? Large.of(keyspace, key, type, found) : undefined;
    // The next lookup reuses the span.
    const members = found === null ? new Span() : new Span().of(found.bytes, found.from, found.to);
    packedBytes += members.length;
    if (packedBytes > combinedBytesMax) return tooMany;
    const count = large?.head.count ?? countOf(type, members);
    operands.push({ type, members, count, large, weight: numbers[i] ?? 1 });
  }
  const kind = (flags % aggregateFlag) as Combination;
  const inputs = inputsOf(kind, operands);
  if (inputs === undefined) return tooMany;
  const aggregate =
    flags < aggregateFlag ? undefined : ((Math.floor(flags / aggregateFlag) - 1) as Aggregate);
  return spanOf(combine(kind, inputs, keyspace.store.seed, aggregate));
}

/**
 * Reads the members that can affect the result. Those of an intersection are all in its smallest input, and those of a
 * difference in its first, so a much larger input is only probed for them. Undefined if that is too much for one operation.
 */
function inputsOf(kind: Combination, operands: readonly Operand[]): Combined[] | undefined {
  const candidates =
    kind === Combination.intersection ? operands.reduce((a, b) => (b.count < a.count ? b : a)) : operands[0]!;
  const probeCount = kind === Combination.union ? Number.POSITIVE_INFINITY : probeRatio * candidates.count;
  const isProbed = ({ large, count }: Operand): boolean => large !== undefined && count > probeCount;
  let [work, sizeBytes] = [0, 0];
  for (const operand of operands) {
    const { large, members } = isProbed(operand) ? candidates : operand;
    work += isProbed(operand) ? probeCount : operand.count;
    sizeBytes += large?.head.sizeBytes ?? members.length;
  }
  if (work > combinedMembersMax || sizeBytes > combinedBytesMax) return undefined;
  const whole = ({ large, members }: Operand): Span => large?.whole() ?? members;
  const wanted = whole(candidates);
  return operands.map((operand) => {
    if (isProbed(operand)) return { ...operand, members: probe(operand.large!, candidates.type, wanted) };
    return { ...operand, members: operand === candidates ? wanted : whole(operand) };
  });
}

/** The members of the collection that are also among `wanted`, which is packed as `type`. */
function probe(large: Large, type: number, wanted: Span): Span {
  const names: Span[] = [];
  for (const all = new PackedCursor(type, wanted); all.next();)
    names.push(new Span().of(all.bytes, all.nameFrom, all.nameTo));
  const found: Uint8Array[] = [];
  large.each(names, 1, (_fragment, some) => {
    const near = new PackedCursor(large.type, large.with(some[0]!));
    const sought = new Names(some, large.keyspace.store.seed);
    while (sought.next(near) >= 0) found.push(near.bytes.subarray(near.from, near.end));
  });
  return spanOf(Buffer.concat(found));
}

/** Replaces the key's value with these members, and returns their count. */
export function storeMembers(keyspace: Keyspace, key: Key, type: Type, members: Span): number | Failure {
  if (members.length === 0) {
    keyspace.delete(key);
    return 0;
  }
  const count = countOf(type, members);
  return storeCollection(keyspace, key, type, members) ?? count;
}

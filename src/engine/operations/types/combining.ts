/** Operations on several sets or sorted sets of one partition. */

import { Type } from "../../../storage/extension.ts";
import { type Key, Span, spanOf } from "../../../storage/span.ts";
import type { Keyspace } from "../../keyspace/keyspace.ts";
import type { Operation } from "../../keyspace/operation.ts";
import { countOf, tooMany } from "../../keyspace/packed.ts";
import { type Failure, type Result, wrongType } from "../../keyspace/result.ts";
import { storeCollection } from "./collections.ts";
import {
  type Aggregate,
  type Combination,
  type Combined,
  combine,
  combinedBytesMax,
  combinedMembersMax,
  mayCombine,
} from "./combine.ts";
import { Large, wholeOf } from "./large.ts";
import type { Execute } from "./strings.ts";

/** The flags are a {@link Combination}, plus, for sorted sets, this constant times ({@link Aggregate} + 1). */
export const aggregateFlag = 4;

/** Returns the packed members of the result. */
export const combineSets: Execute = (space, operation) => combinedOf(space, operation, operation.keys);

/** Like {@link combineSets}, but overwrites the first key with the result. Returns its member count. */
export const storeCombined: Execute = (space, operation) => {
  const result = combinedOf(space, operation, operation.keys.slice(1));
  return result instanceof Span ? storeMembers(space, operation.keys[0]!, typeOf(operation), result) : result;
};

/** The keyspace notification of {@link storeCombined}. */
export function storeEventOf(flags: number): string {
  return `${flags < aggregateFlag ? "s" : "z"}${["union", "inter", "diff"][flags % aggregateFlag]}store`;
}

function typeOf({ flags }: Operation): Type {
  return flags < aggregateFlag ? Type.set : Type.sortedSet;
}

function combinedOf(space: Keyspace, { flags, numbers }: Operation, keys: readonly Key[]): Span | Failure {
  const inputs: Combined[] = [];
  let sizeBytes = 0;
  for (const [i, key] of keys.entries()) {
    const found = space.read(key);
    const { type } = space;
    const isSet = type === Type.set || (type === Type.sortedSet && flags >= aggregateFlag);
    if (found !== null && !isSet) return wrongType;
    if (space.isLarge && Large.of(space, key, type, found!).head.count > combinedMembersMax) return tooMany;
    // The next lookup reuses the span, so a new one is made below.
    const whole =
      found === null ? new Span() : wholeOf(space, key, type, found, combinedBytesMax - sizeBytes);
    if (!(whole instanceof Span)) return whole;
    const members = new Span().of(whole.bytes, whole.from, whole.to);
    inputs.push({ type: found === null ? Type.set : type, members, weight: numbers[i] ?? 1 });
    sizeBytes += members.length;
  }
  if (sizeBytes > combinedBytesMax || !mayCombine(inputs)) return tooMany;
  const kind = (flags % aggregateFlag) as Combination;
  const aggregate =
    flags < aggregateFlag ? undefined : ((Math.floor(flags / aggregateFlag) - 1) as Aggregate);
  return spanOf(combine(kind, inputs, space.store.seed, aggregate));
}

/** Replaces the key's value with these members, and returns their count. */
export function storeMembers(space: Keyspace, key: Key, type: Type, members: Span): Result {
  if (members.length === 0) {
    space.delete(key);
    return 0;
  }
  const count = countOf(type, members);
  return storeCollection(space, key, type, members) ?? count;
}

/** Maps changes of entries to the event names of Redis keyspace notifications. */

import { At } from "../../engine/arguments/fields.ts";
import { type Effect, EffectKind } from "../../engine/keyspace/effects.ts";
import { expiryAt } from "../../engine/keyspace/expiry.ts";
import { Code, type Operation } from "../../engine/keyspace/operation.ts";
import { storeEventOf } from "../../engine/operations/types/combining.ts";
import { persists } from "../../engine/operations/types/field-expiry.ts";
import { ListFlag } from "../../engine/operations/types/lists.ts";
import { RangeFlag } from "../../engine/operations/types/sorted-ranges.ts";
import { AddFlag } from "../../engine/operations/types/sorted-sets.ts";
import { Type } from "../../storage/extension.ts";

/** Operations with a fixed event name. If one empties a collection, a `del` event follows. */
const names: Readonly<Partial<Record<Code, string>>> = {
  [Code.append]: "append",
  [Code.setRange]: "setrange",
  [Code.setBitFields]: "setbit",
  [Code.sketchAdd]: "pfadd",
  [Code.sketchMerge]: "pfadd",
  [Code.add]: "incrby",
  [Code.addFloat]: "incrbyfloat",
  [Code.copy]: "copy_to",
  [Code.restore]: "restore",
  [Code.hashSet]: "hset",
  [Code.hashAdd]: "hincrby",
  [Code.hashAddFloat]: "hincrbyfloat",
  [Code.setAdd]: "sadd",
  [Code.setPop]: "spop",
  [Code.storeSortedRange]: "zrangestore",
  [Code.listTrim]: "ltrim",
  [Code.listSet]: "lset",
  [Code.listInsert]: "linsert",
  [Code.listRemove]: "lrem",
};

/** Operations that store a computed result. An empty result produces only a `del` event. */
const storing = new Set<Code>([Code.storeCombined, Code.storeSortedRange, Code.restore]);

/**
 * The events of one effect, in order. `by` is the operation that caused it, and `nowMs` is on the partition's
 * clock.
 */
export function eventsOf(
  { kind, key }: Pick<Effect, "kind" | "key">,
  by: Operation,
  nowMs: number,
): readonly string[] {
  const { code, flags, numbers } = by;
  const isDeleted = kind === EffectKind.delete;
  if (code === Code.rollback) return [];
  if (code === Code.label) {
    const event = by.values[isDeleted ? At.label.ifDeleted : At.label.ifWritten]!.latin1;
    return event === "" ? [] : [event];
  }
  if (code === Code.rename) return [isDeleted ? "rename_from" : "rename_to"];
  if (code === Code.move) return [isDeleted ? "move_from" : "move_to"];
  const name = names[code] ?? nameOf(by, key.latin1 === by.keys[0]?.latin1);
  if (name === undefined) return isDeleted ? ["del"] : ofValue(kind, by);
  const isOver =
    code === Code.hashExpire &&
    flags !== persists &&
    expiryAt(numbers[At.hashExpire.expiry]!, nowMs) <= nowMs;
  const said = isOver ? "hdel" : name;
  if (!isDeleted) return [said];
  return storing.has(code) ? ["del"] : [said, "del"];
}

/** The events of string operations, and of operations on keys of any type. */
function ofValue(kind: number, { code, numbers }: Operation): readonly string[] {
  const expires = (at: number): boolean => (numbers[at] ?? 0) !== 0;
  if (code === Code.expire) return [expires(At.expire.expiry) ? "expire" : "persist"];
  if (code === Code.getExpire) return [expires(At.getExpire.expiry) ? "expire" : "persist"];
  if (kind === EffectKind.touch) return ["expire"];
  return code === Code.set && expires(At.set.expiry) ? ["set", "expire"] : ["set"];
}

/** `isFirst` means that the effect is on the operation's first key. */
function nameOf({ code, flags }: Operation, isFirst: boolean): string | undefined {
  switch (code) {
    case Code.removeMembers:
      return flags === Type.hash ? "hdel" : flags === Type.set ? "srem" : "zrem";
    case Code.listPush:
      return (flags & ListFlag.last) === 0 ? "lpush" : "rpush";
    case Code.listTake:
      return (flags & ListFlag.last) === 0 ? "lpop" : "rpop";
    case Code.setMove:
      return isFirst ? "srem" : "sadd";
    case Code.hashExpire:
      return flags === persists ? "hpersist" : "hexpire";
    case Code.sortedAdd:
      return (flags & AddFlag.add) === 0 ? "zadd" : "zincr";
    case Code.storeCombined:
      return storeEventOf(flags);
    case Code.sortedPop:
    case Code.sortedTake:
      if ((flags & RangeFlag.count) === 0) return (flags & RangeFlag.reverse) === 0 ? "zpopmin" : "zpopmax";
      if ((flags & RangeFlag.byScore) !== 0) return "zremrangebyscore";
      return (flags & RangeFlag.byName) === 0 ? "zremrangebyrank" : "zremrangebylex";
    default:
      return undefined;
  }
}

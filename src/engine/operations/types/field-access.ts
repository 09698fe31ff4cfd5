/** HGETDEL, HGETEX and HSETEX. Each combines other operations on hashes, and sends their keyspace notifications. */
import { Type } from "../../../storage/extension.ts";
import { type Key, Span } from "../../../storage/span.ts";
import { At } from "../../arguments/fields.ts";
import { expiryAt } from "../../keyspace/expiry.ts";
import type { Keyspace } from "../../keyspace/keyspace.ts";
import { Names } from "../../keyspace/names.ts";
import type { ResultOf } from "../../keyspace/operation.ts";
import { Code, operation } from "../../keyspace/operation.ts";
import { answerBytesMax, tooMany } from "../../keyspace/packed.ts";
import { Savepoint } from "../../keyspace/rollback.ts";
import { detached, isFailure, type Result } from "../../results/result.ts";
import { hasMembers, removeMembers } from "./collections.ts";
import { hashExpire, persists } from "./field-expiry.ts";
import { hashGetEach, setFields } from "./hashes.ts";
import type { Execute } from "./strings.ts";

/** Flags of {@link hashSetExpire}. The conditions apply to all fields together. */
export const FieldFlag = { ifNone: 1, ifAll: 2, keepExpiry: 4 } as const;

/** Removes the fields and returns the value of each, or null. */
export const hashGetDelete: Execute<"hashGetDelete"> = (keyspace, { keys, values }) =>
  getThen(keyspace, keys[0]!, values, true, (found) => remove(keyspace, keys[0]!, found));

/** Flags: 0 or {@link persists}. Returns the value of each field, or null. */
export const hashGetExpire: Execute<"hashGetExpire"> = (keyspace, { keys, values, numbers, flags }) => {
  const expiry = numbers[At.hashGetExpire.expiry]!;
  const isRemoved = flags !== persists && isInPast(keyspace, expiry);
  return getThen(keyspace, keys[0]!, values, isRemoved, (found) =>
    isRemoved ? remove(keyspace, keys[0]!, found) : expire(keyspace, keys[0]!, found, expiry, flags),
  );
};

/** Flags: {@link FieldFlag}. Returns 1, or 0 if the condition isn't met. */
export const hashSetExpire: Execute<"hashSetExpire"> = (keyspace, { keys, values, numbers, flags }) => {
  const [key, expiry] = [keys[0]!, numbers[At.hashSetExpire.expiry]!];
  const fields = values.filter((_, i) => i % 2 === 0);
  if ((flags & (FieldFlag.ifNone | FieldFlag.ifAll)) !== 0) {
    const found = hasMembers(
      keyspace,
      operation(Code.hasMembers, [key], { flags: Type.hash, names: fields }),
    );
    if (isFailure(found)) return found;
    if (!meetsCondition(found, flags)) return 0;
  }
  // A hash can be too large for field TTLs once the fields are set.
  const savepoint = new Savepoint(keyspace);
  try {
    keyspace.by = operation(Code.hashSet, [key], { pairs: values });
    const keepsExpiry = (flags & FieldFlag.keepExpiry) !== 0;
    let result: Result = setFields(keyspace, key, values, { onlyIfNew: false, keepsExpiry });
    if (!isFailure(result) && expiry !== 0)
      result = isInPast(keyspace, expiry)
        ? remove(keyspace, key, fields)
        : expire(keyspace, key, fields, expiry);
    if (!isFailure(result)) return 1;
    savepoint.rollBack();
    return result;
  } finally {
    savepoint.release();
  }
};

/** `found`: 1 for each field that exists, else 0. */
export function meetsCondition(found: readonly number[], flags: number): boolean {
  return !found.includes((flags & FieldFlag.ifNone) === 0 ? 0 : 1);
}

/** Reads the fields, then changes those that exist. `isRemoved`: a repeated field is gone the second time. */
function getThen(
  keyspace: Keyspace,
  key: Key,
  fields: readonly Span[],
  isRemoved: boolean,
  change: (found: readonly Span[]) => Result,
): ResultOf<"hashGetEach"> {
  const names = new Names(fields, keyspace.store.seed);
  const firsts = fields.map((_, i) => i).filter((i) => names.last[i]! >= 0);
  const read = hashGetEach(
    keyspace,
    operation(Code.hashGetEach, [key], { fields: firsts.map((i) => fields[i]!) }),
  );
  if (isFailure(read)) return read;
  const once: (Span | null)[] = fields.map(() => null);
  for (const [i, value] of read.entries()) once[firsts[i]!] = value;
  const each = isRemoved ? once : names.eachOf(once);
  if (each.reduce((sum, value) => sum + (value?.length ?? 0), 0) > answerBytesMax) return tooMany;
  const values = detached(each);
  const found = fields.filter((_, i) => once[i] instanceof Span);
  const changed = found.length === 0 ? null : change(found);
  return isFailure(changed) ? changed : values;
}

function isInPast({ nowMs }: Keyspace, expiry: number): boolean {
  return expiryAt(expiry, nowMs) <= nowMs;
}

function remove(keyspace: Keyspace, key: Key, fields: readonly Span[]): Result {
  keyspace.by = operation(Code.removeMembers, [key], { flags: Type.hash, names: fields });
  return removeMembers(keyspace, keyspace.by);
}

function expire(keyspace: Keyspace, key: Key, fields: readonly Span[], expiry: number, flags = 0): Result {
  keyspace.by = operation(Code.hashExpire, [key], { expiry, flags, fields });
  return hashExpire(keyspace, keyspace.by);
}

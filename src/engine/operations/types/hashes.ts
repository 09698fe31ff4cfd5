/** Operations on hashes. Results and failures match the corresponding Redis commands. */
import { Type } from "../../../storage/extension.ts";
import { integerOf, smallIntegerAt, sumOf } from "../../../storage/integer.ts";
import { type Key, Span, spanOf } from "../../../storage/span.ts";
import { At } from "../../arguments/fields.ts";
import type { Keyspace } from "../../keyspace/keyspace.ts";
import { Names } from "../../keyspace/names.ts";
import { answerBytesMax, Edit, PackedCursor, tooMany } from "../../keyspace/packed.ts";
import { type Failure, wrongType } from "../../results/result.ts";
import { change, collectionOf, collectionWith } from "./collections.ts";
import { addDecimals, decimalBytesMax } from "./decimal.ts";
import { type SetOptions, setTimed } from "./field-expiry.ts";
import { changeEach, Large, readEach } from "./large.ts";
import type { Execute } from "./strings.ts";

/** Flag of {@link hashSet}: set only fields that don't exist. */
export const onlyIfNewField = 1;

const edit = new Edit();

/** Returns the number of new fields. */
export const hashSet: Execute<"hashSet"> = (keyspace, { keys, values, flags }) =>
  setFields(keyspace, keys[0]!, values, { onlyIfNew: flags === onlyIfNewField, keepsExpiry: false });

export function setFields(
  keyspace: Keyspace,
  key: Key,
  values: readonly Span[],
  options: SetOptions,
): number | Failure {
  const found = collectionOf(keyspace, key, Type.hash);
  if (found === undefined) return wrongType;
  if (keyspace.isLarge) {
    return changeEach(Large.of(keyspace, key, Type.hash, found), values, 2, 1, (fragment, some) =>
      setFields(keyspace, fragment, some, options),
    );
  }
  if (values.length === 2 && !keyspace.isTimed && !options.onlyIfNew)
    return setOne(keyspace, key, found, values[0]!, values[1]!);
  const fields = new Names(values, keyspace.store.seed, 2);
  if (keyspace.isTimed) return setTimed(keyspace, key, fields, values, options);
  const { last } = fields;
  const all = new PackedCursor(Type.hash, found);
  edit.of(found);
  let added = fields.count;
  for (; added > 0; added--) {
    const i = fields.next(all);
    if (i < 0) break;
    if (!options.onlyIfNew) {
      edit.replace(all.valueAt, all.end);
      edit.putText(values[2 * last[i]! + 1]!);
    }
    last[i] = -1;
  }
  if (options.onlyIfNew && added === 0) return 0;
  if (added > 0) edit.replace(found.to, found.to);
  for (let i = 0; i < fields.length; i++) {
    if (last[i]! < 0) continue;
    edit.putText(fields.at(i));
    edit.putText(values[2 * last[i]! + 1]!);
  }
  return change(keyspace, key, Type.hash, found, edit) ?? added;
}

function setOne(keyspace: Keyspace, key: Key, found: Span, field: Span, value: Span): number | Failure {
  const all = new PackedCursor(Type.hash, found);
  const isThere = all.find(field);
  edit.of(found).replace(isThere ? all.valueAt : found.to, all.end);
  if (!isThere) edit.putText(field);
  edit.putText(value);
  return change(keyspace, key, Type.hash, found, edit) ?? (isThere ? 0 : 1);
}

/** Returns the field's value, or null. */
export const hashGet: Execute<"hashGet"> = (keyspace, { keys, values }) =>
  fieldOf(keyspace, keys[0]!, values[At.hashGet.field]!);

/** Returns the length of the field's value in bytes, or null. */
export const hashLength: Execute<"hashLength"> = (keyspace, { keys, values }) => {
  const value = fieldOf(keyspace, keys[0]!, values[At.hashLength.field]!);
  return value instanceof Span ? value.length : value;
};

function fieldOf(keyspace: Keyspace, key: Key, field: Span): Span | Failure | null {
  const found = collectionWith(keyspace, key, Type.hash, field);
  if (found === undefined) return wrongType;
  const all = new PackedCursor(Type.hash, found);
  // `found` may be a shared span, so the result is valid only until the next lookup.
  return all.find(field) ? found.of(all.bytes, all.valueFrom, all.end) : null;
}

/** Returns the value of each field, or null. */
export const hashGetEach: Execute<"hashGetEach"> = (keyspace, operation) => {
  const { keys, values } = operation;
  const found = collectionOf(keyspace, keys[0]!, Type.hash, values);
  if (found === undefined) return wrongType;
  if (keyspace.isLarge)
    return readEach(Large.of(keyspace, keys[0]!, Type.hash, found), hashGetEach, operation);
  const fields = new Names(values, keyspace.store.seed);
  const results: (Span | null)[] = values.map(() => null);
  const all = new PackedCursor(Type.hash, found);
  for (let left = fields.count; left > 0; left--) {
    const i = fields.next(all);
    if (i < 0) break;
    results[i] = new Span().of(all.bytes, all.valueFrom, all.end);
  }
  const each = fields.eachOf(results);
  let sizeBytes = 0;
  for (const value of each) if (value instanceof Span) sizeBytes += value.length;
  return sizeBytes > answerBytesMax ? tooMany : each;
};

/** `delta` is a decimal integer. Returns the sum. */
export const hashAdd: Execute<"hashAdd"> = (keyspace, { keys, values }) => {
  const field = values[At.hashAdd.field]!;
  const delta = values[At.hashAdd.delta]!;
  const value = fieldOf(keyspace, keys[0]!, field);
  if (value !== null && !(value instanceof Span)) return value;
  const small = (value === null ? 0 : smallIntegerOf(value)) + smallIntegerOf(delta);
  if (!Number.isNaN(small)) return setField(keyspace, keys[0]!, field, String(small)) ?? small;
  const sum = sumOf(value?.buffer, integerOf(delta.buffer)!);
  if (sum === "not-an-integer") return { failure: "ERR hash value is not an integer" };
  if (sum === "out-of-range") return { failure: "ERR increment or decrement would overflow" };
  return setField(keyspace, keys[0]!, field, `${sum}`) ?? sum;
};

/** Like {@link hashAdd}, for floating-point numbers. Returns the sum as a string. */
export const hashAddFloat: Execute<"hashAddFloat"> = (keyspace, { keys, values }) => {
  const field = values[At.hashAddFloat.field]!;
  const delta = values[At.hashAddFloat.delta]!;
  const value = fieldOf(keyspace, keys[0]!, field);
  if (value !== null && !(value instanceof Span)) return value;
  if ((value?.length ?? 0) > decimalBytesMax) return notAFloat;
  const sum = addDecimals(value?.latin1 ?? "0", delta.latin1);
  if (sum === undefined) return notAFloat;
  if (sum === "infinite") return { failure: "ERR increment would produce NaN or Infinity" };
  return setField(keyspace, keys[0]!, field, sum) ?? spanOf(Buffer.from(sum, "latin1"));
};

function smallIntegerOf({ bytes, from, to }: Span): number {
  return smallIntegerAt(bytes, from, to);
}

const notAFloat: Failure = { failure: "ERR hash value is not a float" };

/** Returns a failure if the field couldn't be stored. */
function setField(keyspace: Keyspace, key: Key, field: Span, value: string): Failure | undefined {
  const result = setFields(keyspace, key, [field, spanOf(Buffer.from(value, "latin1"))], {
    onlyIfNew: false,
    keepsExpiry: true,
  });
  return typeof result === "number" ? undefined : result;
}

/** Hash field expiry: setting and reading it, and changing hashes that use it. */
import { isTimed, Type } from "../../../storage/extension.ts";
import { type Key, Span } from "../../../storage/span.ts";
import { At } from "../../arguments/fields.ts";
import { flagsBytes } from "../../keyspace/entry.ts";
import { expiryAt, ttlMsAt } from "../../keyspace/expiry.ts";
import { removedMs } from "../../keyspace/field-index/field-index.ts";
import { fragmentation } from "../../keyspace/fragments.ts";
import type { Keyspace } from "../../keyspace/keyspace.ts";
import { Names } from "../../keyspace/names.ts";
import type { Operation } from "../../keyspace/operation.ts";
import { Code, operation } from "../../keyspace/operation.ts";
import { PackedCursor, storedBytesMax, storeRefusal, tooLarge } from "../../keyspace/packed.ts";
import { fieldsOf, TimedEntry, TimedHash } from "../../keyspace/timed-hash.ts";
import { type Failure, wrongType } from "../../results/result.ts";
import type { NearestTuple } from "../../results/tuples.ts";
import { nearestTuple } from "../../results/tuples.ts";
import { asTime, ExpireFlag } from "./keys.ts";
import { Large, readEach, touchedMax, wholeOf } from "./large.ts";
import type { Execute } from "./strings.ts";

/** Flag of {@link hashExpire} that removes the fields' expiry. */
export const persists = 16;
/** Flag of {@link hashExpiry} that selects {@link nearestExpiries}. */
export const nearest = 2;

/** Per-field result codes. */
const noField = -2;
const noExpiry = -1;
const refused = 0;
const done = 1;
const removed = 2;

const nothing = new Span();

/**
 * Flags: {@link ExpireFlag} or {@link persists}.
 *
 * Returns, per field, -2 if it is missing, 0 if a condition wasn't met, 1 if the expiry was set, or 2 if it
 * expired immediately. With {@link persists}: -2 if it is missing, -1 if it had no expiry, else 1.
 */
export const hashExpire: Execute<"hashExpire"> = (keyspace, operation) => {
  const { keys, values, numbers, flags } = operation;
  const value = keyspace.read(keys[0]!);
  if (value === null) return values.map(() => noField);
  if (keyspace.type !== Type.hash) return wrongType;
  // A hash with field expiry is always a single entry, so a large hash has no expiry to remove.
  if (keyspace.isLarge && flags === persists && values.length <= touchedMax) {
    return readEach(Large.of(keyspace, keys[0]!, Type.hash, value), fieldExpiries, operation);
  }
  const found = wholeOf(keyspace, keys[0]!, Type.hash, value, storedBytesMax);
  if (!(found instanceof Span)) return tooLarge;
  const fields = new ChangedFields(keyspace, keys[0]!, found, values);
  const names = new Names(values, keyspace.store.seed);
  const before = expiriesOf(fields, names);
  const after = [...before];
  const expiresAtMs = flags === persists ? 0 : expiryAt(numbers[At.hashExpire.expiry]!, keyspace.nowMs);
  const results = values.map(({ bytes, from, to }) => {
    const i = names.indexOf(bytes, from, to);
    const result = resultCodeOf(after[i], expiresAtMs, flags, keyspace.nowMs);
    if (result === done) after[i] = expiresAtMs;
    else if (result === removed) after[i] = undefined;
    return result;
  });
  if (after.every((expiry, i) => expiry === before[i])) {
    if (results.includes(done)) keyspace.signal(keys[0]!);
    return results;
  }
  const hash = fields.begin();
  fields.each((all, current) => {
    const i = names.indexOf(all.bytes, all.nameFrom, all.nameTo);
    const expiry = i < 0 ? current : after[i];
    if (expiry !== undefined) hash.keep(all, expiry);
  });
  return fields.store(hash) ?? results;
};

/** The result code for one field. `before` is its current expiry: 0 for none, undefined if the field is missing. */
function resultCodeOf(before: number | undefined, expiresAtMs: number, flags: number, nowMs: number): number {
  if (before === undefined) return noField;
  if (flags === persists) return before === 0 ? noExpiry : done;
  if ((flags & ExpireFlag.ifNone) !== 0 && before !== 0) return refused;
  if ((flags & ExpireFlag.ifAny) !== 0 && before === 0) return refused;
  if ((flags & ExpireFlag.ifLater) !== 0 && (before === 0 || expiresAtMs <= before)) return refused;
  if ((flags & ExpireFlag.ifSooner) !== 0 && before !== 0 && expiresAtMs >= before) return refused;
  return expiresAtMs <= nowMs ? removed : done;
}

/**
 * Returns, per field, -2 if it is missing, -1 if it has no expiry, else its TTL in milliseconds or, with
 * `asTime`, its expiry time.
 */
export const hashExpiry: Execute<"hashExpiry"> = (keyspace, operation) =>
  (operation.flags === nearest ? nearestExpiries : fieldExpiries)(keyspace, operation);

function fieldExpiries(keyspace: Keyspace, operation: Operation): readonly number[] | Failure {
  const { keys, values, flags } = operation;
  const found = keyspace.read(keys[0]!);
  if (found === null) return values.map(() => noField);
  if (keyspace.type !== Type.hash) return wrongType;
  if (keyspace.isLarge)
    return readEach(Large.of(keyspace, keys[0]!, Type.hash, found), fieldExpiries, operation);
  const names = new Names(values, keyspace.store.seed);
  const expiries = expiriesOf(
    new Fields(keyspace.isTimed ? new TimedEntry(keyspace, keys[0]!).with(values) : found, keyspace),
    names,
  );
  return values.map(({ bytes, from, to }) => {
    const expiresAtMs = expiries[names.indexOf(bytes, from, to)];
    if (expiresAtMs === undefined) return noField;
    if (expiresAtMs === 0) return noExpiry;
    return flags === asTime ? expiresAtMs : ttlMsAt(expiresAtMs, keyspace.nowMs);
  });
}

function nearestExpiries(keyspace: Keyspace, { keys }: Operation): NearestTuple {
  const { access } = keyspace.store;
  const ref = access.find(keyspace.hash(keys[0]!), keys[0]!, keyspace.nowMs);
  if (ref === 0 || !isTimed(access.flagsOf(ref)))
    return nearestTuple.encode({ agoMs: noExpiry, leftMs: noExpiry });
  const { expiredMs, nextMs } = new TimedEntry(keyspace, keys[0]!).index.recount(keyspace.nowMs);
  const agoMs = expiredMs === removedMs ? Number.POSITIVE_INFINITY : Math.floor(keyspace.nowMs - expiredMs);
  const leftMs = Math.ceil(nextMs - keyspace.nowMs);
  const finite = (ms: number): number => (Number.isFinite(ms) ? ms : noExpiry);
  return nearestTuple.encode({ agoMs: finite(agoMs), leftMs: finite(leftMs) });
}

export function fieldExpiriesOf(
  key: Uint8Array,
  fields: readonly Buffer[],
  flags: number,
): Operation<readonly number[] | Failure> {
  return operation(Code.hashExpiry, [key], { flags, fields }) as Operation<readonly number[] | Failure>;
}

/** Asks when the hash last lost a field through expiry, and when it next does. */
export function nearestExpiriesOf(key: Uint8Array): Operation<NearestTuple | Failure> {
  return operation(Code.hashExpiry, [key], { flags: nearest, fields: [] }) as Operation<
    NearestTuple | Failure
  >;
}

/** Each field's expiry, by name index. */
function expiriesOf(fields: Fields, names: Names): (number | undefined)[] {
  const expiries = new Array<number | undefined>(names.length).fill(undefined);
  fields.each((all, expiresAtMs) => {
    const i = names.indexOf(all.bytes, all.nameFrom, all.nameTo);
    if (i >= 0) expiries[i] = expiresAtMs;
  });
  return expiries;
}

/** The unexpired fields of the hash that was looked up last. */
class Fields {
  readonly #found: Span;
  readonly #isTimed: boolean;
  readonly #nowMs: number;

  constructor(found: Span, { isTimed, nowMs }: Keyspace) {
    this.#found = found;
    this.#isTimed = isTimed;
    this.#nowMs = nowMs;
  }

  /** `expiresAtMs`: 0 for never. */
  each(visit: (all: PackedCursor, expiresAtMs: number) => void): void {
    if (!this.#isTimed) {
      const all = new PackedCursor(Type.hash, this.#found);
      while (all.next()) visit(all, 0);
      return;
    }
    const all = fieldsOf(this.#found);
    while (all.next()) if (!all.isExpired(this.#nowMs)) visit(all, all.expiresAtMs);
  }
}

/** The fields that a write has to copy into a new hash: all of them or, if the entry can be patched, only those named. */
class ChangedFields extends Fields {
  readonly #keyspace: Keyspace;
  readonly #key: Key;
  readonly #names: readonly Span[];
  readonly #patched: TimedEntry | undefined;
  readonly #beforeBytes: number;

  /** `found` is the hash that was looked up last, unless that has field expiry. `values` are the bytes to be stored. */
  constructor(keyspace: Keyspace, key: Key, found: Span, names: readonly Span[], values?: readonly Span[]) {
    const timed = keyspace.isTimed ? new TimedEntry(keyspace, key) : undefined;
    const patched = timed?.mayPatch(names, values) ? timed : undefined;
    super(patched?.with(names) ?? timed?.whole() ?? found, keyspace);
    this.#keyspace = keyspace;
    this.#key = key;
    this.#names = names;
    this.#patched = patched;
    this.#beforeBytes = timed?.sizeBytes ?? found.length;
  }

  /** An empty hash with the key's expiry. */
  begin(): TimedHash {
    return new TimedHash(this.#keyspace.peek(this.#key)!.expiresAtMs);
  }

  /** Stores the hash in place of these fields. Returns a failure if the entry would grow too large. */
  store(hash: TimedHash): Failure | undefined {
    if (this.#patched === undefined) {
      const isTooLarge = hash.hasExpiries && hash.sizeBytes > Math.max(storedBytesMax, this.#beforeBytes);
      return isTooLarge ? tooLarge : storeHash(this.#keyspace, this.#key, hash, this.#beforeBytes);
    }
    this.#patched.patch(this.#names, hash);
    return undefined;
  }
}

/** Stores the whole hash, or deletes it if it is empty. Without field expiry it is an ordinary one, which may be large. */
export function storeHash(
  keyspace: Keyspace,
  key: Key,
  hash: TimedHash,
  beforeBytes = 0,
): Failure | undefined {
  const { value, endsAtMs } = hash.stored();
  const fields = new Span().of(value, flagsBytes);
  const refusal =
    !hash.hasExpiries && hash.sizeBytes - beforeBytes > storedBytesMax
      ? storeRefusal(Type.hash, fields)
      : undefined;
  if (refusal !== undefined) return refusal;
  if (hash.count === 0 || (endsAtMs !== 0 && endsAtMs <= keyspace.nowMs)) keyspace.delete(key);
  else if (hash.hasExpiries || fields.length <= fragmentation.packedBytesMax)
    keyspace.setFlagged(key, value, endsAtMs);
  else Large.store(keyspace, key, Type.hash, fields, endsAtMs);
  return undefined;
}

/** Removes fields from the hash that was looked up last, which must use field expiry. Returns how many were missing. */
export function removeTimed(keyspace: Keyspace, key: Key, names: Names, values: readonly Span[]): number {
  const fields = new ChangedFields(keyspace, key, nothing, values);
  const hash = fields.begin();
  let left = names.count;
  fields.each((all, expiresAtMs) => {
    if (names.indexOf(all.bytes, all.nameFrom, all.nameTo) < 0) hash.keep(all, expiresAtMs);
    else left--;
  });
  if (left < names.count) fields.store(hash);
  return left;
}

export interface SetOptions {
  readonly onlyIfNew: boolean;
  /** An existing field keeps its expiry. */
  readonly keepsExpiry: boolean;
}

/** Sets fields of a hash with field expiry. `values` holds field-value pairs. Returns the number of new fields. */
export function setTimed(
  keyspace: Keyspace,
  key: Key,
  fields: Names,
  values: readonly Span[],
  { onlyIfNew, keepsExpiry }: SetOptions,
): number | Failure {
  const names = values.filter((_, i) => i % 2 === 0);
  const changed = new ChangedFields(keyspace, key, nothing, names, values);
  const hash = changed.begin();
  const { last } = fields;
  let added = fields.count;
  changed.each((all, expiresAtMs) => {
    const i = fields.indexOf(all.bytes, all.nameFrom, all.nameTo);
    if (i < 0) {
      hash.keep(all, expiresAtMs);
      return;
    }
    if (onlyIfNew) hash.keep(all, expiresAtMs);
    else hash.add(fields.at(i), values[2 * last[i]! + 1]!, keepsExpiry ? expiresAtMs : 0);
    last[i] = -1;
    added--;
  });
  if (onlyIfNew && added === 0) return 0;
  for (let i = 0; i < fields.length; i++) {
    if (last[i]! >= 0) hash.add(fields.at(i), values[2 * last[i]! + 1]!, 0);
  }
  return changed.store(hash) ?? added;
}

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
import { PackedCursor, storedBytesMax, storeRefusal, tooLarge } from "../../keyspace/packed.ts";
import { fieldsOf, TimedEntry, TimedHash } from "../../keyspace/timed-hash.ts";
import { type Failure, wrongType } from "../../results/result.ts";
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
export const hashExpire: Execute = (space, operation) => {
  const { keys, values, numbers, flags } = operation;
  const value = space.read(keys[0]!);
  if (value === null) return values.map(() => noField);
  if (space.type !== Type.hash) return wrongType;
  // A hash with field expiry is always a single entry, so a large hash has no expiry to remove.
  if (space.isLarge && flags === persists && values.length <= touchedMax) {
    return readEach(Large.of(space, keys[0]!, Type.hash, value), hashExpiry, operation);
  }
  const found = wholeOf(space, keys[0]!, Type.hash, value, storedBytesMax);
  if (!(found instanceof Span)) return tooLarge;
  const fields = new ChangedFields(space, keys[0]!, found, values);
  const names = new Names(values, space.store.seed);
  const before = expiriesOf(fields, names);
  const after = [...before];
  const expiresAtMs = flags === persists ? 0 : expiryAt(numbers[At.hashExpire.expiry]!, space.nowMs);
  const results = values.map(({ bytes, from, to }) => {
    const i = names.indexOf(bytes, from, to);
    const result = resultCodeOf(after[i], expiresAtMs, flags, space.nowMs);
    if (result === done) after[i] = expiresAtMs;
    else if (result === removed) after[i] = undefined;
    return result;
  });
  if (after.every((expiry, i) => expiry === before[i])) {
    if (results.includes(done)) space.signal(keys[0]!);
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
export const hashExpiry: Execute = (space, operation) => {
  const { keys, values, flags } = operation;
  if (flags === nearest) return nearestExpiries(space, operation);
  const found = space.read(keys[0]!);
  if (found === null) return values.map(() => noField);
  if (space.type !== Type.hash) return wrongType;
  if (space.isLarge) return readEach(Large.of(space, keys[0]!, Type.hash, found), hashExpiry, operation);
  const names = new Names(values, space.store.seed);
  const expiries = expiriesOf(
    new Fields(space.isTimed ? new TimedEntry(space, keys[0]!).with(values) : found, space),
    names,
  );
  return values.map(({ bytes, from, to }) => {
    const expiresAtMs = expiries[names.indexOf(bytes, from, to)];
    if (expiresAtMs === undefined) return noField;
    if (expiresAtMs === 0) return noExpiry;
    return flags === asTime ? expiresAtMs : ttlMsAt(expiresAtMs, space.nowMs);
  });
};

/** Returns the milliseconds since a field last expired, and until the next one does; each is -1 if there is none. */
const nearestExpiries: Execute = (space, { keys }) => {
  const { access } = space.store;
  const ref = access.find(space.hash(keys[0]!), keys[0]!, space.nowMs);
  if (ref === 0 || !isTimed(access.flagsOf(ref))) return [noExpiry, noExpiry];
  const { expiredMs, nextMs } = new TimedEntry(space, keys[0]!).index.recount(space.nowMs);
  const agoMs = expiredMs === removedMs ? Number.POSITIVE_INFINITY : Math.floor(space.nowMs - expiredMs);
  const leftMs = Math.ceil(nextMs - space.nowMs);
  return [agoMs, leftMs].map((ms) => (Number.isFinite(ms) ? ms : noExpiry));
};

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
  readonly #space: Keyspace;
  readonly #key: Key;
  readonly #names: readonly Span[];
  readonly #patched: TimedEntry | undefined;
  readonly #beforeBytes: number;

  /** `found` is the hash that was looked up last, unless that has field expiry. `values` are the bytes to be stored. */
  constructor(space: Keyspace, key: Key, found: Span, names: readonly Span[], values?: readonly Span[]) {
    const timed = space.isTimed ? new TimedEntry(space, key) : undefined;
    const patched = timed?.mayPatch(names, values) ? timed : undefined;
    super(patched?.with(names) ?? timed?.whole() ?? found, space);
    this.#space = space;
    this.#key = key;
    this.#names = names;
    this.#patched = patched;
    this.#beforeBytes = timed?.sizeBytes ?? found.length;
  }

  /** An empty hash with the key's expiry. */
  begin(): TimedHash {
    return new TimedHash(this.#space.peek(this.#key)!.expiresAtMs);
  }

  /** Stores the hash in place of these fields. Returns a failure if the entry would grow too large. */
  store(hash: TimedHash): Failure | undefined {
    if (this.#patched === undefined) {
      const isTooLarge = hash.hasExpiries && hash.sizeBytes > Math.max(storedBytesMax, this.#beforeBytes);
      return isTooLarge ? tooLarge : storeHash(this.#space, this.#key, hash, this.#beforeBytes);
    }
    this.#patched.patch(this.#names, hash);
    return undefined;
  }
}

/** Stores the whole hash, or deletes it if it is empty. Without field expiry it is an ordinary one, which may be large. */
export function storeHash(space: Keyspace, key: Key, hash: TimedHash, beforeBytes = 0): Failure | undefined {
  const { value, endsAtMs } = hash.stored();
  const fields = new Span().of(value, flagsBytes);
  const refusal =
    !hash.hasExpiries && hash.sizeBytes - beforeBytes > storedBytesMax
      ? storeRefusal(Type.hash, fields)
      : undefined;
  if (refusal !== undefined) return refusal;
  if (hash.count === 0 || (endsAtMs !== 0 && endsAtMs <= space.nowMs)) space.delete(key);
  else if (hash.hasExpiries || fields.length <= fragmentation.packedBytesMax)
    space.setFlagged(key, value, endsAtMs);
  else Large.store(space, key, Type.hash, fields, endsAtMs);
  return undefined;
}

/** Removes fields from the hash that was looked up last, which must use field expiry. Returns how many were missing. */
export function removeTimed(space: Keyspace, key: Key, names: Names, values: readonly Span[]): number {
  const fields = new ChangedFields(space, key, nothing, values);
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
  space: Keyspace,
  key: Key,
  fields: Names,
  values: readonly Span[],
  { onlyIfNew, keepsExpiry }: SetOptions,
): number | Failure {
  const names = values.filter((_, i) => i % 2 === 0);
  const changed = new ChangedFields(space, key, nothing, names, values);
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

/** Upper bounds on the bytes that operations write and return, computed before they change anything. */

import { Flag, tagBytesMax, tagsMax } from "../../storage/extension.ts";
import type { PartitionStore } from "../../storage/partition-store.ts";
import type { Key, Span } from "../../storage/span.ts";
import { At } from "../arguments/fields.ts";
import { fragmentation, fragmentOf, fragmentsOf, headUnder, numberOf } from "../keyspace/fragments.ts";
import { nameOf } from "../keyspace/key-name.ts";
import { valueSizeBytesMax } from "../keyspace/limits.ts";
import { Code, type Operation } from "../keyspace/operation.ts";
import { answerBytesMax, answerMembersMax, storedBytesMax } from "../keyspace/packed.ts";
import { endOfWrites } from "./bitmaps/bit-fields.ts";
import { scannedBytesMax } from "./bitmaps/bit-ranges.ts";
import { denseBytes } from "./hyperloglog/format.ts";
import { isDumpOfString } from "./types/dumps.ts";
import { touchedMax } from "./types/large.ts";
import { rangeOf, SetFlag } from "./types/strings.ts";

/** Overhead of a result and an effect, apart from keys and values. It allows for an error message. */
export const headerBytes = 100;
/** The longest integer or decimal that an operation can produce. */
const numberBytesMax = 5_000;
/** Limits the keys that an operation such as a scan finds by itself; it stops early if there are more. */
const foundBytesMax = 2 * 1024 * 1024;

/**
 * Allowance for a fragment's size, or the bytes moved by a split. The real amount is far less unless members
 * are large.
 */
const splitBytes = 16 * 1_024;

/** Predicts the length of each value after the operations estimated so far. */
export class Lengths {
  readonly #store: PartitionStore;
  readonly #nowMs: number;
  #changed: Map<string, number> | undefined;
  /** Changes not yet indexed by key. Indexing is lazy, because a write-only batch never looks them up. */
  #keys: Key[] = [];
  #lengths: number[] = [];
  /** The largest member stored by the operations so far. */
  largestMemberBytes = 0;
  /** Whether all writes so far have set bits, so that lengths are exact and extensions unchanged. */
  hasOnlySetBits = true;

  constructor(store: PartitionStore, nowMs: number) {
    this.#store = store;
    this.#nowMs = nowMs;
  }

  /** The value's predicted length; 0 if the key doesn't exist. */
  of(key: Key): number {
    return this.#changedTo(key) ?? this.#store.valueLength(key.buffer, this.#nowMs);
  }

  /** Undefined if the key is unchanged. */
  #changedTo(key: Key): number | undefined {
    if (this.#keys.length > 0) {
      this.#changed ??= new Map();
      for (const [i, one] of this.#keys.entries()) this.#changed.set(nameOf(one), this.#lengths[i]!);
      this.#keys = [];
      this.#lengths = [];
    }
    return this.#changed?.get(nameOf(key));
  }

  /**
   * Like {@link of}, but 0 for an entry without flags. An entry with flags may be rewritten whole when its
   * expiry changes.
   */
  ofFlagged(key: Key): number {
    const length = this.of(key);
    const isChanged = this.#changed?.has(nameOf(key)) === true;
    const entry = isChanged ? undefined : this.#store.peek(key.buffer, Number.NEGATIVE_INFINITY);
    return isChanged || (entry?.flags ?? 0) !== 0 ? length : 0;
  }

  /**
   * The extra bytes replicated when bits up to `endBytes` change: the zero padding, or the whole entry if it
   * has an extension.
   */
  ofGrowth(key: Key, endBytes: number): number {
    const { access } = this.#store;
    const ref = access.find(this.#store.hash(key), key, this.#nowMs);
    const isPlain = this.hasOnlySetBits && (ref === 0 || access.flagsOf(ref) === 0);
    const before = this.of(key);
    if (!isPlain) return this.change(key, Math.max(before, endBytes + Math.min(before, Flag.length)));
    return this.change(key, Math.max(before, endBytes)) - before;
  }

  /** Like {@link of}, but includes all members of a large collection. */
  ofWhole(key: Key): number {
    return this.#changedTo(key) ?? headUnder(this.#store, key)?.sizeBytes ?? this.of(key);
  }

  /** The size of the part of a collection that an operation on `names` reads. */
  ofSome(key: Key, names: readonly Span[]): number {
    const changed = this.#changedTo(key);
    const stored = this.#inFragments(key, names);
    if (changed === undefined) return stored ?? this.of(key);
    return Math.min(
      changed,
      Math.max(stored ?? 0, names.length * Math.max(splitBytes, this.largestMemberBytes)),
    );
  }

  /** Undefined if the key doesn't hold a large collection. */
  #inFragments(key: Key, names: readonly Span[]): number | undefined {
    const head = headUnder(this.#store, key);
    if (head === undefined) return undefined;
    const { access } = this.#store;
    let length = 0;
    for (const { bytes, from, to } of names) {
      const fragment = fragmentOf(head, numberOf(head, access.hash(bytes, from, to) >>> 0));
      length += this.#store.valueLength(fragment.buffer, this.#nowMs);
    }
    return length;
  }

  /** The cost of replicating the removal of the collection's existing fragments. */
  ofFragments(key: Key): number {
    const head = headUnder(this.#store, key);
    return head === undefined ? 0 : headerBytes * fragmentsOf(head);
  }

  /** Records the value's new length, and returns the cost of replicating the change. */
  change(key: Key, length: number): number {
    this.#keys.push(key);
    this.#lengths.push(length);
    return key.length + length + this.ofFragments(key);
  }
}

/** An operation's cost in bytes, in addition to {@link headerBytes}. */
export type Cost = (lengths: Lengths, operation: Operation) => number;

const restoreWork = 32;

export const small: Cost = () => 0;
export const ofValue: Cost = (lengths, { keys }) => lengths.of(keys[0]!);
export const ofKeys: Cost = (lengths, { keys }) => {
  let sizeBytes = 0;
  for (const key of keys) sizeBytes += headerBytes + key.length + lengths.ofFragments(key);
  return sizeBytes;
};
/** A count writes its key at most twice, and one of the writes may set its expiry. */
export const ofCount: Cost = (lengths, operation) =>
  ofKeys(lengths, operation) + ofExpire(lengths, operation);
export const ofDescription: Cost = (_, { numbers }) =>
  tagsMax * (headerBytes + tagBytesMax) + numbers[At.describe.valueBytes]!;
export const ofGiven: Cost = (_, { values }) => values.reduce((sum, { length }) => sum + length, headerBytes);
export const ofFound: Cost = () => foundBytesMax;

export const ofExpire: Cost = (lengths, { keys }) =>
  headerBytes + keys[0]!.length + lengths.ofFlagged(keys[0]!) + lengths.ofFragments(keys[0]!);

export const ofGetExpire: Cost = (lengths, { keys }) =>
  keys[0]!.length + lengths.of(keys[0]!) + lengths.ofFlagged(keys[0]!);

export const ofGetDelete: Cost = (lengths, { keys }) => {
  const length = lengths.of(keys[0]!);
  return length + lengths.change(keys[0]!, 0);
};

export const ofSet: Cost = (lengths, { keys, values, flags }) => {
  const before = flags === 0 ? 0 : lengths.of(keys[0]!);
  const mayStay = (flags & (SetFlag.ifAbsent | SetFlag.ifPresent)) !== 0;
  const { length } = values[At.set.value]!;
  const after = mayStay ? Math.max(before, length) : length;
  return lengths.change(keys[0]!, after) + ((flags & SetFlag.get) === 0 ? 0 : before);
};

/** The existing value may stay. All members are validated, which takes far longer than copying them. */
export const ofRestore: Cost = (lengths, { keys, values }) => {
  const { length } = values[At.restore.payload]!;
  const work = isDumpOfString(values[At.restore.payload]!) ? 0 : restoreWork * length;
  return work + lengths.change(keys[0]!, Math.max(lengths.of(keys[0]!), length));
};

/** Includes the entry's metadata as well as its value and tags. */
export const ofPut: Cost = (lengths, { keys, values }) => {
  let length = headerBytes;
  for (const value of values) length += 1 + value.length;
  return lengths.change(keys[0]!, Math.max(lengths.of(keys[0]!), length));
};

/** The result includes each tag and about a dozen numbers. */
export const ofFind: Cost = (lengths, { keys }) =>
  512 + Math.max(lengths.of(keys[0]!), Math.min(lengths.ofWhole(keys[0]!), storedBytesMax));

/** The value stays if it isn't the expected one. */
export const ofCompareAndSet: Cost = (lengths, { keys, values }) =>
  lengths.change(keys[0]!, Math.max(lengths.of(keys[0]!), values[At.compareAndSet.value]!.length));

export const ofAppend: Cost = (lengths, { keys, values }) => {
  const length = lengths.of(keys[0]!) + values[At.append.value]!.length;
  return lengths.change(keys[0]!, Math.min(length, valueSizeBytesMax));
};

export const ofGetRange: Cost = (lengths, { keys, numbers }) => {
  const length = lengths.of(keys[0]!);
  const first = numbers[At.getRange.first]!;
  const last = numbers[At.getRange.last]!;
  // With a negative start and a non-negative end, a shorter value may return more bytes.
  if (first < 0 && last >= 0) return Math.min(length, -first, last + 1);
  const { from, to } = rangeOf(length, first, last);
  return to - from;
};

export const ofSetRange: Cost = (lengths, { keys, values, numbers }) => {
  const { length } = values[At.setRange.value]!;
  const end = numbers[At.setRange.offset]! + length;
  const isRefused = length === 0 || end > valueSizeBytesMax;
  // An entry's extension stays in front of the value and adds to its length.
  return isRefused
    ? 0
    : lengths.change(keys[0]!, Math.max(lengths.of(keys[0]!), end + lengths.ofFlagged(keys[0]!)));
};

export const ofAddFloat: Cost = (lengths, { keys }) =>
  numberBytesMax + lengths.change(keys[0]!, Math.max(lengths.of(keys[0]!), numberBytesMax));

/** The fragments of a large collection stay where they are. */
export const ofRename: Cost = (lengths, { keys }) => {
  const length = Math.max(lengths.of(keys[0]!), lengths.of(keys[1]!));
  const whole = Math.max(lengths.ofWhole(keys[0]!), lengths.ofWhole(keys[1]!));
  return keys[0]!.length + length + lengths.change(keys[1]!, whole) - whole;
};

export const ofCopy: Cost = (lengths, { keys }) => {
  const whole = Math.min(lengths.ofWhole(keys[0]!), valueSizeBytesMax);
  return (
    keys[0]!.length + fragmented(whole) + lengths.change(keys[1]!, Math.max(whole, lengths.ofWhole(keys[1]!)))
  );
};

/** The overhead of splitting `sizeBytes` of members into fragments, and possibly removing those again. */
function fragmented(sizeBytes: number): number {
  const { fragmentBytes, packedBytesMax } = fragmentation;
  return sizeBytes <= packedBytesMax ? 0 : 2 * headerBytes * Math.ceil(sizeBytes / fragmentBytes);
}

export const ofSetEach: Cost = (lengths, { keys, values }) => {
  let sizeBytes = 0;
  for (let i = 0; i < keys.length; i++) {
    sizeBytes += headerBytes + lengths.change(keys[i]!, values[i]!.length);
  }
  return sizeBytes;
};

export const ofSetAll: Cost = (lengths, { keys, values }) => {
  let sizeBytes = 0;
  for (const [i, key] of keys.entries()) {
    // Nothing is set if any of the keys exists.
    sizeBytes += headerBytes + lengths.change(key, Math.max(lengths.of(key), values[i]!.length));
  }
  return sizeBytes;
};

/** A read of a collection returns at most the bytes that it inspects, once for each name. */
export const ofMembers: Cost = (lengths, { keys, values }) => {
  let sizeBytes = 0;
  for (const key of keys)
    sizeBytes += values.length === 0 ? lengths.ofWhole(key) : lengths.ofSome(key, values);
  return repeated(sizeBytes, values.length);
};

/** One page of a member scan. */
export const ofMemberPage: Cost = (lengths, { keys }) =>
  Math.min(lengths.ofWhole(keys[0]!), storedBytesMax + valueSizeBytesMax);

export const ofRandomMembers: Cost = (lengths, { keys, numbers }) =>
  repeated(lengths.ofWhole(keys[0]!), -numbers[At.randomMembers.count]!);

function repeated(sizeBytes: number, times: number): number {
  const repeatedBytes = times <= 1 ? 0 : times * (sizeBytes + 16);
  return sizeBytes + Math.min(repeatedBytes, answerBytesMax);
}

/** A change to a collection may copy the bytes that it inspects, and return the members that it removes. */
export const ofMemberChange: Cost = (lengths, { keys, values }) => {
  let [sizeBytes, wholeBytes] = [0, 0];
  // 16 bytes allow for length prefixes and a score, or for a number that the operation produces.
  for (const { length } of values) {
    sizeBytes += 16 + length;
    lengths.largestMemberBytes = Math.max(lengths.largestMemberBytes, length);
  }
  for (const key of keys) {
    wholeBytes += lengths.ofWhole(key);
    sizeBytes += values.length === 0 ? lengths.ofWhole(key) : lengths.ofSome(key, values);
  }
  wholeBytes = Math.max(wholeBytes, sizeBytes);
  let changedBytes = sizeBytes;
  for (const key of keys) {
    lengths.change(key, wholeBytes);
    changedBytes += 2 * headerBytes + key.length + sizeBytes + lengths.ofFragments(key);
  }
  return changedBytes + fragmented(sizeBytes) + Math.min(wholeBytes, splitBytes);
};

/** Only the first existing sorted set is changed, so the cost is the maximum over the keys. */
export const ofSortedPop: Cost = (lengths, operation) => {
  const costs = operation.keys.map((key) => ofMemberChange(lengths, { ...operation, keys: [key] }));
  return costs.reduce((most, cost) => Math.max(most, cost), 0);
};

/** The elements added to a list, plus the fragments rewritten to hold them. */
export const ofListChange: Cost = (lengths, { keys, values }) => {
  const addedBytes = values.reduce((sum, { length }) => sum + 16 + length, 0);
  const wholeBytes = lengths.ofWhole(keys[0]!) + addedBytes;
  const changedBytes = addedBytes + Math.min(wholeBytes, splitBytes);
  lengths.change(keys[0]!, wholeBytes);
  return 8 * headerBytes + 2 * changedBytes + fragmented(changedBytes);
};

/** The removal may affect scattered elements or many whole fragments. */
export const ofListCut: Cost = (lengths, operation) => {
  const { code, keys, numbers } = operation;
  const removedMax = code === Code.listRemove ? Math.abs(numbers[At.listRemove.count]!) || touchedMax : 0;
  const changes = Math.min(lengths.ofWhole(keys[0]!), removedMax, touchedMax);
  // The patch of a leaf includes the elements between those removed.
  const keptBytes = removedMax > 2 ? lengths.ofWhole(keys[0]!) : 0;
  const headersBytes = 2 * (headerBytes * changes + lengths.ofFragments(keys[0]!));
  return ofListChange(lengths, operation) + keptBytes + headersBytes;
};

/** Elements are taken from the first existing list. A move takes one element. */
export const ofListTake: Cost = (lengths, operation) => {
  const count = operation.code === Code.listMove ? 1 : operation.numbers[At.listTake.count]!;
  let takenBytes = 0;
  let sizeBytes = 0;
  for (const key of operation.keys) {
    takenBytes = Math.max(takenBytes, Math.min(lengths.ofWhole(key), count * valueSizeBytesMax));
    sizeBytes +=
      key.length + 2 * lengths.ofFragments(key) + ofListChange(lengths, { ...operation, keys: [key] });
  }
  return sizeBytes + 3 * takenBytes;
};

/** A number for each member that is found. */
export const ofListFind: Cost = (lengths, { keys }) =>
  9 * Math.min(lengths.ofWhole(keys[0]!), answerMembersMax);

/** Each field is at least two bytes long and gains a six-byte expiry. */
export const ofFieldExpiry: Cost = (lengths, { keys, values }) => {
  const sizeBytes =
    headerBytes + 4 * Math.max(lengths.of(keys[0]!), Math.min(lengths.ofWhole(keys[0]!), storedBytesMax));
  return headerBytes * values.length + lengths.change(keys[0]!, sizeBytes);
};

export const ofFieldsTaken: Cost = (lengths, operation) =>
  ofMembers(lengths, operation) + ofMemberChange(lengths, operation);

export const ofFieldsRetimed: Cost = (lengths, operation) =>
  ofFieldsTaken(lengths, operation) + ofFieldExpiry(lengths, operation);

export const ofFieldsSet: Cost = (lengths, operation) =>
  ofMemberChange(lengths, operation) + ofFieldsRetimed(lengths, operation);

export const ofBitFieldsRead: Cost = (_, { values }) => headerBytes * values.length;

export const ofBitFieldsWritten: Cost = (lengths, { keys, values }) =>
  values.length * (headerBytes + keys[0]!.length) +
  lengths.ofGrowth(keys[0]!, Math.min(endOfWrites(values), valueSizeBytesMax));

/** Scanned bytes count as work. */
export const ofBitScan: Cost = (lengths, { keys }) => Math.min(lengths.of(keys[0]!), scannedBytesMax);

export const ofBitLogic: Cost = (lengths, { keys: [to, ...sources] }) => {
  const sizeBytes = Math.min(
    sources.reduce((sum, key) => sum + lengths.of(key), 0),
    scannedBytesMax,
  );
  return sizeBytes + lengths.change(to!, Math.max(lengths.of(to!), sizeBytes));
};

/** Visiting all registers takes about as long as copying this much. */
const sketchWorkBytes = 4 * denseBytes;

export const ofSketchChange: Cost = (lengths, { keys }) =>
  sketchWorkBytes +
  keys[0]!.length +
  lengths.change(
    keys[0]!,
    Math.max(lengths.of(keys[0]!), denseBytes + Math.min(lengths.of(keys[0]!), Flag.length)),
  );

export const ofSketchCount: Cost = (lengths, { keys }) =>
  sketchWorkBytes + keys[0]!.length + lengths.of(keys[0]!);

export const ofSketchUnion: Cost = (_, { keys }) => sketchWorkBytes * keys.length;

export const ofSketchMerge: Cost = (lengths, operation) =>
  ofSketchUnion(lengths, operation) + ofSketchChange(lengths, operation);

/**
 * Assumes that a script returns at most its keys' values, and overwrites them a few times with numbers or its
 * arguments.
 */
export const ofScript: Cost = (lengths, { keys, values }) => {
  const given = values.reduce((sum, { length }) => sum + headerBytes + length, numberBytesMax);
  let sizeBytes = 0;
  for (const key of keys) sizeBytes += 4 * (key.length + given) + 2 * lengths.of(key);
  return sizeBytes;
};

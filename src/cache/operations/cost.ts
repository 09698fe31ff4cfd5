/** What operations write and answer at most, in bytes, worked out before they change anything. */

import { Flag, tagBytesMax, tagsMax } from "../../storage/extension.ts";
import type { PartitionStore } from "../../storage/partition-store.ts";
import type { Key, Span } from "../../storage/span.ts";
import { fragmentation, fragmentOf, fragmentsOf, headUnder, numberOf } from "../keyspace/fragments.ts";
import { nameOf } from "../keyspace/key-name.ts";
import { valueSizeBytesMax } from "../keyspace/limits.ts";
import type { Operation } from "../keyspace/operation.ts";
import { answerBytesMax, answerMembersMax, storedBytesMax } from "../keyspace/packed.ts";
import { endOfWrites } from "./bitmaps/bit-fields.ts";
import { scannedBytesMax } from "./bitmaps/bit-ranges.ts";
import { denseBytes } from "./hyperloglog/format.ts";
import { isDumpOfString } from "./types/dumps.ts";
import { touchedMax } from "./types/large.ts";
import { rangeOf, SetFlag } from "./types/strings.ts";

/** Of a result and a change, beside keys and values; an operation that fails says why. */
export const headerBytes = 100;
/** Of a number, whole or with a fraction, that an operation makes. */
const numberBytesMax = 5_000;
/** Of the keys that an operation finds by itself: it ends early where there are more. */
const foundBytesMax = 2 * 1024 * 1024;

/** What lies in a fragment, or is moved when one is split: far less, unless members are large. */
const splitBytes = 16 * 1_024;

/** How long the values will be that the operations so far have left behind. */
export class Lengths {
  readonly #store: PartitionStore;
  readonly #nowMs: number;
  #changed: Map<string, number> | undefined;
  /** Changes that nobody has asked for: a run that only writes needs none of them by key. */
  #keys: Key[] = [];
  #lengths: number[] = [];
  /** Of the members that the operations so far have stored. */
  largestMemberBytes = 0;
  /** Whether all writes so far have set bits, so that lengths are exact and extensions unchanged. */
  hasOnlySetBits = true;

  constructor(store: PartitionStore, nowMs: number) {
    this.#store = store;
    this.#nowMs = nowMs;
  }

  /** 0 if there is none. */
  of(key: Key): number {
    return this.#changedTo(key) ?? this.#store.valueLength(key.buffer, this.#nowMs);
  }

  /** Undefined: it is as it was. */
  #changedTo(key: Key): number | undefined {
    if (this.#keys.length > 0) {
      this.#changed ??= new Map();
      for (const [i, one] of this.#keys.entries()) this.#changed.set(nameOf(one), this.#lengths[i]!);
      this.#keys = [];
      this.#lengths = [];
    }
    return this.#changed?.get(nameOf(key));
  }

  /** The same; 0 if the entry has nothing beyond its value. One with more may be written anew when it is given another expiry. */
  ofFlagged(key: Key): number {
    const length = this.of(key);
    const isChanged = this.#changed?.has(nameOf(key)) === true;
    const entry = isChanged ? undefined : this.#store.peek(key.buffer, Number.NEGATIVE_INFINITY);
    return isChanged || (entry?.flags ?? 0) !== 0 ? length : 0;
  }

  /** What a change of bits up to `endBytes` replicates besides them: new zeros, or the whole of an entry with an extension. */
  ofGrowth(key: Key, endBytes: number): number {
    const { access } = this.#store;
    const ref = access.find(this.#store.hash(key), key, this.#nowMs);
    const isPlain = this.hasOnlySetBits && (ref === 0 || access.flagsOf(ref) === 0);
    const before = this.of(key);
    if (!isPlain) return this.change(key, Math.max(before, endBytes + Math.min(before, Flag.length)));
    return this.change(key, Math.max(before, endBytes)) - before;
  }

  /** The same; of a large collection all its members. */
  ofWhole(key: Key): number {
    return this.#changedTo(key) ?? headUnder(this.#store, key)?.sizeBytes ?? this.of(key);
  }

  /** Of a collection those members that an operation on these looks at. */
  ofSome(key: Key, names: readonly Span[]): number {
    const changed = this.#changedTo(key);
    const stored = this.#inFragments(key, names);
    if (changed === undefined) return stored ?? this.of(key);
    return Math.min(
      changed,
      Math.max(stored ?? 0, names.length * Math.max(splitBytes, this.largestMemberBytes)),
    );
  }

  /** Undefined: it is not a large collection. */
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

  /** What it takes to tell that the fragments are no more that a collection has had before. */
  ofFragments(key: Key): number {
    const head = headUnder(this.#store, key);
    return head === undefined ? 0 : headerBytes * fragmentsOf(head);
  }

  /** The value becomes so long; returns what the change takes on its way to the backups. */
  change(key: Key, length: number): number {
    this.#keys.push(key);
    this.#lengths.push(length);
    return key.length + length + this.ofFragments(key);
  }
}

/** Beside {@link headerBytes}. */
export type Cost = (lengths: Lengths, operation: Operation) => number;

const restoreWork = 32;

export const small: Cost = () => 0;
export const ofValue: Cost = (lengths, { keys }) => lengths.of(keys[0]!);
export const ofKeys: Cost = (lengths, { keys }) => {
  let sizeBytes = 0;
  for (const key of keys) sizeBytes += headerBytes + key.length + lengths.ofFragments(key);
  return sizeBytes;
};
export const ofDescription: Cost = (_, { numbers }) => tagsMax * (headerBytes + tagBytesMax) + numbers[0]!;
export const ofGiven: Cost = (_, { values }) => headerBytes + values[0]!.length;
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
  const after = mayStay ? Math.max(before, values[0]!.length) : values[0]!.length;
  return lengths.change(keys[0]!, after) + ((flags & SetFlag.get) === 0 ? 0 : before);
};

/** What is there may stay. All members are looked at, which takes far longer than to copy them. */
export const ofRestore: Cost = (lengths, { keys, values }) => {
  const { length } = values[0]!;
  const work = isDumpOfString(values[0]!) ? 0 : restoreWork * length;
  return work + lengths.change(keys[0]!, Math.max(lengths.of(keys[0]!), length));
};

/** With what an entry has beside value and tags. */
export const ofPut: Cost = (lengths, { keys, values }) => {
  let length = headerBytes;
  for (const value of values) length += 1 + value.length;
  return lengths.change(keys[0]!, Math.max(lengths.of(keys[0]!), length));
};

/** An answer names each tag, and a dozen numbers. */
export const ofFind: Cost = (lengths, { keys }) =>
  512 + Math.max(lengths.of(keys[0]!), Math.min(lengths.ofWhole(keys[0]!), storedBytesMax));

/** The value stays if it isn't the expected one. */
export const ofCompareAndSet: Cost = (lengths, { keys, values }) =>
  lengths.change(keys[0]!, Math.max(lengths.of(keys[0]!), values[0]!.length));

export const ofAppend: Cost = (lengths, { keys, values }) => {
  const length = lengths.of(keys[0]!) + values[0]!.length;
  return lengths.change(keys[0]!, Math.min(length, valueSizeBytesMax));
};

export const ofGetRange: Cost = (lengths, { keys, numbers }) => {
  const length = lengths.of(keys[0]!);
  const [first, last] = [numbers[0]!, numbers[1]!];
  // From its end to a place counted from its beginning, a shorter value may have more.
  if (first < 0 && last >= 0) return Math.min(length, -first, last + 1);
  const { from, to } = rangeOf(length, numbers);
  return to - from;
};

export const ofSetRange: Cost = (lengths, { keys, values, numbers }) => {
  const end = numbers[0]! + values[0]!.length;
  const isRefused = values[0]!.length === 0 || end > valueSizeBytesMax;
  // Of an entry with an extension, that stays in front.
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

/** What it takes beside so many bytes of members to lay them out in fragments, and perhaps to remove those again. */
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
    // Nothing is set if one of them is there.
    sizeBytes += headerBytes + lengths.change(key, Math.max(lengths.of(key), values[i]!.length));
  }
  return sizeBytes;
};

/** What reads collections answers with what it looks at, and for each name with some of that at most. */
export const ofMembers: Cost = (lengths, { keys, values }) => {
  let sizeBytes = 0;
  for (const key of keys)
    sizeBytes += values.length === 0 ? lengths.ofWhole(key) : lengths.ofSome(key, values);
  return repeated(sizeBytes, values.length);
};

/** A page of them. */
export const ofMemberPage: Cost = (lengths, { keys }) =>
  Math.min(lengths.ofWhole(keys[0]!), storedBytesMax + valueSizeBytesMax);

export const ofRandomMembers: Cost = (lengths, { keys, numbers }) =>
  repeated(lengths.ofWhole(keys[0]!), -numbers[0]!);

function repeated(sizeBytes: number, times: number): number {
  const repeatedBytes = times <= 1 ? 0 : times * (sizeBytes + 16);
  return sizeBytes + Math.min(repeatedBytes, answerBytesMax);
}

/** What changes collections may copy what it looks at, and answer with what it has taken out. */
export const ofMemberChange: Cost = (lengths, { keys, values }) => {
  let [sizeBytes, wholeBytes] = [0, 0];
  // With lengths and a score, or a number that the operation makes.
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

/** Of the first of several sorted sets that is there. */
export const ofSortedPop: Cost = (lengths, operation) => {
  const costs = operation.keys.map((key) => ofMemberChange(lengths, { ...operation, keys: [key] }));
  return costs.reduce((most, cost) => Math.max(most, cost), 0);
};

/** What comes into a list, and what is laid out anew for it. */
export const ofListChange: Cost = (lengths, { keys, values }) => {
  const addedBytes = values.reduce((sum, { length }) => sum + 16 + length, 0);
  const wholeBytes = lengths.ofWhole(keys[0]!) + addedBytes;
  const changedBytes = addedBytes + Math.min(wholeBytes, splitBytes);
  lengths.change(keys[0]!, wholeBytes);
  return 8 * headerBytes + 2 * changedBytes + fragmented(changedBytes);
};

/** What goes may be a member here and there, or many fragments. */
export const ofListCut: Cost = (lengths, operation) => {
  const { keys, values, numbers } = operation;
  const removedMax = Math.min(Math.abs(numbers[0]!) || touchedMax, touchedMax);
  const changes = values.length === 0 ? 0 : Math.min(lengths.ofWhole(keys[0]!), removedMax);
  return ofListChange(lengths, operation) + 2 * (headerBytes * changes + lengths.ofFragments(keys[0]!));
};

/** Of the first of several lists that is there; what is moved is one member. */
export const ofListTake: Cost = (lengths, operation) => {
  const [count = 1] = operation.numbers;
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

/** Each field, of two bytes at least, gets six more. */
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

/** What is scanned counts as work. */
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

/** It answers with the values at most, and changes them to numbers and arguments, a few times. */
export const ofScript: Cost = (lengths, { keys, values }) => {
  const given = values.reduce((sum, { length }) => sum + headerBytes + length, numberBytesMax);
  let sizeBytes = 0;
  for (const key of keys) sizeBytes += 4 * (key.length + given) + 2 * lengths.of(key);
  return sizeBytes;
};

/**
 * An *image* carries entries from one store to another. It holds records in segment format, in index order,
 * so the receiver can adopt it as a segment.
 */
import type { StoredEntry } from "./access.ts";
import type { Entries } from "./entries.ts";
import { decodeExtension, Flag, isCounter, isLoadedAt } from "./extension.ts";
import { cursorEnd, type KeyIndex } from "./key-index.ts";
import { blockBytes } from "./memory.ts";
import {
  expiresAtMsAt,
  flagsAt,
  headerBytesOf,
  keyLengthAt,
  Mark,
  marksOf,
  ownSegmentAt,
  ownSegmentsAt,
  recordBytesAt,
  recordBytesOf,
  valueLengthAt,
  versionAt,
  writeHeader,
} from "./record.ts";
import { type LogQueue, Queue, type Segments } from "./segments.ts";
import { Span } from "./span.ts";

/** Entries read from the index per call. */
const entriesAtOnce = 64;
/** An image smaller than this share of a block is applied record by record instead of being adopted. */
const filledShareMin = 0.75;

/** See `PartitionStore.image`. */
export function imageOf(
  { index, segments }: Entries,
  cursor: number,
  sizeBytes: number,
  space: (sizeBytes: number) => Buffer,
): { image: Buffer; next: number } {
  const { refs, total, next } = chosen(index, segments, cursor, sizeBytes);
  const image = space(total);
  let at = 0;
  for (const ref of refs) at = copyRecord(segments, ref, image, at);
  return { image, next };
}

/**
 * Selects the records, starting at the cursor, for an image of that size. This is separate from copying them,
 * so that the CPU can overlap their cache misses.
 */
function chosen(
  index: KeyIndex,
  segments: Segments,
  cursor: number,
  sizeBytes: number,
): { refs: number[]; total: number; next: number } {
  const refs: number[] = [];
  let total = 0;
  for (let from = cursor; from < cursorEnd;) {
    const found = { hash: [] as number[], ref: [] as number[] };
    const next = index.range(from, entriesAtOnce, found);
    for (let i = 0; i < found.ref.length; i++) {
      const recordBytes = imageBytesAt(segments.bytesOf(found.ref[i]!), segments.placeOf(found.ref[i]!));
      // Entries with the same hash stay together, because a cursor can't point between them.
      const isFirstOfHash = i === 0 || found.hash[i] !== found.hash[i - 1];
      if (total > 0 && total + recordBytes > sizeBytes && isFirstOfHash)
        return { refs, total, next: found.hash[i]! };
      refs.push(found.ref[i]!);
      total += recordBytes;
    }
    from = next;
  }
  return { refs, total, next: cursorEnd };
}

/** The record's size in an image. */
function imageBytesAt(bytes: Buffer, at: number): number {
  return recordBytesOf(bytes[at]! & ~Mark.own, keyLengthAt(bytes, at), valueLengthAt(bytes, at));
}

/** Copies the record to the image, inlining a large entry's key and value. Returns the end offset. */
function copyRecord(segments: Segments, ref: number, image: Buffer, to: number): number {
  const bytes = segments.bytesOf(ref);
  const at = segments.placeOf(ref);
  const end = to + imageBytesAt(bytes, at);
  const marks = bytes[at]!;
  if ((marks & Mark.own) === 0) {
    image.set(bytes.subarray(at, at + end - to), to);
    return end;
  }
  const headerBytes = headerBytesOf(marks);
  image.set(bytes.subarray(at, at + headerBytes), to);
  image[to] = marks & ~Mark.own;
  let contentTo = to + headerBytes;
  const count = ownSegmentsAt(bytes, at);
  for (let i = 0; i < count; i++) {
    const own = segments.at(ownSegmentAt(bytes, at, i))!;
    image.set(own.bytes.subarray(0, own.usedBytes), contentTo);
    contentTo += own.usedBytes;
  }
  image.fill(0, contentTo, end);
  return end;
}

/** An image of these entries. */
export function imageWith(entries: readonly (StoredEntry & { readonly key: Buffer })[]): Buffer {
  const records = entries.map(({ key, value, expiresAtMs, version, flags }) => {
    const marks = marksOf(key.length, value.length, expiresAtMs, flags);
    const record = Buffer.alloc(recordBytesOf(marks, key.length, value.length));
    writeHeader(record, 0, marks, key.length, value.length, version, expiresAtMs, flags);
    const headerBytes = headerBytesOf(marks);
    record.set(key, headerBytes);
    record.set(value, headerBytes + key.length);
    return record;
  });
  return Buffer.concat(records);
}

/**
 * Calls `visit` with every entry of an image; keys and values are views. Throws a RangeError, before any
 * call, unless all records are complete and live.
 */
export function readImage(image: Buffer, visit: SetRecord): void {
  check(noSegments, image);
  visitRecords(image, visit);
}

/** A placeholder, because an image that is only read needn't fit in a segment. */
const noSegments = { sizeBytesMax: 0, isLarge: () => true };

type SetRecord = (key: Buffer, value: Buffer, expiresAtMs: number, version: number, flags: number) => void;

/** See `PartitionStore.apply`. `set` stores one entry. */
export function applyImage(entries: Entries, image: Buffer, set: SetRecord): void {
  const isWhole = check(entries.segments, image);
  const queue = isWhole ? commonQueueOf(entries, image) : undefined;
  if (queue === undefined) visitRecords(image, set);
  else adopt(entries, image, queue);
}

/** The main queue that suits all records. Counters, exempt entries and their fragments belong in none. */
function commonQueueOf({ exemptions }: Entries, image: Buffer): LogQueue | undefined {
  const key = new Span();
  let common: LogQueue | undefined;
  for (let at = 0; at < image.length; at += recordBytesAt(image, at)) {
    const flags = flagsAt(image, at);
    if (isCounter(flags)) return undefined;
    if (exemptions.keys !== undefined && (flags & Flag.fragment) !== 0) return undefined;
    const from = at + headerBytesOf(image[at]!);
    if (exemptions.covers(key.of(image, from, from + keyLengthAt(image, at)), flags)) return undefined;
    const queue = isLoadedAt(image, key.to, flags) ? Queue.loadedMain : Queue.main;
    common ??= queue;
    if (queue !== common) return undefined;
  }
  return common;
}

function visitRecords(image: Buffer, visit: SetRecord): void {
  for (let at = 0; at < image.length; at += recordBytesAt(image, at)) {
    const keyFrom = at + headerBytesOf(image[at]!);
    const valueFrom = keyFrom + keyLengthAt(image, at);
    const key = image.subarray(keyFrom, valueFrom);
    const value = image.subarray(valueFrom, valueFrom + valueLengthAt(image, at));
    visit(key, value, expiresAtMsAt(image, at), versionAt(image, at), flagsAt(image, at));
  }
}

/**
 * Returns whether the image can be adopted as a segment. Throws a RangeError unless all records are complete
 * and live.
 */
function check(segments: Pick<Segments, "sizeBytesMax" | "isLarge">, image: Buffer): boolean {
  const block = blockBytes.find((one) => one >= image.length) ?? Number.POSITIVE_INFINITY;
  let isWhole = block <= segments.sizeBytesMax && image.length >= block * filledShareMin;
  for (let at = 0; at < image.length;) {
    const marks = image[at]!;
    const isKnown = (marks & (Mark.dead | Mark.own)) === 0;
    const contentFrom = at + headerBytesOf(marks);
    if (!isKnown || contentFrom > image.length) throw new RangeError("invalid record in an image");
    if (((marks & Mark.padded) !== 0) !== ((flagsAt(image, at) & Flag.fragment) !== 0)) {
      throw new RangeError("invalid fragment in an image");
    }
    if ((marks & Mark.expires) !== 0 && expiresAtMsAt(image, at) === 0) {
      throw new RangeError("invalid expiry time in an image");
    }
    const contentBytes = keyLengthAt(image, at) + valueLengthAt(image, at);
    // Check this first, because the record's size is computed in 32 bits and could overflow.
    if (contentBytes > image.length - contentFrom) throw new RangeError("truncated record in an image");
    if ((marks & Mark.flags) !== 0) checkExtension(image, at);
    isWhole &&= !segments.isLarge(contentBytes);
    at += recordBytesAt(image, at);
    if (at > image.length) throw new RangeError("truncated record in an image");
  }
  return isWhole;
}

/** Throws a RangeError if the extension is truncated or longer than the value. */
function checkExtension(image: Buffer, at: number): void {
  const length = flagsAt(image, at) & Flag.length;
  if (length > valueLengthAt(image, at)) throw new RangeError("truncated entry extension");
  const from = at + headerBytesOf(image[at]!) + keyLengthAt(image, at);
  decodeExtension(image.subarray(from, from + length));
}

function adopt(entries: Entries, image: Buffer, queue: LogQueue): void {
  const { segments } = entries;
  const segment = segments.adopt(queue, image);
  for (let at = 0; at < image.length; at += recordBytesAt(image, at)) {
    const expiresAtMs = expiresAtMsAt(image, at);
    if (expiresAtMs !== 0) segments.due(segment, expiresAtMs);
    entries.adopt(segments.refAt(segment.number, at));
  }
}

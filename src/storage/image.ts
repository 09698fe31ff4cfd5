/**
 * An *image* carries entries from one store to another, in a replica sync, a checkpoint or a backup. It is a sequence
 * of records in segment format (`record.ts`), without a header. Unlike a segment, it has no dead records, and a large
 * entry's key and value are inline.
 *
 * An image comes from a peer or a disk, so the receiver validates all of it before it stores anything. It then takes
 * one of two ways:
 *
 * - *Adoption* copies the image into one new segment, and only indexes the records. The image must nearly fill a block,
 *   have no large entry, and have only records that belong in the same eviction queue.
 * - Any other image is stored record by record, as ordinary writes are.
 */
import { invariant } from "../base/invariant.ts";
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
  allocate: (sizeBytes: number) => Buffer,
): { image: Buffer; next: number } {
  const { refs, imageBytes, next } = selectRecords(index, segments, cursor, sizeBytes);
  const image = allocate(imageBytes);
  let at = 0;
  for (const ref of refs) at = copyRecord(segments, ref, image, at);
  invariant(at === image.length, "an image's records don't fill its buffer");
  return { image, next };
}

/**
 * Selects records in index order from the cursor on, until the next one would exceed `sizeBytes`. Selecting is separate
 * from copying, so that the CPU can overlap the records' cache misses.
 */
function selectRecords(
  index: KeyIndex,
  segments: Segments,
  cursor: number,
  sizeBytes: number,
): { refs: number[]; imageBytes: number; next: number } {
  const refs: number[] = [];
  let imageBytes = 0;
  for (let from = cursor; from < cursorEnd;) {
    const found = { hash: [] as number[], ref: [] as number[] };
    const next = index.range(from, entriesAtOnce, found);
    for (let i = 0; i < found.ref.length; i++) {
      const recordBytes = imageBytesAt(segments.bytesOf(found.ref[i]!), segments.placeOf(found.ref[i]!));
      // Entries with the same hash stay together, because a cursor can't point between them.
      const isFirstOfHash = i === 0 || found.hash[i] !== found.hash[i - 1];
      if (imageBytes > 0 && imageBytes + recordBytes > sizeBytes && isFirstOfHash)
        return { refs, imageBytes, next: found.hash[i]! };
      refs.push(found.ref[i]!);
      imageBytes += recordBytes;
    }
    from = next;
  }
  return { refs, imageBytes, next: cursorEnd };
}

/** The record's size in an image, where even a large entry is inline. */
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
  const contentBytes = keyLengthAt(bytes, at) + valueLengthAt(bytes, at);
  invariant(contentTo === to + headerBytes + contentBytes, "a large entry's segments don't match its length");
  // The buffer may be uninitialized, and its padding must not leak this process's memory.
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
  validate(image);
  visitRecords(image, visit);
}

type SetRecord = (key: Buffer, value: Buffer, expiresAtMs: number, version: number, flags: number) => void;

/** See `PartitionStore.apply`. `set` stores one entry. */
export function applyImage(entries: Entries, image: Buffer, set: SetRecord): void {
  const contentBytesMax = validate(image);
  const queue = fitsSegment(entries.segments, image, contentBytesMax)
    ? commonQueueOf(entries, image)
    : undefined;
  if (queue === undefined) visitRecords(image, set);
  else adopt(entries, image, queue);
}

/**
 * Whether the image nearly fills a block that this store may use as a segment, and none of its entries needs segments
 * of its own.
 */
function fitsSegment(segments: Segments, image: Buffer, contentBytesMax: number): boolean {
  const block = blockBytes.find((one) => one >= image.length) ?? Number.POSITIVE_INFINITY;
  return (
    block <= segments.sizeBytesMax &&
    image.length >= block * filledShareMin &&
    !segments.isLarge(contentBytesMax)
  );
}

/**
 * The main queue in which all records belong, or undefined. Counters, exempt entries and their fragments belong in no
 * main queue.
 */
function commonQueueOf({ exemptions }: Entries, image: Buffer): LogQueue | undefined {
  const key = new Span();
  let common: LogQueue | undefined;
  for (let at = 0; at < image.length; at += recordBytesAt(image, at)) {
    const flags = flagsAt(image, at);
    if (isCounter(flags)) return undefined;
    // A fragment's key doesn't show whether its entry matches an exempt pattern.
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
 * Throws a RangeError unless all records are complete and live. Returns the size of the largest entry's key and value.
 */
function validate(image: Buffer): number {
  let contentBytesMax = 0;
  for (let at = 0; at < image.length;) {
    const marks = image[at]!;
    const isLiveAndInline = (marks & (Mark.dead | Mark.own)) === 0;
    const contentFrom = at + headerBytesOf(marks);
    if (!isLiveAndInline || contentFrom > image.length) throw new RangeError("invalid record in an image");
    if (((marks & Mark.padded) !== 0) !== ((flagsAt(image, at) & Flag.fragment) !== 0)) {
      throw new RangeError("invalid fragment in an image");
    }
    if ((marks & Mark.expires) !== 0 && expiresAtMsAt(image, at) === 0) {
      throw new RangeError("invalid expiry time in an image");
    }
    const contentBytes = keyLengthAt(image, at) + valueLengthAt(image, at);
    // Check the length before `recordBytesAt`, because the record's size is computed in 32 bits and could overflow.
    if (contentBytes > image.length - contentFrom) throw new RangeError("truncated record in an image");
    if ((marks & Mark.flags) !== 0) checkExtension(image, at);
    contentBytesMax = Math.max(contentBytesMax, contentBytes);
    at += recordBytesAt(image, at);
    if (at > image.length) throw new RangeError("truncated record in an image");
  }
  return contentBytesMax;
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

/**
 * Log-structured storage for a store's records (Segcache: Yang, Yue and Vinayak, NSDI'21). Append-only
 * segments form the two age-ordered queues of S3-FIFO (Yang et al., SOSP'23), plus separate queues for
 * records that the evictor skips. A replaced, deleted or moved record is marked dead in place, and a fully
 * dead segment is freed immediately.
 */
import { transitBuffer } from "../base/transit-buffer.ts";
import { blockBytes, blockBytesMax, blockObjectBytes, type StoreMemory } from "./memory.ts";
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
  writeHeader,
  writeOwnSegments,
} from "./record.ts";
import { copyBytes, equalBytes, Span, spanOf } from "./span.ts";

/**
 * The queue that a segment belongs to. Loaded values have a small and a main queue of their own. `kept` holds fragments and pinned entries, `exempt` those of
 * `exemptions.ts`, and `counters` those with `Flag.counter`. An `own` segment holds part of one large entry,
 * whose record refers to it.
 */
export const Queue = {
  small: 0,
  main: 1,
  loadedSmall: 2,
  loadedMain: 3,
  kept: 4,
  exempt: 5,
  counters: 6,
  own: 7,
  free: 8,
} as const;
export type Queue = (typeof Queue)[keyof typeof Queue];
export type LogQueue = Exclude<Queue, typeof Queue.own | typeof Queue.free>;
export const logQueues = Object.values(Queue).filter((queue): queue is LogQueue => queue < Queue.own);

/** A record reference is its segment's number and, in the lowest 14 bits, its offset in units of 4 bytes. */
const placeBits = 14;
const placeMask = 2 ** placeBits - 1;
const numberMax = 2 ** (32 - placeBits) - 1;
/** The limit per entry: the segment numbers and a header must fit in one segment. */
const ownSegmentsMax = 16_000;

export interface Segment {
  readonly number: number;
  readonly bytes: Buffer;
  queue: Queue;
  usedBytes: number;
  deadBytes: number;
  /** A lower bound on the earliest expiry in the segment; Infinity if no entry expires. */
  dueMs: number;
  /** The younger and older neighbours in the queue. */
  next: Segment | undefined;
  previous: Segment | undefined;
}

interface List {
  oldest: Segment | undefined;
  youngest: Segment | undefined;
  usedBytes: number;
  deadBytes: number;
  /** Keys and values of large entries, in segments of their own. */
  ownBytes: number;
}

export class Segments {
  readonly #memory: StoreMemory;
  readonly sizeBytesMax: number;
  /** By number; 0 is no segment. */
  readonly #segments: (Segment | undefined)[] = [undefined];
  /** Lookups address a segment through its memory chunk, because the few chunk objects stay in the CPU cache. */
  readonly #bytes: Buffer[] = [noBytes];
  readonly #offsets: number[] = [0];
  readonly #spare: number[] = [];
  readonly #lists = logQueues.map(newList) as List[] & Record<LogQueue, List>;
  #allocatedBytes = 0;
  /** No entry expires before this time. */
  dueMs: number = Number.POSITIVE_INFINITY;

  /** `sizeBytesMax` is the largest segment size, one of {@link blockBytes}. */
  constructor(memory: StoreMemory, sizeBytesMax: number = blockBytesMax) {
    this.#memory = memory;
    this.sizeBytesMax = sizeBytesMax;
  }

  get allocatedBytes(): number {
    return this.#allocatedBytes;
  }

  /** The segments' cost against the memory limit, excluding dead records. */
  get compactedBytes(): number {
    const deadBytes = this.#lists.reduce((sum, list) => sum + list.deadBytes, 0);
    const blocks = this.#segments.length - 1 - this.#spare.length;
    return this.#allocatedBytes - deadBytes + blocks * blockObjectBytes;
  }

  /** The size of the queue's live records, including the segments of large entries. */
  liveBytes(queue: LogQueue): number {
    const { usedBytes, deadBytes, ownBytes } = this.#lists[queue];
    return usedBytes - deadBytes + ownBytes;
  }

  list(queue: LogQueue): Readonly<List> {
    return this.#lists[queue];
  }

  /** All segments in use, in no particular order. */
  *all(): Generator<Segment> {
    for (const segment of this.#segments) if (segment !== undefined) yield segment;
  }

  /** The segment of that number, if it is in use. */
  at(number: number): Segment | undefined {
    return this.#segments[number];
  }

  /** One more than the highest number. */
  get count(): number {
    return this.#segments.length;
  }

  /** Builds a record reference: a signed 32-bit integer that is never 0. */
  refAt(number: number, at: number): number {
    return (number << placeBits) | (at >>> 2);
  }

  bytesOf(ref: number): Buffer {
    return this.#bytes[ref >>> placeBits]!;
  }

  /** The record's offset within {@link bytesOf}, not within the segment's own `bytes`. */
  placeOf(ref: number): number {
    return this.#offsets[ref >>> placeBits]! + placeInSegment(ref);
  }

  segmentOf(ref: number): Segment {
    return this.#segments[ref >>> placeBits]!;
  }

  /** Whether that record's key is this one. */
  holds(ref: number, key: Span): boolean {
    const bytes = this.#bytes[ref >>> placeBits]!;
    const at = this.placeOf(ref);
    if (keyLengthAt(bytes, at) !== key.length) return false;
    const marks = bytes[at]!;
    if ((marks & Mark.own) !== 0) return equalBytes(this.#gather(bytes, at, 0, key.length), 0, key);
    return equalBytes(bytes, at + headerBytesOf(marks), key);
  }

  /** Returns a view, or a copy for a large entry. */
  keyOf(ref: number): Buffer {
    const bytes = this.bytesOf(ref);
    const at = this.placeOf(ref);
    const length = keyLengthAt(bytes, at);
    const marks = bytes[at]!;
    if ((marks & Mark.own) !== 0) return this.#gather(bytes, at, 0, length);
    const from = at + headerBytesOf(marks);
    return bytes.subarray(from, from + length);
  }

  /** The value or its first `length` bytes. Returns a view, or a copy for a large entry. */
  valueOf(ref: number, length: number = valueLengthAt(this.bytesOf(ref), this.placeOf(ref))): Buffer {
    return this.partOf(ref, 0, length);
  }

  /** Like {@link valueOf}, for bytes `[first, end)`. */
  partOf(ref: number, first: number, end: number): Buffer {
    const bytes = this.bytesOf(ref);
    const at = this.placeOf(ref);
    const keyLength = keyLengthAt(bytes, at);
    const marks = bytes[at]!;
    if ((marks & Mark.own) !== 0) return this.#gather(bytes, at, keyLength + first, keyLength + end);
    const from = at + headerBytesOf(marks) + keyLength;
    return bytes.subarray(from + first, from + end);
  }

  /** Writes a record as the youngest of its queue; returns its reference. */
  append(
    queue: LogQueue,
    key: Span,
    value: Span,
    expiresAtMs: number,
    version: number,
    flags: number,
    frequency: number,
  ): number {
    const contentBytes = key.length + value.length;
    let marks = marksOf(key.length, value.length, expiresAtMs, flags) | frequency;
    let own: number[] | undefined;
    let sizeBytes: number;
    if (this.isLarge(contentBytes)) {
      marks |= Mark.own;
      own = this.#writeOwn(key, value);
      sizeBytes = recordBytesOf(marks, 4, own.length * 4);
    } else sizeBytes = recordBytesOf(marks, key.length, value.length);
    const segment = this.#reserve(queue, sizeBytes);
    const { bytes } = segment;
    const at = segment.usedBytes - sizeBytes;
    writeHeader(bytes, at, marks, key.length, value.length, version, expiresAtMs, flags);
    if (own !== undefined) {
      writeOwnSegments(bytes, at, own);
      this.#countOwn(queue, contentBytes);
    } else {
      const from = at + headerBytesOf(marks);
      copyBytes(key.bytes, key.from, key.to, bytes, from);
      copyBytes(value.bytes, value.from, value.to, bytes, from + key.length);
    }
    if (expiresAtMs !== 0) this.due(segment, expiresAtMs);
    return this.refAt(segment.number, at);
  }

  /** Overwrites a large entry's value from byte `place` on. It must end within the value. */
  overwrite(ref: number, place: number, patch: Span): void {
    const bytes = this.bytesOf(ref);
    const at = this.placeOf(ref);
    const from = keyLengthAt(bytes, at) + place;
    const to = from + patch.length;
    for (let i = 0, start = 0; start < to; i++) {
      const segment = this.#segments[ownSegmentAt(bytes, at, i)]!;
      const end = start + segment.usedBytes;
      if (end > from) {
        const first = Math.max(start, from);
        segment.bytes.set(patch.view(first - from, Math.min(end, to) - from), first - start);
      }
      start = end;
    }
  }

  /**
   * Puts `patch` in place of `removed` bytes of a large entry's value, which must stay large. The segments before
   * `place` are kept if a new entry would have them too, so growth at the end doesn't copy the value. Returns the new record; the old one is dead.
   */
  splice(
    ref: number,
    place: number,
    removed: number,
    patch: Span,
    version: number,
    expiresAtMs: number,
  ): number {
    const old = this.segmentOf(ref);
    const { bytes } = old;
    const at = placeInSegment(ref);
    const keyLength = keyLengthAt(bytes, at);
    const before = valueLengthAt(bytes, at);
    const length = before - removed + patch.length;
    const from = keyLength + place;
    const numbers = Array.from({ length: ownSegmentsAt(bytes, at) }, (_, i) => ownSegmentAt(bytes, at, i));
    let [kept, keptBytes] = [0, 0];
    for (; kept < numbers.length; kept++) {
      const { usedBytes } = this.#segments[numbers[kept]!]!;
      if (keptBytes + usedBytes > from || usedBytes !== this.#blockFor(keyLength + length - keptBytes)) break;
      keptBytes += usedBytes;
    }
    const tail = Buffer.concat([
      this.#gather(bytes, at, keptBytes, from),
      patch.buffer,
      this.#gather(bytes, at, from + removed, keyLength + before),
    ]);
    const own = [...numbers.slice(0, kept), ...this.#writeOwn(new Span(), spanOf(tail), kept)];
    const flags = flagsAt(bytes, at);
    const marks = marksOf(keyLength, length, expiresAtMs, flags) | (bytes[at]! & (Mark.frequency | Mark.own));
    const sizeBytes = recordBytesOf(marks, 4, own.length * 4);
    const segment = this.#reserve(old.queue as LogQueue, sizeBytes);
    const to = segment.usedBytes - sizeBytes;
    writeHeader(segment.bytes, to, marks, keyLength, length, version, expiresAtMs, flags);
    writeOwnSegments(segment.bytes, to, own);
    if (expiresAtMs !== 0) this.due(segment, expiresAtMs);
    this.#countOwn(old.queue, length - before);
    for (const number of numbers.slice(kept)) this.#free(this.#segments[number]!);
    this.#markDead(old, at, recordBytesAt(bytes, at));
    return this.refAt(segment.number, to);
  }

  /** Whether an entry whose key and value total `contentBytes` gets its own segments. */
  isLarge(contentBytes: number): boolean {
    return contentBytes > this.sizeBytesMax >> 3;
  }

  /** Copies the record to the end of `queue`, or into `target`, which must have room. Marks the old record dead. */
  move(ref: number, queue: LogQueue, frequency: number, target?: Segment): number {
    const from = this.segmentOf(ref);
    const at = placeInSegment(ref);
    const sizeBytes = recordBytesAt(from.bytes, at);
    const to = target ?? this.#reserve(queue, sizeBytes);
    if (target !== undefined) this.#fill(target, sizeBytes);
    const place = to.usedBytes - sizeBytes;
    copyBytes(from.bytes, at, at + sizeBytes, to.bytes, place);
    to.bytes[place] = (to.bytes[place]! & ~Mark.frequency) | frequency;
    if ((to.bytes[place]! & Mark.expires) !== 0) this.due(to, expiresAtMsAt(to.bytes, place));
    if ((to.bytes[place]! & Mark.own) !== 0) {
      const contentBytes = keyLengthAt(to.bytes, place) + valueLengthAt(to.bytes, place);
      this.#countOwn(from.queue, -contentBytes);
      this.#countOwn(to.queue, contentBytes);
    }
    this.#markDead(from, at, sizeBytes);
    return this.refAt(to.number, place);
  }

  /** Records that an entry in this segment expires at `expiresAtMs`. */
  due(segment: Segment, expiresAtMs: number): void {
    if (expiresAtMs < segment.dueMs) segment.dueMs = expiresAtMs;
    if (expiresAtMs < this.dueMs) this.dueMs = expiresAtMs;
  }

  /** Marks a deleted or replaced record dead, and frees its own segments. */
  kill(ref: number): void {
    const segment = this.segmentOf(ref);
    const at = placeInSegment(ref);
    const { bytes } = segment;
    if ((bytes[at]! & Mark.own) !== 0) {
      this.#countOwn(segment.queue, -keyLengthAt(bytes, at) - valueLengthAt(bytes, at));
      const count = ownSegmentsAt(bytes, at);
      for (let i = 0; i < count; i++) this.#free(this.#segments[ownSegmentAt(bytes, at, i)]!);
    }
    this.#markDead(segment, at, recordBytesAt(bytes, at));
  }

  /** Copies an image into a new youngest segment of the queue. None of its records may be large. */
  adopt(queue: LogQueue, image: Buffer): Segment {
    const segment = this.#allocate(image.length, queue);
    segment.bytes.set(image, 0);
    this.#link(segment);
    this.#fill(segment, image.length);
    return segment;
  }

  /** Inserts a new segment of at least `sizeBytes` just before `segment` in its queue. */
  openBefore(segment: Segment, sizeBytes: number): Segment {
    const opened = this.#allocate(sizeBytes, segment.queue);
    const list = this.#lists[segment.queue as LogQueue];
    opened.next = segment;
    opened.previous = segment.previous;
    segment.previous = opened;
    if (opened.previous === undefined) list.oldest = opened;
    else opened.previous.next = opened;
    return opened;
  }

  /** The size of the next segment: at most an eighth of the queue, so that little space is unused. */
  sizeBytesFor(queue: LogQueue): number {
    const most = Math.min(this.#lists[queue].usedBytes / 8, this.sizeBytesMax);
    return blockBytes.findLast((one) => one <= most) ?? blockBytes[0];
  }

  /** Frees all segments. */
  clear(): void {
    this.#memory.counterBytes -= this.liveBytes(Queue.counters);
    for (const segment of this.#segments) {
      if (segment === undefined) continue;
      this.#memory.give(segment.bytes);
      segment.queue = Queue.free;
    }
    this.#segments.length = 1;
    this.#bytes.length = 1;
    this.#offsets.length = 1;
    this.#spare.length = 0;
    for (const list of this.#lists) Object.assign(list, newList());
    this.#allocatedBytes = 0;
    this.dueMs = Number.POSITIVE_INFINITY;
  }

  /** Reserves space at the end of the queue's youngest segment, opening a new one if necessary. */
  #reserve(queue: LogQueue, sizeBytes: number): Segment {
    const list = this.#lists[queue];
    let segment = list.youngest;
    if (segment === undefined || segment.usedBytes + sizeBytes > segment.bytes.length) {
      segment = this.#allocate(Math.max(this.sizeBytesFor(queue), sizeBytes), queue);
      this.#link(segment);
    }
    this.#fill(segment, sizeBytes);
    return segment;
  }

  #link(segment: Segment): void {
    const list = this.#lists[segment.queue as LogQueue];
    segment.previous = list.youngest;
    if (list.youngest === undefined) list.oldest = segment;
    else list.youngest.next = segment;
    list.youngest = segment;
  }

  #fill(segment: Segment, sizeBytes: number): void {
    segment.usedBytes += sizeBytes;
    this.#lists[segment.queue as LogQueue].usedBytes += sizeBytes;
    if (segment.queue === Queue.counters) this.#memory.counterBytes += sizeBytes;
  }

  #countOwn(queue: Queue, sizeBytes: number): void {
    this.#lists[queue as LogQueue].ownBytes += sizeBytes;
    if (queue === Queue.counters) this.#memory.counterBytes += sizeBytes;
  }

  #markDead(segment: Segment, at: number, sizeBytes: number): void {
    segment.bytes[at] = segment.bytes[at]! | Mark.dead;
    segment.deadBytes += sizeBytes;
    const list = this.#lists[segment.queue as LogQueue];
    list.deadBytes += sizeBytes;
    if (segment.queue === Queue.counters) this.#memory.counterBytes -= sizeBytes;
    if (segment.deadBytes < segment.usedBytes) return;
    list.usedBytes -= segment.usedBytes;
    list.deadBytes -= segment.deadBytes;
    if (segment.previous === undefined) list.oldest = segment.next;
    else segment.previous.next = segment.next;
    if (segment.next === undefined) list.youngest = segment.previous;
    else segment.next.previous = segment.previous;
    this.#free(segment);
  }

  /**
   * Writes a large entry's key and value to as few segments as possible while wasting less than the smallest
   * block. `kept` is the number of segments that the entry already has.
   */
  #writeOwn(key: Span, value: Span, kept = 0): number[] {
    const numbers: number[] = [];
    const contentBytes = key.length + value.length;
    // Check before allocating. Apart from the largest segments, there are at most three of each smaller size,
    // plus a remainder.
    const count = Math.ceil(contentBytes / this.sizeBytesMax) + 9;
    if (kept + count > ownSegmentsMax || this.#segments.length - this.#spare.length + count > numberMax) {
      throw new RangeError(`an entry of ${contentBytes} bytes exceeds the segment limit`);
    }
    for (let from = 0; from < contentBytes;) {
      const segment = this.#allocate(this.#blockFor(contentBytes - from), Queue.own);
      const to = Math.min(from + segment.bytes.length, contentBytes);
      if (from < key.length) segment.bytes.set(key.view(from, to), 0);
      const valueFrom = Math.max(from - key.length, 0);
      if (to > key.length)
        segment.bytes.set(value.view(valueFrom, to - key.length), Math.max(key.length - from, 0));
      segment.usedBytes = to - from;
      numbers.push(segment.number);
      from = to;
    }
    return numbers;
  }

  /** The size of a large entry's next segment, if this many of its bytes are left. */
  #blockFor(leftBytes: number): number {
    return blockBytes.findLast((one) => one <= leftBytes && one <= this.sizeBytesMax) ?? blockBytes[0];
  }

  /** A copy of a large entry's bytes `[from, to)`; the key comes first. */
  #gather(bytes: Buffer, at: number, from: number, to: number): Buffer {
    const gathered = transitBuffer(to - from);
    const count = ownSegmentsAt(bytes, at);
    for (let i = 0, start = 0; i < count && start < to; i++) {
      const segment = this.#segments[ownSegmentAt(bytes, at, i)]!;
      const end = start + segment.usedBytes;
      if (end > from) {
        const first = Math.max(from - start, 0);
        copyBytes(segment.bytes, first, Math.min(to, end) - start, gathered, start + first - from);
      }
      start = end;
    }
    return gathered;
  }

  #allocate(sizeBytes: number, queue: Queue): Segment {
    const block = blockBytes.find((one) => one >= sizeBytes);
    if (block === undefined) throw new RangeError(`a record of ${sizeBytes} bytes exceeds the segment size`);
    const number = this.#spare.pop() ?? this.#segments.length;
    if (number > numberMax) throw new RangeError(`a store is limited to ${numberMax} segments`);
    const segment: Segment = {
      number,
      bytes: this.#memory.take(block),
      queue,
      usedBytes: 0,
      deadBytes: 0,
      dueMs: Number.POSITIVE_INFINITY,
      next: undefined,
      previous: undefined,
    };
    this.#segments[number] = segment;
    this.#bytes[number] = this.#memory.chunkOf(segment.bytes);
    this.#offsets[number] = segment.bytes.byteOffset;
    this.#allocatedBytes += block;
    return segment;
  }

  #free(segment: Segment): void {
    this.#segments[segment.number] = undefined;
    this.#bytes[segment.number] = noBytes;
    this.#spare.push(segment.number);
    this.#allocatedBytes -= segment.bytes.length;
    this.#memory.give(segment.bytes);
    segment.queue = Queue.free;
  }
}

const noBytes: Buffer = Buffer.alloc(0);

function placeInSegment(ref: number): number {
  return (ref & placeMask) << 2;
}

function newList(): List {
  return { oldest: undefined, youngest: undefined, usedBytes: 0, deadBytes: 0, ownBytes: 0 };
}

/**
 * Results of routed writes, kept so that a retry returns the same result instead of executing again. Without
 * them, a link that breaks between a write's execution and its reply would make the write apply twice. The
 * records are replicated and moved with the partition.
 *
 * A router numbers its writes, and sends the number of its oldest unanswered write with each one. Older
 * writes are never retried, so their records can be dropped, and a late duplicate from the buffers of a
 * broken link can be distinguished from a new write.
 */

import { invariant } from "../../base/invariant.ts";
import type { WriteAnswer } from "../protocol/wire.ts";

/** A router can't have more writes in flight, because its links and its waiting room are bounded. */
const dedupRecordsMax = 262_144;

/**
 * How long a router's records are kept after it leaves the cluster. This exceeds the longest deadline of an
 * operation: a node that was declared dead may be alive, and may resend unanswered writes before it finds
 * out.
 */
export const keptAfterLeavingMs = 660_000;

const answerMark = 2;
/** The arrays are compacted when the removed records at their front outnumber the live ones by this many. */
const spareRecords = 16;

/** A smaller result takes little more memory than its record. */
const largeBytesMin = 16 * 1024;

/**
 * Tracks the large results in the deduplication records of all of a node's partitions. A router's write to
 * any partition frees its obsolete results in all of them. Otherwise each partition would retain its last
 * result.
 */
export class LargeAnswers {
  sizeBytes = 0;
  readonly #holders = new Set<DedupRecords>();

  changed(holder: DedupRecords, byBytes: number): void {
    this.sizeBytes += byBytes;
    if (holder.largeBytes > 0) this.#holders.add(holder);
    else this.#holders.delete(holder);
  }

  /** Frees the router's large results with a sequence number below `oldest`. */
  forgetBefore(origin: string, oldest: number): void {
    if (this.sizeBytes === 0) return;
    for (const holder of this.#holders) holder.forgetBefore(origin, oldest);
  }
}

/** One router's records, by ascending number, in two parallel arrays that are reused. */
class Origin {
  /** The router no longer waits for any write with a lower sequence number. */
  oldest: number;
  /**
   * When the router was first found not to be a member, on this node's monotonic clock. Undefined while it is
   * a member.
   */
  goneSinceMs: number | undefined;
  readonly #sequences: number[] = [];
  readonly #answers: WriteAnswer[] = [];
  #from = 0;
  #to = 0;

  constructor(oldest: number) {
    this.oldest = oldest;
  }

  get size(): number {
    return this.#to - this.#from;
  }

  get hasObsolete(): boolean {
    return this.size > 0 && (this.#sequences[this.#from]! < this.oldest || this.size > dedupRecordsMax);
  }

  *[Symbol.iterator](): Generator<[number, WriteAnswer]> {
    for (let i = this.#from; i < this.#to; i++) yield [this.#sequences[i]!, this.#answers[i]!];
  }

  get(sequence: number): WriteAnswer | undefined {
    const at = this.#indexFor(sequence);
    return at < this.#to && this.#sequences[at] === sequence ? this.#answers[at] : undefined;
  }

  /** Returns the answer that it replaces. */
  set(sequence: number, answer: WriteAnswer): WriteAnswer | undefined {
    const at = this.#indexFor(sequence);
    const before = at < this.#to && this.#sequences[at] === sequence ? this.#answers[at] : undefined;
    if (before === undefined) for (let i = this.#to++; i > at; i--) this.#move(i - 1, i);
    this.#sequences[at] = sequence;
    this.#answers[at] = answer;
    return before;
  }

  /** Removes the record with the lowest number. */
  shift(): WriteAnswer {
    invariant(this.size > 0, "a deduplication record was removed from an empty list");
    const answer = this.#answers[this.#from]!;
    this.#answers[this.#from++] = false;
    const { size } = this;
    if (this.#from < size + spareRecords) return answer;
    for (let i = 0; i < size; i++) this.#move(this.#from + i, i);
    this.#from = 0;
    this.#to = size;
    if (this.#answers.length > 8 * (size + spareRecords))
      this.#answers.length = this.#sequences.length = size;
    return answer;
  }

  #move(from: number, to: number): void {
    this.#sequences[to] = this.#sequences[from]!;
    this.#answers[to] = this.#answers[from]!;
    this.#answers[from] = false;
  }

  /** The index of the first record whose number is at least `sequence`. */
  #indexFor(sequence: number): number {
    let low = this.#from;
    let high = this.#to;
    // Nearly always a write is newer than all others.
    if (low === high || this.#sequences[high - 1]! < sequence) return high;
    while (low < high) {
      const middle = (low + high) >> 1;
      if (this.#sequences[middle]! < sequence) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}

export class DedupRecords {
  /** The total size of the large results in these records. */
  largeBytes = 0;
  readonly #answers: LargeAnswers;
  readonly #origins = new Map<string, Origin>();

  /** `answers` is shared by all partitions of the node. */
  constructor(answers: LargeAnswers = new LargeAnswers()) {
    this.#answers = answers;
  }

  /**
   * Returns the result of an executed write, `over` if its router no longer waits for it, or `new` if it is
   * unknown.
   */
  find(origin: string, sequence: number): WriteAnswer | "over" | "new" {
    const known = this.#origins.get(origin);
    if (known === undefined) return "new";
    return sequence < known.oldest ? "over" : (known.get(sequence) ?? "new");
  }

  /** Like {@link record}, for the owner that has just executed the write. A replica may receive a record repeatedly. */
  recordExecution(origin: string, sequence: number, oldest: number, found: WriteAnswer): void {
    invariant(this.find(origin, sequence) === "new", "a write was executed twice");
    this.record(origin, sequence, oldest, found);
  }

  /** If `found` is a buffer, it is kept without copying, so it must not be reused. */
  record(origin: string, sequence: number, oldest: number, found: WriteAnswer): void {
    let known = this.#origins.get(origin);
    if (known === undefined) {
      known = new Origin(oldest);
      this.#origins.set(origin, known);
    }
    this.#count(known.set(sequence, found) ?? false, -1);
    this.#count(found, 1);
    if (oldest > known.oldest || known.size > dedupRecordsMax) this.#forget(known, oldest);
    this.#answers.forgetBefore(origin, oldest);
  }

  /** Drops the router's records with a sequence number below `oldest`. */
  forgetBefore(origin: string, oldest: number): void {
    const known = this.#origins.get(origin);
    if (known !== undefined && oldest > known.oldest) this.#forget(known, oldest);
  }

  #forget(known: Origin, oldest: number): void {
    known.oldest = Math.max(known.oldest, oldest);
    while (known.hasObsolete) this.#count(known.shift(), -1);
  }

  #count(found: boolean | Buffer, sign: 1 | -1): void {
    if (typeof found === "boolean" || found.length < largeBytesMin) return;
    this.largeBytes += sign * found.length;
    invariant(this.largeBytes >= 0, "a deduplication record was released twice");
    this.#answers.changed(this, sign * found.length);
  }

  #forgetAll(origin: string): void {
    for (const [, found] of this.#origins.get(origin) ?? []) this.#count(found, -1);
    this.#origins.delete(origin);
  }

  /**
   * Drops the records of routers that haven't been members for {@link keptAfterLeavingMs}. Must be called
   * periodically.
   */
  review(isMember: (origin: string) => boolean, nowMs: number): void {
    for (const [origin, known] of this.#origins) {
      if (isMember(origin)) known.goneSinceMs = undefined;
      else known.goneSinceMs ??= nowMs;
      if (nowMs - (known.goneSinceMs ?? nowMs) >= keptAfterLeavingMs) this.#forgetAll(origin);
    }
  }

  clear(): void {
    for (const origin of [...this.#origins.keys()]) this.#forgetAll(origin);
  }

  get size(): number {
    let size = 0;
    for (const found of this.#origins.values()) size += found.size;
    return size;
  }

  /**
   * Returns one buffer per origin: u8 name length, name, u48 oldest, u32 count. Each write follows as a u48
   * sequence number and a u8: 0 for not found, 1 for found, or 2 followed by the u32 length and bytes of an
   * atomic batch's results.
   */
  encode(): Buffer[] {
    return [...this.#origins].map(([origin, found]) => {
      const name = Buffer.from(origin);
      let sizeBytes = 1 + name.length + 10 + 7 * found.size;
      for (const [, was] of found) if (typeof was !== "boolean") sizeBytes += 4 + was.length;
      const bytes = Buffer.allocUnsafe(sizeBytes);
      bytes[0] = name.length;
      bytes.set(name, 1);
      let at = bytes.writeUIntBE(found.oldest, 1 + name.length, 6);
      at = bytes.writeUInt32BE(found.size, at);
      for (const [sequence, was] of found) {
        at = bytes.writeUIntBE(sequence, at, 6);
        at = bytes.writeUInt8(typeof was === "boolean" ? Number(was) : answerMark, at);
        if (typeof was === "boolean") continue;
        at = bytes.writeUInt32BE(was.length, at);
        bytes.set(was, at);
        at += was.length;
      }
      return bytes;
    });
  }

  /** Replaces one origin's records with a buffer from {@link encode}. Throws a RangeError if it is malformed. */
  add(bytes: Buffer): void {
    const nameEnd = 1 + bytes.readUInt8(0);
    const found = new Origin(bytes.readUIntBE(nameEnd, 6));
    const count = bytes.readUInt32BE(nameEnd + 6);
    for (let i = 0, at = nameEnd + 10; i < count; i++) {
      const sequence = bytes.readUIntBE(at, 6);
      const mark = bytes.readUInt8(at + 6);
      at += 7;
      if (mark !== answerMark) found.set(sequence, mark === 1);
      else {
        const end = at + 4 + bytes.readUInt32BE(at);
        if (end > bytes.length) throw new RangeError("truncated deduplication record");
        found.set(sequence, Buffer.from(bytes.subarray(at + 4, end)));
        at = end;
      }
    }
    const origin = bytes.toString("utf8", 1, nameEnd);
    this.#forgetAll(origin);
    this.#origins.set(origin, found);
    for (const [, answer] of found) this.#count(answer, 1);
  }
}

/**
 * What the writes that came from other nodes' routers were answered, kept for as long as they may be sent again: a
 * link can break after a write was carried out and before its answer arrived. They travel with the partition.
 *
 * A router numbers its writes, and with each one says which is the oldest that it still waits for. So what is older
 * is never asked for again, and a late copy of it, out of the buffers of a lost link, is told from a new write.
 */

import type { WriteAnswer } from "../protocol/wire.ts";

/** A router can't have more writes under way: its links and its waiting room are bounded. */
const receiptsMax = 262_144;

/**
 * How long the receipts of a router are kept after it was last a member: longer than any operation may wait. A node that
 * was declared dead may live, and send what had no answer again before it knows.
 */
export const keptAfterLeavingMs = 660_000;

const answerMark = 2;
/** So many removed records stay in front of the others before those are moved. */
const spareRecords = 16;

/** A smaller one takes little more than its receipt. */
const largeBytesMin = 16 * 1024;

/**
 * The large answers that a node keeps, of all its partitions: a write of the same router to any of them tells that nobody waits for
 * an answer any more. Else each partition would keep the last one.
 */
export class LargeAnswers {
  sizeBytes = 0;
  readonly #holders = new Set<DedupRecords>();

  changed(holder: DedupRecords, byBytes: number): void {
    this.sizeBytes += byBytes;
    if (holder.largeBytes > 0) this.#holders.add(holder);
    else this.#holders.delete(holder);
  }

  /** That router waits for no write with a lower number than `oldest`. */
  told(origin: string, oldest: number): void {
    if (this.sizeBytes === 0) return;
    for (const holder of this.#holders) holder.forgetBefore(origin, oldest);
  }
}

/** One router's records, by ascending number, in two parallel arrays that are reused. */
class Origin {
  /** No write with a lower number is waited for any more. */
  oldest: number;
  /** Since when it was seen not to be a member, on this node's monotonic clock; undefined if it is one. */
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
    return this.size > 0 && (this.#sequences[this.#from]! < this.oldest || this.size > receiptsMax);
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

  /** Of the first record whose number is not lower. */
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
  /** Of its large answers. */
  largeBytes = 0;
  readonly #answers: LargeAnswers;
  readonly #origins = new Map<string, Origin>();

  /** `answers`: those of its node. */
  constructor(answers: LargeAnswers = new LargeAnswers()) {
    this.#answers = answers;
  }

  /** The answer of a write that was carried out, `over` if nobody waits for it any more, `new` if it is unknown. */
  find(origin: string, sequence: number): WriteAnswer | "over" | "new" {
    const known = this.#origins.get(origin);
    if (known === undefined) return "new";
    return sequence < known.oldest ? "over" : (known.get(sequence) ?? "new");
  }

  /** `found` must be the caller's own bytes, if it is bytes. */
  record(origin: string, sequence: number, oldest: number, found: WriteAnswer): void {
    let known = this.#origins.get(origin);
    if (known === undefined) {
      known = new Origin(oldest);
      this.#origins.set(origin, known);
    }
    this.#count(known.set(sequence, found) ?? false, -1);
    this.#count(found, 1);
    if (oldest > known.oldest || known.size > receiptsMax) this.#forget(known, oldest);
    this.#answers.told(origin, oldest);
  }

  /** Nobody waits for that router's writes with lower numbers than `oldest`. */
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
    this.#answers.changed(this, sign * found.length);
  }

  #forgetAll(origin: string): void {
    for (const [, found] of this.#origins.get(origin) ?? []) this.#count(found, -1);
    this.#origins.delete(origin);
  }

  /** Forgets the routers that haven't been members for {@link keptAfterLeavingMs}. To be called now and then. */
  review(isMember: (origin: string) => boolean, nowMs: number): void {
    for (const [origin, known] of this.#origins) {
      if (isMember(origin)) known.goneSinceMs = undefined;
      else known.goneSinceMs ??= nowMs;
      if (nowMs - (known.goneSinceMs ?? nowMs) >= keptAfterLeavingMs) this.#forgetAll(origin);
    }
  }

  /** Forgets all answers. */
  clear(): void {
    for (const origin of [...this.#origins.keys()]) this.#forgetAll(origin);
  }

  get size(): number {
    let size = 0;
    for (const found of this.#origins.values()) size += found.size;
    return size;
  }

  /**
   * One for each origin: u8 length of its name, name, u48 oldest, u32 count, then per write u48 number and u8: 1 found, 0 not, 2
   * followed by u32 length and bytes of a run's answer.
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

  /** Takes over one origin's. Throws a RangeError if the bytes aren't what {@link encode} wrote. */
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

/**
 * What an owner and a member say to each other about a copy of a partition, apart from the writes ({@link file://../protocol/write-wire.ts}).
 * All integers are big-endian.
 */

import { recoveryLevel } from "../../ring/partition-map/position.ts";
import type { StoredEntry } from "../../storage/access.ts";
import { encodeSeed, type HashSeed, seedBytes, seedOf } from "../../storage/hash.ts";
import { noBytes } from "../keyspace/limits.ts";
import type { Ancestor, Ancestry } from "../partition/ancestry.ts";

export const TransferStage = {
  /**
   * Forget what came before and take the partition's copy from here on: u48 number of the last write it has, f64 the time by
   * which its entries expire, 8 bytes hash seed of its store, u48 number of entries, f64 clock offset, its lineage.
   * In 0.1.0: only the number of the last write and the seed.
   */
  begin: 1,
  /** Receipts of the snapshot, as records. */
  records: 2,
  /**
   * The snapshot has been sent: u48 number of the last write, u48 entries, u32 checksum of all records and images, u48 the last write that is on all
   * copies, u48 where its versions begin (not from releases before 0.2.0).
   */
  final: 3,
  /** The new owner takes over a backup that was there before it: u48 where its versions begin (not from releases before 0.2.0). It answers {@link encodePosition}. */
  resume: 4,
  /** Records that bring the backup's copy to the new owner's state, all receipts among them. It keeps them for `fixed`. */
  fix: 5,
  /** That was all, and now it takes effect: u48 number of the last write, u32 how many `fix` there were. */
  fixed: 6,
  /** Might the receiver, the owner, still make a backup of the sender's copy? */
  needed: 7,
  /** Entries of the snapshot, as an image of the store. */
  image: 8,
  /** Is the copy on the receiver's disk? Only for who has one. */
  saved: 9,
  /** Is there a copy of before? {@link encodeAncestry}. Answers {@link encodePosition}: up to which write it is the same, and the keys that it has changed since. */
  offer: 10,
  /** As `begin`, but the copy of before stays: what has changed since comes as records. */
  beginAgain: 11,
  /** Level 3. Asks the owner for {@link encodeAncestry}; it answers `no` unless it serves the partition. */
  ancestry: 12,
  /** Level 3. After `resume`: the copy equals the new owner's, and takes on its epoch. */
  matched: 13,
  /** Only to members that know level 4. Before `begin`: reserves memory, see {@link encodeSize}. Answers {@link noRoom} if there is none. */
  reserve: 14,
} as const;

export const reserveLevel = 4;

export const yes: Buffer = Buffer.from([1]);
export const no: Buffer = Buffer.from([0]);
export const noRoom: Buffer = Buffer.from([2]);

/** u8 step, u16 partition, u48 since, u32 session; what belongs to the step follows. */
export const headerBytes = 13;

export interface TransferMessage {
  readonly step: number;
  readonly partition: number;
  /** The epoch at which the sender became the owner. */
  readonly since: number;
  /** Told apart within the owner's process: one per attempt to make or take over a copy. */
  readonly session: number;
  readonly body: Buffer;
}

export function encodeMessage({ body, ...header }: TransferMessage): Buffer {
  const frame = Buffer.allocUnsafe(headerBytes + body.length);
  frame.set(body, headerBytes);
  return writeHeader(frame, header);
}

/** Makes a message of a body that has room for the header in front. */
export function writeHeader(frame: Buffer, header: Omit<TransferMessage, "body">): Buffer {
  frame[0] = header.step;
  frame.writeUInt16BE(header.partition, 1);
  frame.writeUIntBE(header.since, 3, 6);
  frame.writeUInt32BE(header.session, 9);
  return frame;
}

export function decodeMessage(frame: Buffer): TransferMessage {
  return {
    step: frame.readUInt8(0),
    partition: frame.readUInt16BE(1),
    since: frame.readUIntBE(3, 6),
    session: frame.readUInt32BE(9),
    body: frame.subarray(headerBytes),
  };
}

const numberBytes = 6;

const timeBytes = 8;

/** The memory that a replica needs: in all, and for its entries that are exempt from eviction. */
export interface ReplicaSize {
  readonly sizeBytes: number;
  readonly exemptBytes: number;
}

/** u48 each. */
export function encodeSize({ sizeBytes, exemptBytes }: ReplicaSize): Buffer {
  const body = Buffer.allocUnsafe(2 * numberBytes);
  body.writeUIntBE(exemptBytes, body.writeUIntBE(sizeBytes, 0, numberBytes), numberBytes);
  return body;
}

/** Throws a RangeError if it is too short. */
export function decodeSize(body: Buffer): ReplicaSize {
  return {
    sizeBytes: body.readUIntBE(0, numberBytes),
    exemptBytes: body.readUIntBE(numberBytes, numberBytes),
  };
}

export interface Begin {
  /** See `History`; absent: the partition has none. */
  readonly lineage?: string | undefined;
  /** How many there are; 0: unknown. */
  readonly entries: number;
  readonly lsn: number;
  readonly seed: HashSeed;
  /** Milliseconds since 1970, by the clock that the times of its entries come from; absent: the receiver's clock. */
  readonly nowMs?: number;
  /** By how much that is ahead of the owner's own wall clock; absent: unknown. */
  readonly clockOffsetMs?: number;
}

export function encodeBegin({
  lsn,
  seed,
  nowMs,
  entries,
  clockOffsetMs = 0,
  lineage = "",
}: Begin & { nowMs: number }): Buffer {
  const numbers = Buffer.allocUnsafe(numberBytes + timeBytes);
  const more = Buffer.allocUnsafe(numberBytes + timeBytes);
  more.writeUIntBE(entries, 0, numberBytes);
  more.writeDoubleBE(clockOffsetMs, numberBytes);
  numbers.writeUIntBE(lsn, 0, numberBytes);
  numbers.writeDoubleBE(nowMs, numberBytes);
  return Buffer.concat([numbers, encodeSeed(seed), more, Buffer.from(lineage, "latin1")]);
}

/** The form of 0.1.0, which {@link decodeBegin} recognises by its length. */
export function encodeLegacyBegin({ lsn, seed }: Begin): Buffer {
  const number = Buffer.allocUnsafe(numberBytes);
  number.writeUIntBE(lsn, 0, numberBytes);
  return Buffer.concat([number, encodeSeed(seed)]);
}

/** Throws a RangeError if it is too short. */
export function decodeBegin(body: Buffer): Begin {
  const lsn = body.readUIntBE(0, numberBytes);
  if (body.length === numberBytes + seedBytes)
    return { lsn, seed: seedOf(body.subarray(numberBytes)), entries: 0 };
  const nowMs = body.readDoubleBE(numberBytes);
  const seedFrom = numberBytes + timeBytes;
  const seed = seedOf(body.subarray(seedFrom, seedFrom + seedBytes));
  const at = seedFrom + seedBytes;
  const entries = body.readUIntBE(at, numberBytes);
  const clockOffsetMs = body.readDoubleBE(at + numberBytes);
  const lineage = body.toString("latin1", at + numberBytes + timeBytes);
  return { lsn, seed, nowMs, entries, clockOffsetMs, ...(lineage !== "" && { lineage }) };
}

interface WireAncestry {
  readonly lineage: string;
  /** Level 3. */
  readonly ancestors?: readonly Ancestor[];
  /** Level 2 knows only the parent, and not its position. */
  readonly before?: Pick<Ancestor, "lineage" | "settled"> | undefined;
}

/** `level`: the highest that the receiver knows. */
export function encodeAncestry({ lineage, ancestors }: Ancestry, level: number): Buffer {
  const before = ancestors[0] && { lineage: ancestors[0].lineage, settled: ancestors[0].settled };
  const wire: WireAncestry = level >= recoveryLevel ? { lineage, ancestors } : { lineage, before };
  return Buffer.from(JSON.stringify(wire));
}

export function decodeAncestry(body: Buffer): Ancestry {
  const { lineage, ancestors, before } = JSON.parse(body.toString("utf8")) as WireAncestry;
  return { lineage, ancestors: ancestors ?? (before ? [{ ...before, epoch: 0, lsn: before.settled }] : []) };
}

export interface Fixed {
  readonly lsn: number;
  readonly fixes: number;
}

export function encodeFixed({ lsn, fixes }: Fixed): Buffer {
  const body = Buffer.allocUnsafe(10);
  body.writeUIntBE(lsn, 0, 6);
  body.writeUInt32BE(fixes, 6);
  return body;
}

/** Throws a RangeError if it is too short. */
export function decodeFixed(body: Buffer): Fixed {
  return { lsn: body.readUIntBE(0, 6), fixes: body.readUInt32BE(6) };
}

export interface Final {
  readonly lsn: number;
  readonly entries: number;
  readonly checksum: number;
  readonly settled: number;
  /** See `Partition.born`; undefined: the owner is of a release that knows nothing of it. */
  readonly born: number | undefined;
}

/** See `Partition.born`. */
export function encodeBorn(born: number): Buffer {
  const body = Buffer.allocUnsafe(numberBytes);
  body.writeUIntBE(born, 0, numberBytes);
  return body;
}

export function decodeBorn(body: Buffer): number | undefined {
  return body.length < numberBytes ? undefined : body.readUIntBE(0, numberBytes);
}

export function encodeFinal({ lsn, entries, checksum, settled, born = 0 }: Final): Buffer {
  const body = Buffer.allocUnsafe(28);
  body.writeUIntBE(born, 22, 6);
  body.writeUIntBE(settled, 16, 6);
  body.writeUIntBE(lsn, 0, 6);
  body.writeUIntBE(entries, 6, 6);
  body.writeUInt32BE(checksum, 12);
  return body;
}

export function decodeFinal(body: Buffer): Final {
  const settled = body.length < 22 ? 0 : body.readUIntBE(16, 6);
  return {
    lsn: body.readUIntBE(0, 6),
    entries: body.readUIntBE(6, 6),
    checksum: body.readUInt32BE(12),
    settled,
    born: decodeBorn(body.subarray(22)),
  };
}

/** What a backup answers to `resume`. */
export const Position = {
  /** An owner of a later epoch is known here. */
  stale: 0,
  /** It has a copy: u48 number of its last write, then u32 length and bytes of each key that isn't known to be settled. */
  known: 1,
  /** It has no copy. */
  none: 2,
  /** It has not seen yet that it isn't the owner any more. */
  later: 3,
  /** To `offer`: it has a copy of before, and nobody knows any more what has changed since. */
  forgotten: 4,
} as const;

export function encodePosition(lsn: number, keys: readonly Buffer[]): Buffer {
  const sizeBytes = keys.reduce((sum, key) => sum + 4 + key.length, 7);
  const answer = Buffer.allocUnsafe(sizeBytes);
  answer[0] = Position.known;
  let at = answer.writeUIntBE(lsn, 1, 6);
  for (const key of keys) {
    at = answer.writeUInt32BE(key.length, at);
    answer.set(key, at);
    at += key.length;
  }
  return answer;
}

/** Throws a RangeError if the bytes end within a key. */
export function decodePosition(answer: Buffer): { lsn: number; keys: Buffer[] } {
  const keys: Buffer[] = [];
  for (let at = 7; at < answer.length; ) {
    const end = at + 4 + answer.readUInt32BE(at);
    if (end > answer.length) throw new RangeError("truncated key in a message");
    keys.push(answer.subarray(at + 4, end));
    at = end;
  }
  return { lsn: answer.readUIntBE(1, 6), keys };
}

/** u8 kind, u32 key length, u32 value length, f64 expiry, u48 version, u32 flags, key, value. */
const recordHeaderBytes = 27;
const RecordKind = { set: 1, delete: 2, receipts: 3, invalidations: 4 } as const;

/** Collects records; `take` hands over what was collected. */
export class RecordBatch {
  #parts: Buffer[] = [];
  #sizeBytes = 0;

  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  set(key: Buffer, entry: Omit<StoredEntry, "value"> & { value: Uint8Array }): void {
    const { value, expiresAtMs, version, flags } = entry;
    this.#add(RecordKind.set, key, value, expiresAtMs, version, flags);
  }

  delete(key: Buffer): void {
    this.#add(RecordKind.delete, key, noBytes, 0, 0, 0);
  }

  /** {@link DedupRecords} in their encoded form, in place of a value. */
  receipts(encoded: Buffer): void {
    this.#add(RecordKind.receipts, noBytes, encoded, 0, 0, 0);
  }

  /** All that the partition has, in their encoded form. From feature level 2 on. */
  invalidations(encoded: Buffer): void {
    this.#add(RecordKind.invalidations, noBytes, encoded, 0, 0, 0);
  }

  take(): Buffer {
    const bytes = Buffer.concat(this.#parts, this.#sizeBytes);
    this.#parts = [];
    this.#sizeBytes = 0;
    return bytes;
  }

  #add(
    kind: number,
    key: Buffer,
    value: Uint8Array,
    expiresAtMs: number,
    version: number,
    flags: number,
  ): void {
    const record = Buffer.allocUnsafe(recordHeaderBytes + key.length + value.length);
    record[0] = kind;
    record.writeUInt32BE(key.length, 1);
    record.writeUInt32BE(value.length, 5);
    record.writeDoubleBE(expiresAtMs, 9);
    record.writeUIntBE(version, 17, 6);
    record.writeUInt32BE(flags, 23);
    record.set(key, recordHeaderBytes);
    record.set(value, recordHeaderBytes + key.length);
    this.#parts.push(record);
    this.#sizeBytes += record.length;
  }
}

export interface RecordSink {
  set(key: Buffer, entry: StoredEntry): void;
  delete(key: Buffer): void;
  receipts(encoded: Buffer): void;
  invalidations(encoded: Buffer): void;
}

/** Applies records in order. Throws a RangeError if the bytes end within one. */
export function applyRecords(bytes: Buffer, sink: RecordSink): void {
  for (let at = 0; at < bytes.length; ) {
    const keyStart = at + recordHeaderBytes;
    const keyEnd = keyStart + bytes.readUInt32BE(at + 1);
    const valueEnd = keyEnd + bytes.readUInt32BE(at + 5);
    if (valueEnd > bytes.length) throw new RangeError("truncated record in a message");
    const key = bytes.subarray(keyStart, keyEnd);
    const value = bytes.subarray(keyEnd, valueEnd);
    if (bytes[at] === RecordKind.set) {
      const expiresAtMs = bytes.readDoubleBE(at + 9);
      const version = bytes.readUIntBE(at + 17, 6);
      sink.set(key, { value, expiresAtMs, version, flags: bytes.readUInt32BE(at + 23) });
    } else if (bytes[at] === RecordKind.delete) sink.delete(key);
    else if (bytes[at] === RecordKind.receipts) sink.receipts(value);
    else if (bytes[at] === RecordKind.invalidations) sink.invalidations(value);
    else throw new RangeError("unknown record type");
    at = valueEnd;
  }
}

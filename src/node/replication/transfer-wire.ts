/**
 * The wire format of replica syncs and repairs. For the writes themselves, see
 * {@link file://../protocol/write-wire.ts}. All integers are big-endian.
 */

import { noBytes } from "../../engine/keyspace/limits.ts";
import type { StoredEntry } from "../../storage/access.ts";
import { encodeSeed, type HashSeed, seedBytes, seedOf } from "../../storage/hash.ts";
import type { Ancestry } from "../partition/ancestry.ts";
import { ancestorFromWire, ancestorToWire, type WireAncestor } from "../partition/ancestry-wire.ts";

export const TransferStage = {
  /**
   * Starts a full sync, which replaces any existing replica: u48 LSN, f64 time on the partition's expiry
   * clock, 8 bytes hash seed, u48 number of entries, f64 clock offset, replication ID.
   */
  begin: 1,
  /** Records of the snapshot: deduplication records, invalidations and, in a delta sync, changed entries. */
  records: 2,
  /**
   * Ends the snapshot: u48 LSN, u48 entries, u32 checksum of all records and images, u48 committed LSN, u48
   * `Partition.dataEpoch`.
   */
  final: 3,
  /** A new owner takes over an existing replica: u48 `Partition.dataEpoch`. The reply is {@link encodePosition}. */
  resume: 4,
  /**
   * Repair records that bring the replica to the new owner's state, including all deduplication records. The
   * replica buffers them until `fixed`.
   */
  fix: 5,
  /** Applies the buffered repairs: u48 LSN, u32 number of `fix` messages. */
  fixed: 6,
  /** Asks the owner whether it may still add the sender's replica to the map. */
  needed: 7,
  /** Entries of the snapshot, as an image of the store. */
  image: 8,
  /** Asks whether the replica is on the receiver's disk. Sent only to members with a disk. */
  saved: 9,
  /**
   * Asks for a retained replica, with the body from {@link encodeAncestry}. The reply is
   * {@link encodePosition}: the last common LSN, and the keys that the replica has changed since.
   */
  offer: 10,
  /** Like `begin`, but starts a delta sync: the retained replica stays, and the changes follow as records. */
  beginDelta: 11,
  /** Asks the owner for {@link encodeAncestry}; it answers `no` unless it serves the partition. */
  ancestry: 12,
  /** After `resume`: the replica equals the new owner's data, and adopts its epoch. */
  matched: 13,
  /** Before `begin`: reserves memory, see {@link encodeSize}. Answers {@link noRoom} if there is none. */
  reserve: 14,
} as const;

export const yes: Buffer = Buffer.from([1]);
export const no: Buffer = Buffer.from([0]);
export const noRoom: Buffer = Buffer.from([2]);

/** u8 step, u16 partition, u48 since, u32 session. The step's body follows. */
export const headerBytes = 13;

export interface TransferMessage {
  readonly step: number;
  readonly partition: number;
  /** The epoch at which the sender became the owner. */
  readonly ownershipEpoch: number;
  /** Identifies one attempt to sync or take over a replica. Unique within the owner's process. */
  readonly session: number;
  readonly body: Buffer;
}

export function encodeMessage({ body, ...header }: TransferMessage): Buffer {
  const frame = Buffer.allocUnsafe(headerBytes + body.length);
  frame.set(body, headerBytes);
  return writeHeader(frame, header);
}

/** Writes the header into a buffer that has room for it in front of the body. */
export function writeHeader(frame: Buffer, header: Omit<TransferMessage, "body">): Buffer {
  frame[0] = header.step;
  frame.writeUInt16BE(header.partition, 1);
  frame.writeUIntBE(header.ownershipEpoch, 3, 6);
  frame.writeUInt32BE(header.session, 9);
  return frame;
}

export function decodeMessage(frame: Buffer): TransferMessage {
  return {
    step: frame.readUInt8(0),
    partition: frame.readUInt16BE(1),
    ownershipEpoch: frame.readUIntBE(3, 6),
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
  /** The replication ID: see `History`. Absent if the partition has no history. */
  readonly replicationId?: string | undefined;
  /** The number of entries. */
  readonly entries: number;
  readonly lsn: number;
  readonly seed: HashSeed;
  /** Milliseconds since 1970 on the partition's expiry clock. */
  readonly nowMs: number;
  /** How far the partition's clock is ahead of the owner's wall clock. */
  readonly clockOffsetMs: number;
  /** That of the owner's `WriteClock`, because evicted entries no longer show it. */
  readonly latestWriteUs?: number | undefined;
}

export function encodeBegin(begin: Begin): Buffer {
  const { lsn, seed, nowMs, entries, clockOffsetMs, replicationId = "", latestWriteUs } = begin;
  const numbers = Buffer.allocUnsafe(numberBytes + timeBytes);
  const more = Buffer.allocUnsafe(numberBytes + timeBytes);
  more.writeUIntBE(entries, 0, numberBytes);
  more.writeDoubleBE(clockOffsetMs, numberBytes);
  numbers.writeUIntBE(lsn, 0, numberBytes);
  numbers.writeDoubleBE(nowMs, numberBytes);
  const text = latestWriteUs ? `${replicationId}\0${latestWriteUs}` : replicationId;
  return Buffer.concat([numbers, encodeSeed(seed), more, Buffer.from(text, "latin1")]);
}

/** Throws a RangeError if it is too short. */
export function decodeBegin(body: Buffer): Begin {
  const lsn = body.readUIntBE(0, numberBytes);
  const nowMs = body.readDoubleBE(numberBytes);
  const seedFrom = numberBytes + timeBytes;
  const seed = seedOf(body.subarray(seedFrom, seedFrom + seedBytes));
  const at = seedFrom + seedBytes;
  const entries = body.readUIntBE(at, numberBytes);
  const clockOffsetMs = body.readDoubleBE(at + numberBytes);
  const [replicationId, time] = body.toString("latin1", at + numberBytes + timeBytes).split("\0");
  const optional = { ...(replicationId && { replicationId }), ...(time && { latestWriteUs: Number(time) }) };
  return { lsn, seed, nowMs, entries, clockOffsetMs, ...optional };
}

interface WireAncestry {
  readonly lineage: string;
  readonly ancestors: readonly WireAncestor[];
}

export function encodeAncestry({ replicationId, ancestors }: Ancestry): Buffer {
  const wire: WireAncestry = { lineage: replicationId, ancestors: ancestors.map(ancestorToWire) };
  return Buffer.from(JSON.stringify(wire));
}

export function decodeAncestry(body: Buffer): Ancestry {
  const { lineage: replicationId, ancestors } = JSON.parse(body.toString("utf8")) as WireAncestry;
  return { replicationId, ancestors: ancestors.map(ancestorFromWire) };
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
  readonly committedLsn: number;
  /** See `Partition.dataEpoch`. */
  readonly dataEpoch: number | undefined;
}

/** See `Partition.dataEpoch`. */
export function encodeDataEpoch(dataEpoch: number): Buffer {
  const body = Buffer.allocUnsafe(numberBytes);
  body.writeUIntBE(dataEpoch, 0, numberBytes);
  return body;
}

export function decodeDataEpoch(body: Buffer): number {
  return body.readUIntBE(0, numberBytes);
}

export function encodeFinal({ lsn, entries, checksum, committedLsn, dataEpoch = 0 }: Final): Buffer {
  const body = Buffer.allocUnsafe(28);
  body.writeUIntBE(dataEpoch, 22, 6);
  body.writeUIntBE(committedLsn, 16, 6);
  body.writeUIntBE(lsn, 0, 6);
  body.writeUIntBE(entries, 6, 6);
  body.writeUInt32BE(checksum, 12);
  return body;
}

export function decodeFinal(body: Buffer): Final {
  return {
    lsn: body.readUIntBE(0, 6),
    entries: body.readUIntBE(6, 6),
    checksum: body.readUInt32BE(12),
    committedLsn: body.readUIntBE(16, 6),
    dataEpoch: decodeDataEpoch(body.subarray(22)),
  };
}

/** A replica's reply to `resume` or `offer`. */
export const Position = {
  /** The receiver knows of an owner with a later epoch. */
  stale: 0,
  /**
   * The receiver has a replica: u48 LSN, then the u32 length and bytes of each key that isn't known to be
   * committed.
   */
  known: 1,
  /** The receiver has no replica. */
  none: 2,
  /** The receiver hasn't learned yet that it is no longer the owner. */
  later: 3,
  /** Only for `offer`: the receiver has a retained replica, but can't determine which keys differ. */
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
  for (let at = 7; at < answer.length;) {
    const end = at + 4 + answer.readUInt32BE(at);
    if (end > answer.length) throw new RangeError("truncated key in a message");
    keys.push(answer.subarray(at + 4, end));
    at = end;
  }
  return { lsn: answer.readUIntBE(1, 6), keys };
}

/** u8 kind, u32 key length, u32 value length, f64 expiry, u48 version, u32 flags, key, value. */
const recordHeaderBytes = 27;
const RecordKind = { set: 1, delete: 2, dedupRecords: 3, invalidations: 4 } as const;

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
  dedupRecords(encoded: Buffer): void {
    this.#add(RecordKind.dedupRecords, noBytes, encoded, 0, 0, 0);
  }

  /** All of the partition's invalidations, encoded. */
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
  dedupRecords(encoded: Buffer): void;
  invalidations(encoded: Buffer): void;
}

/** Applies records in order. Throws a RangeError if the bytes end within one. */
export function applyRecords(bytes: Buffer, sink: RecordSink): void {
  for (let at = 0; at < bytes.length;) {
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
    else if (bytes[at] === RecordKind.dedupRecords) sink.dedupRecords(value);
    else if (bytes[at] === RecordKind.invalidations) sink.invalidations(value);
    else throw new RangeError("unknown record type");
    at = valueEnd;
  }
}

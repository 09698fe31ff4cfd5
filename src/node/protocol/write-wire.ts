/**
 * The wire format of writes from an owner to a replica. One message holds many writes, of any partitions. All
 * integers are big-endian.
 *
 * A write consists of:
 * 1. The header: u32 session, u16 partition, u48 LSN, u48 committed LSN, u8 kind (with flags such as
 *    {@link completesFlag} and {@link laterFlag}), u8 origin length, u32 key length, u32 value length, f64
 *    expiry.
 * 2. If there is an origin: u48 sequence, u48 oldest, origin.
 * 3. With `laterFlag`: a u16 length and that many bytes.
 * 4. The key and the value.
 *
 * An origin length of 255 repeats the previous origin in the same message, since most writes come from the
 * same few routers.
 */

import { putUint16, putUint32, putUint48, uint16At, uint32At, uint48At } from "../../base/big-endian.ts";
import type { Effect } from "../../engine/keyspace/effects.ts";
import { copyBytes, Key, Span } from "../../storage/span.ts";

/**
 * A kind in addition to those of `EffectKind`: several effects applied atomically. The key is the first
 * effect's, and the value comes from `encodeEffects`.
 */
export const atomicBatchKind = 4;

const headerBytes = 36;
const dedupRecordBytes = 12;
const sameOrigin = 255;
/** Added to the kind of a write that {@link Write.completes}. */
const completesFlag = 0x80;
/** Added to the kind if a later release has appended fields, which this release skips. */
const laterFlag = 0x40;
/**
 * Added to the kind of a write that {@link Write.isVisible}. Only sent to a replica that has requested a read
 * lease.
 */
const visibleFlag = 0x20;

/** Identifies a routed write, so that a retry is recognized as already executed. */
export interface DedupRecord {
  /** The router's incarnation: 1 to 254 characters of Latin-1. */
  readonly origin: string;
  /** See `RequestHeader`. */
  readonly sequence: number;
  readonly oldest: number;
  /** See `SentRequest`. This flag is not sent to replicas. */
  readonly keepsResult?: boolean | undefined;
}

/** One write, as the receiver reads it. Key and value are spans of the message. */
export interface Write {
  session: number;
  partition: number;
  /** The write's sequence number in its partition. LSNs are consecutive. */
  lsn: number;
  /** The committed LSN: every write up to it is on all required replicas. */
  committedLsn: number;
  kind: number;
  /**
   * The write commits when this replica has it, and it was routed from this replica's node. That node can
   * therefore reply to its client without waiting for the owner.
   */
  completes: boolean;
  /** This replica may show it to readers on arrival: it waits for no other follower, near cache or slot lock. */
  isVisible: boolean;
  expiresAtMs: number;
  readonly key: Key;
  readonly value: Span;
  dedupRecord: DedupRecord | undefined;
}

/** A write's stream, partition and position. */
export type WritePosition = Readonly<Pick<Write, "session" | "partition" | "lsn" | "committedLsn">>;

/**
 * The reason for an owner-initiated write. `use` extends the idle deadlines of used entries, and `tidying`
 * frees invalidated entries.
 */
export type Cause = "use" | "expiry" | "eviction" | "tidying";

/** One write, as the owner passes it to its followers, which must copy the bytes. */
export type OneWrite = Readonly<
  Pick<Write, "kind" | "completes" | "expiresAtMs" | "key" | "value" | "dedupRecord">
> & {
  /** Undefined for a write that a request caused. Not sent to other nodes. */
  readonly cause?: Cause | undefined;
  /** The write's effects, for followers on this node. Valid only in this tick. */
  readonly effects?: readonly Effect[];
  /** The follower, if any, for which it {@link Write.isVisible}. */
  readonly visibleAt?: object | undefined;
  /** No result waits for it yet, so it may wait for further writes to share its message. */
  readonly commitsLater?: boolean;
};

/** An upper bound. The write is smaller if it has the same origin as the previous one. */
export function writeSizeBytes({ key, value, dedupRecord }: OneWrite): number {
  const origin = dedupRecord === undefined ? 0 : dedupRecordBytes + dedupRecord.origin.length;
  return headerBytes + origin + key.length + value.length;
}

/**
 * Encodes a write into `bytes` at `at`, and returns the end offset. `bytes` must have room for it.
 * `originBefore` is the last origin in this message, or empty if there is none.
 */
export function putWrite(
  bytes: Buffer,
  at: number,
  place: WritePosition,
  write: OneWrite,
  originBefore: string,
  isVisible = false,
): number {
  const { kind, key, value, expiresAtMs, dedupRecord } = write;
  let end = putUint32(bytes, at, place.session);
  end = putUint16(bytes, end, place.partition);
  end = putUint48(bytes, end, place.lsn);
  end = putUint48(bytes, end, place.committedLsn);
  bytes[end++] = kind | (write.completes ? completesFlag : 0) | (isVisible ? visibleFlag : 0);
  const isSame = dedupRecord !== undefined && dedupRecord.origin === originBefore;
  bytes[end++] = dedupRecord === undefined ? 0 : isSame ? sameOrigin : dedupRecord.origin.length;
  end = putUint32(bytes, end, key.length);
  end = putUint32(bytes, end, value.length);
  end = bytes.writeDoubleBE(expiresAtMs, end);
  if (dedupRecord !== undefined) {
    end = putUint48(bytes, end, dedupRecord.sequence);
    end = putUint48(bytes, end, dedupRecord.oldest);
    if (!isSame) end += bytes.write(dedupRecord.origin, end, "latin1");
  }
  copyBytes(key.bytes, key.from, key.to, bytes, end);
  end += key.length;
  copyBytes(value.bytes, value.from, value.to, bytes, end);
  return end + value.length;
}

/**
 * Calls `visit` with each write, in order. The write object and its deduplication record are reused between
 * calls. Throws a RangeError if the message is truncated.
 */
export function readWrites(message: Buffer, visit: (write: Write) => void): void {
  const write: Write = {
    session: 0,
    partition: 0,
    lsn: 0,
    committedLsn: 0,
    kind: 0,
    completes: false,
    isVisible: false,
    expiresAtMs: 0,
    key: new Key(),
    value: new Span(),
    dedupRecord: undefined,
  };
  const dedupRecord = { origin: "", sequence: 0, oldest: 0 };
  for (let at = 0; at < message.length;) {
    if (at + headerBytes > message.length) throw new RangeError("truncated write in a message");
    write.session = uint32At(message, at);
    write.partition = uint16At(message, at + 4);
    write.lsn = uint48At(message, at + 6);
    write.committedLsn = uint48At(message, at + 12);
    const kind = message[at + 18]!;
    write.kind = kind & ~(completesFlag | laterFlag | visibleFlag);
    write.isVisible = (kind & visibleFlag) !== 0;
    write.completes = kind >= completesFlag;
    const originLength = message[at + 19]!;
    const keyLength = uint32At(message, at + 20);
    const valueLength = uint32At(message, at + 24);
    // Most entries have no expiry. A real expiry never starts with a zero byte, so decoding can be skipped.
    write.expiresAtMs = message[at + 28] === 0 ? 0 : message.readDoubleBE(at + 28);
    at += headerBytes;
    write.dedupRecord = undefined;
    if (originLength > 0) {
      dedupRecord.sequence = uint48At(message, at);
      dedupRecord.oldest = uint48At(message, at + 6);
      at += dedupRecordBytes;
      if (originLength !== sameOrigin) {
        dedupRecord.origin = message.toString("latin1", at, at + originLength);
        at += originLength;
      } else if (dedupRecord.origin === "")
        throw new RangeError("a write refers to a missing earlier origin");
      write.dedupRecord = dedupRecord;
    }
    if ((kind & laterFlag) !== 0) at += 2 + message.readUInt16BE(at);
    const keyEnd = at + keyLength;
    const valueEnd = keyEnd + valueLength;
    if (valueEnd > message.length) throw new RangeError("truncated write in a message");
    write.key.of(message, at, keyEnd);
    write.value.of(message, keyEnd, valueEnd);
    at = valueEnd;
    visit(write);
  }
}

/** Why a replica refused a stream's writes. */
export const Refusal = {
  /** The node has no replica for this stream, or knows of an owner with a later epoch. */
  void: 1,
  /** An earlier write is missing. The owner must resend everything after the last acknowledged write. */
  gap: 2,
} as const;

export const allAccepted: Buffer = Buffer.alloc(0);

/** u32 session and u8 {@link Refusal} for each refused stream. All other streams were accepted in full. */
export function encodeRefusals(refusals: ReadonlyMap<number, number>): Buffer {
  if (refusals.size === 0) return allAccepted;
  const answer = Buffer.allocUnsafe(5 * refusals.size);
  let at = 0;
  for (const [session, refusal] of refusals) {
    at = answer.writeUInt32BE(session, at);
    at = answer.writeUInt8(refusal, at);
  }
  return answer;
}

export function decodeRefusals(answer: Buffer): Map<number, number> {
  const refusals = new Map<number, number>();
  for (let at = 0; at + 5 <= answer.length; at += 5)
    refusals.set(answer.readUInt32BE(at), answer.readUInt8(at + 4));
  return refusals;
}

/**
 * Writes on their way from an owner to a backup: many in one message, of any partitions. All integers are big-endian.
 *
 * One write: u32 session, u16 partition, u48 lsn, u48 settled, u8 kind (with {@link completesFlag} and {@link laterFlag}), u8 length of the origin, u32 key length, u32 value
 * length, f64 expiry; if there is an origin: u48 sequence, u48 oldest, origin; with `laterFlag`: u16 length
 * and as many bytes; key, value. A length of 255 stands for the
 * origin of the write with one before, in the same message: most come from the same few routers.
 */

import { putUint16, putUint32, putUint48, uint16At, uint32At, uint48At } from "../../storage/big-endian.ts";
import { copyBytes, Key, Span } from "../../storage/span.ts";
import type { Effect } from "../keyspace/effects.ts";

/** Beside those of `EffectKind`: several changes at once, under the first one's key; the value is of `encodeEffects`. */
export const runKind = 4;

const headerBytes = 36;
const receiptBytes = 12;
const sameOrigin = 255;
/** Added to the kind of a write that {@link Write.completes}. */
const completesFlag = 0x80;
/** The same, if there are fields that a later release adds: they are passed over. */
const laterFlag = 0x40;
/** The same, for a write that {@link Write.isVisible}. Only sent to a replica that has asked for a read lease. */
const visibleFlag = 0x20;

/** By what a router that sends a write again is told that it was carried out. */
export interface DedupRecord {
  /** The router's incarnation: 1 to 254 characters of Latin-1. */
  readonly origin: string;
  /** See `Sending`. */
  readonly sequence: number;
  readonly oldest: number;
  /** See `SentRequest`. It stays on the owner. */
  readonly keepsResult?: boolean | undefined;
}

/** One write, as the receiver reads it. Key and value are spans of the message. */
export interface Write {
  session: number;
  partition: number;
  /** The number of the write in its partition: one more than that of the write before. */
  lsn: number;
  /** Every write up to this one is on all backups. */
  settled: number;
  kind: number;
  /** Once this backup has it, every copy does that must, and its receipt is of this node's own router: no answer of the owner is needed. */
  completes: boolean;
  /** This replica may show it to readers on arrival: it waits for no other follower, near cache or slot lock. */
  isVisible: boolean;
  expiresAtMs: number;
  readonly key: Key;
  readonly value: Span;
  receipt: DedupRecord | undefined;
}

/** Where a write belongs. */
export type WritePlace = Readonly<Pick<Write, "session" | "partition" | "lsn" | "settled">>;

/** Why an owner writes something that nobody has asked for. `use`: entries live on as they were used; `tidying`: what invalidations have ended goes. */
export type Cause = "use" | "expiry" | "eviction" | "tidying";

/** One write, as the owner hands it over. The bytes are copied. */
export type OneWrite = Readonly<
  Pick<Write, "kind" | "completes" | "expiresAtMs" | "key" | "value" | "receipt">
> & {
  /** Undefined: a request. It stays on this node. */
  readonly cause?: Cause | undefined;
  /** What an owner's write consists of, for followers on this node; valid in this turn. */
  readonly effects?: readonly Effect[];
  /** The follower, if any, for which it {@link Write.isVisible}. */
  readonly visibleAt?: object | undefined;
  /** No result waits for it yet, so it may wait for further writes to share its message. */
  readonly commitsLater?: boolean;
};

/** At most: less if the origin is the same as that of the write before. */
export function writeSizeBytes({ key, value, receipt }: OneWrite): number {
  const origin = receipt === undefined ? 0 : receiptBytes + receipt.origin.length;
  return headerBytes + origin + key.length + value.length;
}

/**
 * Writes one write at `at` into `bytes`, which has room for it; returns where it ends. `originBefore`: that of the last write
 * with a receipt in this message; empty if there is none.
 */
export function putWrite(
  bytes: Buffer,
  at: number,
  place: WritePlace,
  write: OneWrite,
  originBefore: string,
  isVisible = false,
): number {
  const { kind, key, value, expiresAtMs, receipt } = write;
  let end = putUint32(bytes, at, place.session);
  end = putUint16(bytes, end, place.partition);
  end = putUint48(bytes, end, place.lsn);
  end = putUint48(bytes, end, place.settled);
  bytes[end++] = kind | (write.completes ? completesFlag : 0) | (isVisible ? visibleFlag : 0);
  const isSame = receipt !== undefined && receipt.origin === originBefore;
  bytes[end++] = receipt === undefined ? 0 : isSame ? sameOrigin : receipt.origin.length;
  end = putUint32(bytes, end, key.length);
  end = putUint32(bytes, end, value.length);
  end = bytes.writeDoubleBE(expiresAtMs, end);
  if (receipt !== undefined) {
    end = putUint48(bytes, end, receipt.sequence);
    end = putUint48(bytes, end, receipt.oldest);
    if (!isSame) end += bytes.write(receipt.origin, end, "latin1");
  }
  copyBytes(key.bytes, key.from, key.to, bytes, end);
  end += key.length;
  copyBytes(value.bytes, value.from, value.to, bytes, end);
  return end + value.length;
}

/**
 * Calls `visit` with each write, in order; the object, and that of the receipt, is the same every time. Throws a RangeError if
 * they end within one.
 */
export function readWrites(message: Buffer, visit: (write: Write) => void): void {
  const write: Write = {
    session: 0,
    partition: 0,
    lsn: 0,
    settled: 0,
    kind: 0,
    completes: false,
    isVisible: false,
    expiresAtMs: 0,
    key: new Key(),
    value: new Span(),
    receipt: undefined,
  };
  const receipt = { origin: "", sequence: 0, oldest: 0 };
  for (let at = 0; at < message.length; ) {
    if (at + headerBytes > message.length) throw new RangeError("truncated write in a message");
    write.session = uint32At(message, at);
    write.partition = uint16At(message, at + 4);
    write.lsn = uint48At(message, at + 6);
    write.settled = uint48At(message, at + 12);
    const kind = message[at + 18]!;
    write.kind = kind & ~(completesFlag | laterFlag | visibleFlag);
    write.isVisible = (kind & visibleFlag) !== 0;
    write.completes = kind >= completesFlag;
    const originLength = message[at + 19]!;
    const keyLength = uint32At(message, at + 20);
    const valueLength = uint32At(message, at + 24);
    // No expiry begins with a zero, and most entries have none.
    write.expiresAtMs = message[at + 28] === 0 ? 0 : message.readDoubleBE(at + 28);
    at += headerBytes;
    write.receipt = undefined;
    if (originLength > 0) {
      receipt.sequence = uint48At(message, at);
      receipt.oldest = uint48At(message, at + 6);
      at += receiptBytes;
      if (originLength !== sameOrigin) {
        receipt.origin = message.toString("latin1", at, at + originLength);
        at += originLength;
      } else if (receipt.origin === "") throw new RangeError("a write refers to a missing earlier origin");
      write.receipt = receipt;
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

/** Why writes of a partition were not taken. */
export const Refusal = {
  /** No copy is here that this stream belongs to, or an owner of a later epoch is known. */
  void: 1,
  /** A write before them is missing: send again from the last confirmed one on. */
  gap: 2,
} as const;

export const allTaken: Buffer = Buffer.alloc(0);

/** u32 session and u8 {@link Refusal} of each stream that was refused; every other was taken whole. */
export function encodeRefusals(refusals: ReadonlyMap<number, number>): Buffer {
  if (refusals.size === 0) return allTaken;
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

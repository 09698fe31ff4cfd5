/**
 * What one node sends another in one request: changed subscriber counts and published messages. Integers are big-endian.
 *
 *     u8 request type | u8 flags | u48 sequence | u16 number of counts
 *     counts:   u32 subscribers | u16 length | topic key
 *     messages: u32 length | encoded publication
 */
import { copyBytes } from "../../storage/span.ts";

/** The first byte of a request. */
export const RequestType = {
  batch: 0,
  /** A PUBSUB query. The rest is JSON. */
  question: 1,
  /** Answered once the sender has every message that the receiver has counted for it. */
  flush: 2,
  /** See `lost-topics.ts`. The rest is JSON. */
  loss: 3,
} as const;

export const BatchFlag = {
  /** The counts begin a snapshot, which replaces all earlier ones. */
  snapshot: 1,
  /** Further batches continue the snapshot. */
  incomplete: 2,
  /** The sender has more subscriptions than it announces. */
  overflowed: 4,
} as const;

/** The reply's only byte. */
export const BatchReply = { ok: 0, snapshotNeeded: 1 } as const;

export type TopicCount = readonly [key: string, subscribers: number];

export interface Batch {
  readonly flags: number;
  /** Grows with each new batch of a sender's incarnation. */
  readonly sequence: number;
  readonly counts: readonly TopicCount[];
  readonly messages: readonly Buffer[];
}

const sequenceBytes = 6;
const flagsAt = 1;
const sequenceAt = 2;
const countsAt = sequenceAt + sequenceBytes;
const headerBytes = countsAt + 2;
const countHeaderBytes = 6;
const messageHeaderBytes = 4;

export function encodeBatch({ flags, sequence, counts, messages }: Batch): Buffer {
  let sizeBytes = headerBytes;
  for (const [key] of counts) sizeBytes += countHeaderBytes + key.length;
  for (const { length } of messages) sizeBytes += messageHeaderBytes + length;
  const bytes = Buffer.allocUnsafe(sizeBytes);
  let at = bytes.writeUInt8(RequestType.batch);
  at = bytes.writeUInt8(flags, at);
  at = bytes.writeUIntBE(sequence, at, sequenceBytes);
  at = bytes.writeUInt16BE(counts.length, at);
  for (const [key, subscribers] of counts) {
    at = bytes.writeUInt32BE(subscribers, at);
    at = bytes.writeUInt16BE(key.length, at);
    at += bytes.write(key, at, "latin1");
  }
  for (const message of messages) {
    at = bytes.writeUInt32BE(message.length, at);
    copyBytes(message, 0, message.length, bytes, at);
    at += message.length;
  }
  return bytes;
}

/** The messages are views of `bytes`. */
export function decodeBatch(bytes: Buffer): Batch {
  const counts: TopicCount[] = [];
  const messages: Buffer[] = [];
  let at = headerBytes;
  for (let left = bytes.readUInt16BE(countsAt); left > 0; left--) {
    const end = at + countHeaderBytes + bytes.readUInt16BE(at + 4);
    counts.push([bytes.toString("latin1", at + countHeaderBytes, end), bytes.readUInt32BE(at)]);
    at = end;
  }
  while (at < bytes.length) {
    const end = at + messageHeaderBytes + bytes.readUInt32BE(at);
    messages.push(bytes.subarray(at + messageHeaderBytes, end));
    at = end;
  }
  return {
    flags: bytes.readUInt8(flagsAt),
    sequence: bytes.readUIntBE(sequenceAt, sequenceBytes),
    counts,
    messages,
  };
}

/** What readers with near copies and the owners of the entries tell each other. */
import { RingcacheError } from "../../base/errors.ts";
import type { PeerAddress, PeerIdentity } from "../../peers/messages.ts";

/** A partition's keys are told apart by their hash: so many places there are. */
export const placesPerPartition = 4_096;
/** In place of one: all of the partition. */
export const everyPlace: number = placesPerPartition;

export const NearMessage = { renew: 1, drop: 2, reign: 3, introduce: 4 } as const;

/** What a reader is told instead of for how long it may go on. */
export const Renewal = {
  /** Not now: it hasn't confirmed what it was told to drop, or the owner may not serve. */
  later: 0,
  /** The owner doesn't know these copies any more: they mean nothing. */
  unknown: -1,
} as const;

/** A reader asks for its lease. */
export interface RenewRequest {
  readonly session: number;
  /** There are no copies yet. */
  readonly isNew: boolean;
  /** Nobody waits for it to drop its copies. */
  readonly isEventual: boolean;
  /** Keys that it has answered for since: the owner is to count them as used. */
  readonly used: readonly Buffer[];
}

const renewHeadBytes = 10;

/** u8 {@link NearMessage}, f64 session, u8 flags; then, per key, u16 length and bytes. */
export function encodeRenewRequest({ session, isNew, isEventual, used }: RenewRequest): Buffer {
  const sizeBytes = used.reduce((sum, { length }) => sum + 2 + length, renewHeadBytes);
  const bytes = Buffer.allocUnsafe(sizeBytes);
  bytes[0] = NearMessage.renew;
  bytes.writeDoubleBE(session, 1);
  bytes[9] = (isNew ? 1 : 0) | (isEventual ? 2 : 0);
  let at = renewHeadBytes;
  for (const key of used) {
    at = bytes.writeUInt16BE(key.length, at);
    bytes.set(key, at);
    at += key.length;
  }
  return bytes;
}

/** The keys are views of `bytes`. Throws a RangeError if these end within it. */
export function decodeRenewRequest(bytes: Buffer): RenewRequest {
  const used: Buffer[] = [];
  for (let at = renewHeadBytes; at < bytes.length; ) {
    const from = at + 2;
    at = from + bytes.readUInt16BE(at);
    if (at > bytes.length) throw new RangeError("truncated key in a message");
    used.push(bytes.subarray(from, at));
  }
  const flags = bytes.readUInt8(9);
  return { session: bytes.readDoubleBE(1), isNew: (flags & 1) !== 0, isEventual: (flags & 2) !== 0, used };
}

/** i16: for how many milliseconds, or a {@link Renewal}. */
export function encodeRenewal(leaseMs: number): Buffer {
  const bytes = Buffer.allocUnsafe(2);
  bytes.writeInt16BE(leaseMs);
  return bytes;
}

export function decodeRenewal(bytes: Buffer): number {
  return bytes.readInt16BE(0);
}

/** A place of a partition, or {@link everyPlace}, as one number. */
export function placeOf(partition: number, place: number): number {
  return partition * (placesPerPartition + 1) + place;
}

/** What {@link placeOf} was given. */
export function partsOfPlace(place: number): { partition: number; place: number } {
  const within = place % (placesPerPartition + 1);
  return { partition: (place - within) / (placesPerPartition + 1), place: within };
}

/** u8 {@link NearMessage}, then u32 each: places to drop, or partitions that begin a reign. */
export function encodeDrops(
  message: typeof NearMessage.drop | typeof NearMessage.reign,
  numbers: readonly number[],
): Buffer {
  const bytes = Buffer.allocUnsafe(1 + 4 * numbers.length);
  let at = bytes.writeUInt8(message);
  for (const number of numbers) at = bytes.writeUInt32BE(number, at);
  return bytes;
}

/** u8 {@link NearMessage}, then JSON: the clients' ids and incarnations. */
export function encodeIntroduction(clients: readonly PeerIdentity[]): Buffer {
  const named = clients.map(({ id, incarnation }) => ({ id, incarnation }));
  return Buffer.concat([Buffer.of(NearMessage.introduce), Buffer.from(JSON.stringify(named))]);
}

/** Nobody can connect to a client: calls to it go over the connection that it has made. */
export function decodeIntroduction(bytes: Buffer): PeerAddress[] {
  const named = JSON.parse(bytes.toString("utf8", 1)) as readonly PeerIdentity[];
  return named.map(({ id, incarnation }) => ({ id, incarnation, host: "", port: 0 }));
}

export function decodeDrops(bytes: Buffer): number[] {
  if (bytes.length % 4 !== 1)
    throw new RingcacheError("FRAME_INVALID", "truncated near-cache invalidation list");
  return Array.from({ length: (bytes.length - 1) / 4 }, (_, i) => bytes.readUInt32BE(1 + 4 * i));
}

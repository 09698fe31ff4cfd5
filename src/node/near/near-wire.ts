/** The wire format of messages between near caches and partition owners. */
import { RingcacheError } from "../../base/errors.ts";
import type { PeerAddress, PeerIdentity } from "../../peers/messages.ts";
import { type Hint, hintBytes, putHint, readHints } from "../protocol/hint-wire.ts";

/** The number of hash buckets in which a partition's reads are tracked. */
export const bucketsPerPartition = 4_096;
/** A special bucket number that means the whole partition. */
export const allBuckets: number = bucketsPerPartition;
/** A reader invalidates buckets together whose IDs are equal modulo this number. */
export const trackedBucketsMax = 65_536;

export const NearMessage = { renew: 1, drop: 2, ownershipEpoch: 3, introduce: 4, release: 5 } as const;

/** Replies to a renewal request that refuse the lease. Any other reply is the lease's duration. */
export const Renewal = {
  /** Retry later: the reader hasn't acknowledged an invalidation, or the owner may not serve. */
  later: 0,
  /** The owner no longer knows the session, so its entries are invalid. */
  unknown: -1,
} as const;

/** A reader's request to start or renew its lease. */
export interface RenewRequest {
  readonly session: number;
  /** The session has no entries yet. */
  readonly isNew: boolean;
  /** Writes don't wait for this reader to acknowledge invalidations. */
  readonly isEventual: boolean;
  /** The entries that were served from the near cache since the last request. */
  readonly hints: readonly Hint[];
}

const renewHeadBytes = 10;
/** 0.9.0 reads the hints only with `hasHints`. */
const RenewFlag = { isNew: 1, isEventual: 2, hasHints: 4 } as const;

/** u8 {@link NearMessage}, f64 session, u8 {@link RenewFlag}, then the hints. */
export function encodeRenewRequest({ session, isNew, isEventual, hints }: RenewRequest): Buffer {
  const bytes = Buffer.allocUnsafe(renewHeadBytes + hints.length * hintBytes);
  bytes[0] = NearMessage.renew;
  bytes.writeDoubleBE(session, 1);
  bytes[9] =
    (isNew ? RenewFlag.isNew : 0) |
    (isEventual ? RenewFlag.isEventual : 0) |
    (hints.length > 0 ? RenewFlag.hasHints : 0);
  let at = renewHeadBytes;
  for (const { partition, hash } of hints) at = putHint(bytes, at, partition, hash);
  return bytes;
}

/** Throws a RangeError if truncated. */
export function decodeRenewRequest(bytes: Buffer): RenewRequest {
  const flags = bytes.readUInt8(9);
  const hints: Hint[] = [];
  readHints(bytes.subarray(renewHeadBytes), (partition, hash) => hints.push({ partition, hash }));
  return {
    session: bytes.readDoubleBE(1),
    isNew: (flags & RenewFlag.isNew) !== 0,
    isEventual: (flags & RenewFlag.isEventual) !== 0,
    hints,
  };
}

/** u8 {@link NearMessage}, f64 session: the reader has no usable entries left. */
export function encodeRelease(session: number): Buffer {
  const bytes = Buffer.allocUnsafe(9);
  bytes.writeDoubleBE(session, bytes.writeUInt8(NearMessage.release));
  return bytes;
}

/** Returns the session. */
export function decodeRelease(bytes: Buffer): number {
  return bytes.readDoubleBE(1);
}

/** i16: the lease's duration in milliseconds, or a {@link Renewal}. */
export function encodeRenewal(leaseMs: number): Buffer {
  const bytes = Buffer.allocUnsafe(2);
  bytes.writeInt16BE(leaseMs);
  return bytes;
}

export function decodeRenewal(bytes: Buffer): number {
  return bytes.readInt16BE(0);
}

/** Combines a partition and one of its buckets, or {@link allBuckets}, into a bucket ID. */
export function bucketIdOf(partition: number, bucket: number): number {
  return partition * (bucketsPerPartition + 1) + bucket;
}

/** Above all bucket IDs, and a multiple of {@link trackedBucketsMax}. */
const firstHashedPlace = 2 ** 48;

/** The `Found.place` of an entry. It equals the bucket ID modulo {@link trackedBucketsMax}. */
export function placeOf(bucketId: number, hash: number): number {
  return firstHashedPlace + (hash >>> 0) * trackedBucketsMax + (bucketId % trackedBucketsMax);
}

/** Undefined if the place is a plain bucket ID, from an owner of 0.9.0 that hasn't seen the feature level rise yet. */
export function hashInPlace(place: number): number | undefined {
  return place < firstHashedPlace ? undefined : ((place - firstHashedPlace) / trackedBucketsMax) | 0;
}

/** The inverse of {@link bucketIdOf}. */
export function splitBucketId(bucket: number): { partition: number; bucket: number } {
  const within = bucket % (bucketsPerPartition + 1);
  return { partition: (bucket - within) / (bucketsPerPartition + 1), bucket: within };
}

/** u8 {@link NearMessage}, then a list of u32: bucket IDs to invalidate, or partitions that have a new owner. */
export function encodeDrops(
  message: typeof NearMessage.drop | typeof NearMessage.ownershipEpoch,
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

/** The addresses are empty because clients accept no connections. Calls use the connection that the client opened. */
export function decodeIntroduction(bytes: Buffer): PeerAddress[] {
  const named = JSON.parse(bytes.toString("utf8", 1)) as readonly PeerIdentity[];
  return named.map(({ id, incarnation }) => ({ id, incarnation, host: "", port: 0 }));
}

export function decodeDrops(bytes: Buffer): number[] {
  if (bytes.length % 4 !== 1)
    throw new RingcacheError("FRAME_INVALID", "truncated near-cache invalidation list");
  return Array.from({ length: (bytes.length - 1) / 4 }, (_, i) => bytes.readUInt32BE(1 + 4 * i));
}

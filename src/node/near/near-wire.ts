/** The wire format of messages between near caches and partition owners. */
import { RingcacheError } from "../../base/errors.ts";
import type { PeerAddress, PeerIdentity } from "../../peers/messages.ts";

/** The number of hash buckets in which a partition's reads are tracked. */
export const bucketsPerPartition = 4_096;
/** A special bucket number that means the whole partition. */
export const allBuckets: number = bucketsPerPartition;
/** A reader invalidates buckets together whose IDs are equal modulo this number. */
export const trackedBucketsMax = 65_536;

export const NearMessage = { open: 1, drop: 2, revoke: 3, introduce: 4, release: 5 } as const;

/** The one-byte replies to an {@link OpenRequest}. */
export const Opened = {
  /** Retry later: the reader hasn't acknowledged an invalidation, or the owner doesn't know it or its sponsors yet. */
  later: 0,
  confirmed: 1,
  /** The owner no longer knows the session, so its entries are invalid. */
  unknown: 2,
} as const;

/** A reader's request to start a session, to resume it after a note, or to change its sponsors. */
export interface OpenRequest {
  readonly session: number;
  /** Counts the session's requests. */
  readonly number: number;
  /** The session has no entries yet. */
  readonly isNew: boolean;
  /** Writes don't wait for this reader to acknowledge invalidations. */
  readonly isEventual: boolean;
  /** Incarnations. From this request on, the leases of no other member are valid for the session. */
  readonly sponsors: readonly string[];
}

/** u8 {@link NearMessage}, then JSON. */
export function encodeOpenRequest(request: OpenRequest): Buffer {
  return Buffer.concat([Buffer.of(NearMessage.open), Buffer.from(JSON.stringify(request))]);
}

export function decodeOpenRequest(bytes: Buffer): OpenRequest {
  return JSON.parse(bytes.toString("utf8", 1));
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

export function hashInPlace(place: number): number {
  return ((place - firstHashedPlace) / trackedBucketsMax) | 0;
}

/** The inverse of {@link bucketIdOf}. */
export function splitBucketId(bucket: number): { partition: number; bucket: number } {
  const within = bucket % (bucketsPerPartition + 1);
  return { partition: (bucket - within) / (bucketsPerPartition + 1), bucket: within };
}

/** u8 {@link NearMessage}, then a list of u32: bucket IDs to invalidate, or partitions whose reads are revoked. */
export function encodeDrops(
  message: typeof NearMessage.drop | typeof NearMessage.revoke,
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

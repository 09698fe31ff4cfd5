/**
 * The wire format of messages between an owner and a replica that serves reads. Integers are big-endian.
 *
 *     lease request  per partition: u16 partition, u32 session
 *     lease reply    u16 milliseconds; per leased partition: its watermark, f64 the partition's time
 *     watermarks     per partition: u16 partition, u32 session, u48 visible LSN
 *     hints          see `node/protocol/hint-wire.ts`
 */
import { putUint16, putUint32, putUint48, uint16At, uint32At, uint48At } from "../../base/big-endian.ts";

/** A replica, named by the session of its sync. */
export interface ReplicaRef {
  readonly partition: number;
  readonly session: number;
}

export interface Watermark extends ReplicaRef {
  readonly visible: number;
}

export interface PartitionLease extends Watermark {
  /** The time on the clock that the owner uses for expiry. */
  readonly nowMs: number;
}

const replicaRefBytes = 6;
const watermarkBytes = 12;
const partitionLeaseBytes = 20;

export function encodeLeaseRequest(replicas: readonly ReplicaRef[]): Buffer {
  const bytes = Buffer.allocUnsafe(replicaRefBytes * replicas.length);
  for (const [i, held] of replicas.entries()) putReplicaRef(bytes, replicaRefBytes * i, held);
  return bytes;
}

export function decodeLeaseRequest(bytes: Buffer): ReplicaRef[] {
  return each(bytes, 0, replicaRefBytes, (at) => ({
    partition: uint16At(bytes, at),
    session: uint32At(bytes, at + 2),
  }));
}

export function encodeLeaseReply(leaseMs: number, leases: readonly PartitionLease[]): Buffer {
  const bytes = Buffer.allocUnsafe(2 + partitionLeaseBytes * leases.length);
  let at = putUint16(bytes, 0, leaseMs);
  for (const lease of leases) at = bytes.writeDoubleBE(lease.nowMs, putWatermark(bytes, at, lease));
  return bytes;
}

export function decodeLeaseReply(bytes: Buffer): { leaseMs: number; leases: PartitionLease[] } {
  const leases = each(bytes, 2, partitionLeaseBytes, (at) => ({
    ...watermarkAt(bytes, at),
    nowMs: bytes.readDoubleBE(at + watermarkBytes),
  }));
  return { leaseMs: bytes.readUInt16BE(0), leases };
}

export function encodeWatermarks(watermarks: readonly Watermark[]): Buffer {
  const bytes = Buffer.allocUnsafe(watermarkBytes * watermarks.length);
  let at = 0;
  for (const watermark of watermarks) at = putWatermark(bytes, at, watermark);
  return bytes;
}

export function decodeWatermarks(bytes: Buffer): Watermark[] {
  return each(bytes, 0, watermarkBytes, (at) => watermarkAt(bytes, at));
}

/** Returns the end offset. */
function putReplicaRef(bytes: Buffer, at: number, { partition, session }: ReplicaRef): number {
  return putUint32(bytes, putUint16(bytes, at, partition), session);
}

function putWatermark(bytes: Buffer, at: number, watermark: Watermark): number {
  return putUint48(bytes, putReplicaRef(bytes, at, watermark), watermark.visible);
}

function watermarkAt(bytes: Buffer, at: number): Watermark {
  return {
    partition: uint16At(bytes, at),
    session: uint32At(bytes, at + 2),
    visible: uint48At(bytes, at + replicaRefBytes),
  };
}

function each<T>(bytes: Buffer, from: number, sizeBytes: number, read: (at: number) => T): T[] {
  const items: T[] = [];
  for (let at = from; at + sizeBytes <= bytes.length; at += sizeBytes) items.push(read(at));
  return items;
}

/**
 * The wire format of messages between an owner and a replica that serves reads. Integers are big-endian.
 *
 *     request     per partition: u16 partition, u32 session
 *     rights      per partition that may be read: its watermark, f64 the partition's time
 *     watermarks  per partition: u16 partition, u32 session, u48 visible LSN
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

export interface ReadRight extends Watermark {
  /** The time on the clock that the owner uses for expiry. */
  readonly nowMs: number;
}

const replicaRefBytes = 6;
const watermarkBytes = 12;
const rightBytes = 20;

export function encodeReplicaRefs(replicas: readonly ReplicaRef[]): Buffer {
  const bytes = Buffer.allocUnsafe(replicaRefBytes * replicas.length);
  for (const [i, held] of replicas.entries()) putReplicaRef(bytes, replicaRefBytes * i, held);
  return bytes;
}

export function decodeReplicaRefs(bytes: Buffer): ReplicaRef[] {
  return each(bytes, replicaRefBytes, (at) => ({
    partition: uint16At(bytes, at),
    session: uint32At(bytes, at + 2),
  }));
}

export function encodeRights(rights: readonly ReadRight[]): Buffer {
  const bytes = Buffer.allocUnsafe(rightBytes * rights.length);
  let at = 0;
  for (const right of rights) at = bytes.writeDoubleBE(right.nowMs, putWatermark(bytes, at, right));
  return bytes;
}

export function decodeRights(bytes: Buffer): ReadRight[] {
  return each(bytes, rightBytes, (at) => ({
    ...watermarkAt(bytes, at),
    nowMs: bytes.readDoubleBE(at + watermarkBytes),
  }));
}

export function encodeWatermarks(watermarks: readonly Watermark[]): Buffer {
  const bytes = Buffer.allocUnsafe(watermarkBytes * watermarks.length);
  let at = 0;
  for (const watermark of watermarks) at = putWatermark(bytes, at, watermark);
  return bytes;
}

export function decodeWatermarks(bytes: Buffer): Watermark[] {
  return each(bytes, watermarkBytes, (at) => watermarkAt(bytes, at));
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

function each<T>(bytes: Buffer, sizeBytes: number, read: (at: number) => T): T[] {
  const items: T[] = [];
  for (let at = 0; at + sizeBytes <= bytes.length; at += sizeBytes) items.push(read(at));
  return items;
}

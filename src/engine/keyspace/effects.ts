/**
 * Effects are the changes that a request makes to entries. The effects and result of an atomic batch are
 * encoded as one write, so a replica receives all of them or none. All integers are big-endian.
 */
import { transitBuffer } from "../../base/transit-buffer.ts";
import { copyBytes, Key, Span, spanOf } from "../../storage/span.ts";
import type { Operation } from "./operation.ts";

/** How an entry has changed. The numbers are on the wire. */
export const EffectKind = {
  /** Sets the entry's value and expiry. */
  set: 1,
  delete: 2,
  /**
   * Changes the expiry. The value is empty, or {@link alreadyChanged} if an earlier effect of the same write changed
   * the entry.
   */
  touch: 3,
  // 4: see `atomicBatchKind`.
  /** Changes part of the value and keeps the expiry: see {@link patchOf}. */
  patch: 5,
  /** Like `set`, for an entry with flags, which precede the value as a u32. */
  setFlagged: 6,
  /** Like `patch`, for an entry that an earlier effect of the same write changed. */
  patchMore: 8,
  /** Removes many entries or marks them stale: see `storage/invalidations.ts`. Has no key. */
  invalidate: 7,
} as const;

export const alreadyChanged: Span = spanOf(Buffer.of(1));

export const patchHeaderBytes = 8;

/** Encodes a patch: u32 offset of the first changed byte, u32 number of bytes removed, then the replacement bytes. */
export function patchSpan(place: number, removed: number, { bytes, from, to }: Span): Span {
  const patch = Buffer.allocUnsafe(patchHeaderBytes + to - from);
  patch.writeUInt32BE(place, 0);
  patch.writeUInt32BE(removed, 4);
  copyBytes(bytes, from, to, patch, patchHeaderBytes);
  return spanOf(patch);
}

/** Replaces `removed` bytes at offset `place` with `bytes`. */
export interface Patch {
  readonly place: number;
  readonly removed: number;
  readonly bytes: Buffer;
}

/** A copy of the value with the patches applied. */
export function patched(value: Buffer, patches: readonly Patch[]): Buffer {
  let result = Buffer.from(value);
  for (const { place, removed, bytes } of patches) {
    if (removed === bytes.length) result.set(bytes, place);
    else result = Buffer.concat([result.subarray(0, place), bytes, result.subarray(place + removed)]);
  }
  return result;
}

export function patchOf({ buffer }: Span): Patch {
  const [place, removed] = [buffer.readUInt32BE(0), buffer.readUInt32BE(4)];
  return { place, removed, bytes: buffer.subarray(patchHeaderBytes) };
}

/**
 * A change to one entry, with the resulting data. It borrows the operation's bytes, so it is valid only in
 * the current tick.
 */
export interface Effect {
  /** An {@link EffectKind}. */
  readonly kind: number;
  readonly key: Key;
  readonly value: Span;
  readonly expiresAtMs: number;
  /** The operation that caused the change; absent if the node itself did. Not sent over the wire. */
  readonly by?: Operation;
}

export function deletionOf(key: Key): Effect {
  return { kind: EffectKind.delete, key, value: nothing, expiresAtMs: 0 };
}

const nothing = new Span();

/** u8 kind, u32 key length, u32 value length, f64 expiry; key, value. */
const headerBytes = 17;

/** Format: u32 length of the encoded result, the result, then the effects. */
export function encodeEffects(answer: Buffer, effects: readonly Effect[]): Buffer {
  let sizeBytes = 4 + answer.length;
  for (const { key, value } of effects) sizeBytes += headerBytes + key.length + value.length;
  const bytes = transitBuffer(sizeBytes, Buffer.allocUnsafe);
  let at = bytes.writeUInt32BE(answer.length, 0);
  bytes.set(answer, at);
  at += answer.length;
  for (const { kind, key, value, expiresAtMs } of effects) {
    bytes[at] = kind;
    bytes.writeUInt32BE(key.length, at + 1);
    bytes.writeUInt32BE(value.length, at + 5);
    bytes.writeDoubleBE(expiresAtMs, at + 9);
    copyBytes(key.bytes, key.from, key.to, bytes, at + headerBytes);
    copyBytes(value.bytes, value.from, value.to, bytes, at + headerBytes + key.length);
    at += headerBytes + key.length + value.length;
  }
  return bytes;
}

/** Returns views into `bytes`. Throws a RangeError if an effect is truncated. */
export function decodeEffects(bytes: Buffer): { answer: Buffer; effects: Effect[] } {
  let at = 4 + bytes.readUInt32BE(0);
  const answer = bytes.subarray(4, at);
  const effects: Effect[] = [];
  while (at < bytes.length) {
    const keyFrom = at + headerBytes;
    const valueFrom = keyFrom + bytes.readUInt32BE(at + 1);
    const end = valueFrom + bytes.readUInt32BE(at + 5);
    if (end > bytes.length) throw new RangeError("truncated effect in a write");
    const expiresAtMs = bytes.readDoubleBE(at + 9);
    const key = new Key().of(bytes, keyFrom, valueFrom);
    effects.push({ kind: bytes[at]!, key, value: new Span().of(bytes, valueFrom, end), expiresAtMs });
    at = end;
  }
  return { answer, effects };
}

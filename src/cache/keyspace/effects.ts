/** A run's changes and answer as one write to the backups: they get all of it or nothing. All integers are big-endian. */
import { copyBytes, Key, Span, spanOf } from "../../storage/span.ts";
import type { Operation } from "./operation.ts";

/** How an entry has changed. The numbers are on the wire. */
export const EffectKind = {
  /** It has this value and expiry now. */
  set: 1,
  delete: 2,
  /** It has another expiry. The value is empty, or {@link again} if an earlier effect of the same write has changed the entry. */
  touch: 3,
  // 4: see `runKind`.
  /** A part of its value has changed: see {@link patchOf}. Its expiry stays. From feature level {@link patchLevel} on. */
  patch: 5,
  /** As `set`, of an entry that has flags: u32 in front of the value. From feature level 2 on. */
  setFlagged: 6,
  /** As `patch`, of an entry that an earlier effect of the same write has changed. */
  patchMore: 8,
  /** Many entries are no more, or stale; see `storage/invalidations.ts`. About no key. From feature level 2 on. */
  invalidate: 7,
} as const;

export const again: Span = spanOf(Buffer.of(1));

/** The feature level from which on a follower may be told of a part instead of a whole value. */
export const patchLevel = 2;
export const patchHeaderBytes = 8;

/** The value of a patch: u32 place of the first byte that has changed, u32 how many from there on are no more, then those in their place. */
export function patchSpan(place: number, removed: number, { bytes, from, to }: Span): Span {
  const patch = Buffer.allocUnsafe(patchHeaderBytes + to - from);
  patch.writeUInt32BE(place, 0);
  patch.writeUInt32BE(removed, 4);
  copyBytes(bytes, from, to, patch, patchHeaderBytes);
  return spanOf(patch);
}

/** Puts `bytes` in place of `removed` bytes from `place` on. */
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

/** A change of one entry, with what it results in. Its bytes are those of the operation: valid in its turn. */
export interface Effect {
  /** Of {@link EffectKind}. */
  readonly kind: number;
  readonly key: Key;
  readonly value: Span;
  readonly expiresAtMs: number;
  /** What has made it, where it was made; absent: the node itself. Not on the wire. */
  readonly by?: Operation;
}

/** The entry is no more. */
export function deletionOf(key: Key): Effect {
  return { kind: EffectKind.delete, key, value: nothing, expiresAtMs: 0 };
}

const nothing = new Span();

/** u8 kind, u32 key length, u32 value length, f64 expiry; key, value. */
const headerBytes = 17;

/** u32 length of the answer, the answer, then the effects. */
export function encodeEffects(answer: Buffer, effects: readonly Effect[]): Buffer {
  let sizeBytes = 4 + answer.length;
  for (const { key, value } of effects) sizeBytes += headerBytes + key.length + value.length;
  const bytes = Buffer.allocUnsafe(sizeBytes);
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

/** Spans of `bytes`. Throws a RangeError if it ends within an effect. */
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

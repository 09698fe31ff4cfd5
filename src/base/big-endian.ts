/**
 * Like Buffer's methods, without their argument checks, which cost more than the access. Writers return the
 * end offset.
 */

export function uint16At(bytes: Uint8Array, at: number): number {
  return (bytes[at]! << 8) | bytes[at + 1]!;
}

export function int32At(bytes: Uint8Array, at: number): number {
  return (bytes[at]! << 24) | (bytes[at + 1]! << 16) | (bytes[at + 2]! << 8) | bytes[at + 3]!;
}

export function uint32At(bytes: Uint8Array, at: number): number {
  return int32At(bytes, at) >>> 0;
}

export function uint48At(bytes: Uint8Array, at: number): number {
  const high = uint16At(bytes, at);
  // Without floating-point arithmetic, V8 keeps small results unboxed.
  return high === 0 ? uint32At(bytes, at + 2) : high * 2 ** 32 + uint32At(bytes, at + 2);
}

export function putUint16(bytes: Uint8Array, at: number, value: number): number {
  bytes[at] = value >>> 8;
  bytes[at + 1] = value;
  return at + 2;
}

/** Writes the lowest 32 bits, so it also takes a signed value. */
export function putUint32(bytes: Uint8Array, at: number, value: number): number {
  bytes[at] = value >>> 24;
  bytes[at + 1] = value >>> 16;
  bytes[at + 2] = value >>> 8;
  bytes[at + 3] = value;
  return at + 4;
}

export function putUint48(bytes: Uint8Array, at: number, value: number): number {
  return putUint32(bytes, putUint16(bytes, at, value < 2 ** 32 ? 0 : value / 2 ** 32), value);
}

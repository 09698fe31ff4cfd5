/**
 * Allocates the short-lived buffers that a value passes through. glibc serves up to 32 MiB from its heap, where freed
 * buffers leave holes that stay resident. A larger allocation is mapped separately, and its untouched pages cost nothing.
 */

const paddedBytesMin = 8 * 1024 * 1024;
const mappedBytes = 32 * 1024 * 1024;

/** The requested sizes of padded allocations. Undefined while padding is off. */
let requestedBytes: WeakMap<ArrayBufferLike, number> | undefined;

/** For a server's process. The library hands such buffers to its application, so it doesn't pad them. */
export function padTransitBuffers(): void {
  requestedBytes ??= new WeakMap();
}

/** Like `Buffer.allocUnsafeSlow`, or like `allocate` for a size that isn't padded. */
export function transitBuffer(
  sizeBytes: number,
  allocate: (sizeBytes: number) => Buffer = Buffer.allocUnsafeSlow,
): Buffer {
  if (sizeBytes < paddedBytesMin || requestedBytes === undefined) return allocate(sizeBytes);
  const padded = Buffer.allocUnsafeSlow(Math.max(sizeBytes, mappedBytes));
  requestedBytes.set(padded.buffer, sizeBytes);
  return padded.subarray(0, sizeBytes);
}

export function unpaddedBytesOf(memory: ArrayBufferLike): number {
  return requestedBytes?.get(memory) ?? memory.byteLength;
}

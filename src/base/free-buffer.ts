/**
 * Frees large buffers immediately. If left to the garbage collector, unused buffers pile up beyond any budget
 * and trigger repeated collections that each free only a few.
 */
import { unpaddedBytesOf } from "./transit-buffer.ts";

/** Smaller buffers aren't worth the microsecond that freeing takes. */
const freedBytesMin = 64 * 1024;

/**
 * Afterwards the buffer and all other views of its memory are empty and must not be used. It must therefore
 * own its memory, as one from `Buffer.allocUnsafeSlow` does.
 */
export function freeBuffer(bytes: Buffer): void {
  if (bytes.length >= freedBytesMin) (bytes.buffer as ArrayBuffer).transfer(0);
}

/** Whether the buffer is worth freeing and spans its whole `ArrayBuffer`, apart from a header of up to 16 bytes. */
export function ownsItsMemory(bytes: Buffer): boolean {
  return bytes.length >= freedBytesMin && unpaddedBytesOf(bytes.buffer) - bytes.length <= 16;
}

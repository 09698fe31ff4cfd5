/**
 * Frees large buffers immediately. If left to the garbage collector, unused buffers pile up beyond any budget
 * and trigger repeated collections that each free only a few.
 */
import { unpaddedBytesOf } from "./transit-buffer.ts";

/**
 * Transferring a buffer to a closed port frees it (HTML standard, message ports). Node 20 lacks
 * `ArrayBuffer.prototype.transfer`.
 */
const { port1: nowhere } = new MessageChannel();
nowhere.close();

/** Smaller buffers aren't worth the microsecond that freeing takes. */
const freedBytesMin = 64 * 1024;

/**
 * Afterwards the buffer and all other views of its memory are empty and must not be used. It must therefore
 * own its memory, as one from `Buffer.allocUnsafeSlow` does.
 */
export function freeBuffer(bytes: Buffer): void {
  if (bytes.length >= freedBytesMin) nowhere.postMessage(undefined, [bytes.buffer as ArrayBuffer]);
}

/** Whether the buffer is worth freeing and spans its whole `ArrayBuffer`, apart from a header of up to 16 bytes. */
export function ownsItsMemory(bytes: Buffer): boolean {
  return bytes.length >= freedBytesMin && unpaddedBytesOf(bytes.buffer) - bytes.length <= 16;
}

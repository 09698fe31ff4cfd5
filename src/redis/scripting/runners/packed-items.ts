/** A list of byte strings in one buffer, each after its length as a little-endian u32. */
import { copyBytes, type Span } from "../../../storage/span.ts";

export const lengthBytes = 4;

export function pack(items: readonly Span[]): ArrayBuffer {
  const packed = new ArrayBuffer(items.reduce((sum, { length }) => sum + lengthBytes + length, 0));
  const view = Buffer.from(packed);
  let at = 0;
  for (const { bytes, from, to, length } of items) {
    at = view.writeUInt32LE(length, at);
    copyBytes(bytes, from, to, view, at);
    at += length;
  }
  return packed;
}

/** The items are views of the argument. */
export function unpack(view: Buffer): Buffer[] {
  const items: Buffer[] = [];
  for (let at = 0; at < view.length;) {
    const from = at + lengthBytes;
    at = from + view.readUInt32LE(at);
    items.push(view.subarray(from, at));
  }
  return items;
}

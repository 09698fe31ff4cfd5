/** Names under which collections are assembled before they are renamed. */
import type { Runtime } from "../../base/runtime.ts";
import { crc16, slotCount, slotOf } from "../../ring/partition-map/slots.ts";

const marker = Buffer.from(":ringcache-partial:");
/** Sixteen random hexadecimal digits, and two bytes that choose the slot. */
const suffixBytes = 18;
const prefixBytesMax = 1_024;

export const temporaryPattern = `*${marker}${"?".repeat(suffixBytes)}`;

/** For each slot, two bytes whose CRC falls into it. */
const preimages = new Uint16Array(slotCount);
for (let word = 0; word <= 0xffff; word++)
  preimages[crc16(Uint8Array.of(word >> 8, word)) % slotCount] = word;

/**
 * The name starts with the key, to satisfy ACL prefixes, and has its slot, as RENAME in a cluster requires. A hash tag
 * cannot do that for keys such as `a{}b`, so the name ends with two bytes that force its CRC.
 */
export function temporaryKey(key: Buffer, runtime: Runtime): Buffer {
  const slot = slotOf(key);
  for (;;) {
    const suffix = Buffer.from(runtime.randomBytes(suffixBytes / 2).toString("hex"));
    const name = Buffer.concat([key.subarray(0, prefixBytesMax), marker, suffix]);
    name.writeUInt16BE(crc16(name, 0, name.length - 2) ^ preimages[slot]!, name.length - 2);
    // One of the two bytes may have closed a hash tag.
    if (slotOf(name) === slot) return name;
  }
}

export function isTemporary(key: Buffer): boolean {
  const end = key.length - suffixBytes;
  return end >= marker.length && marker.compare(key, end - marker.length, end) === 0;
}

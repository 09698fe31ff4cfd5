/**
 * A fixed-size sketch of a set of 8-byte items. If two sets are toggled into one sketch, their common items cancel out, and
 * the others can be listed as long as they number less than its cells. This is an invertible Bloom lookup table
 * (Eppstein et al., "What's the Difference? Efficient Set Reconciliation without Prior Context", SIGCOMM 2011).
 */
import { hashOf } from "../../storage/hash.ts";

export const itemBytes = 8;
/** A cell has the XOR of its items, and the XOR of their checksums. */
const cellBytes = itemBytes + 4;
/** Each of these hash functions has its own cell in every group, and selects one group for an item. */
const seeds = [1, 2, 3, 4].map((low) => ({ low, high: 0 }));
const checksumSeed = { low: 0, high: 0 };
const groupBytes = seeds.length * cellBytes;
/** Each pass reads a whole set. */
const guessPassesMax = 4;

export function emptySketch(sizeBytes: number): Buffer {
  return Buffer.alloc(Math.max(Math.floor(sizeBytes / groupBytes), 1) * groupBytes);
}

export function isSketch({ length }: Buffer): boolean {
  return length > 0 && length % groupBytes === 0;
}

/** Adds the item, or removes it if the sketch has it. */
export function toggle(sketch: Buffer, item: Buffer): void {
  const checksum = hashOf(item, 0, itemBytes, checksumSeed);
  for (let cell = 0; cell < seeds.length; cell++) {
    const at = offsetOf(sketch, item, cell);
    for (let i = 0; i < itemBytes; i++) sketch[at + i]! ^= item[i]!;
    sketch.writeInt32BE(sketch.readInt32BE(at + itemBytes) ^ checksum, at + itemBytes);
  }
}

/**
 * Takes all items out of the sketch. Returns undefined if it has too many to tell them apart. Even two items can hide each
 * other, by sharing all their cells. `visitKnown` then goes through one of the two sets, whose items are tried as guesses.
 */
export async function drain(
  sketch: Buffer,
  visitKnown: (visit: (item: Buffer) => void) => Promise<void>,
): Promise<Set<bigint> | undefined> {
  const items = new Set<bigint>();
  const take = (item: Buffer): void => {
    // An item that is taken twice was a false match.
    if (!items.delete(item.readBigUInt64BE())) items.add(item.readBigUInt64BE());
    toggle(sketch, item);
  };
  for (let pass = 0; ; pass++) {
    for (let found = -1; found < items.size;) {
      found = items.size;
      for (let at = 0; at < sketch.length; at += cellBytes)
        if (hasOneItem(sketch, at)) take(Buffer.from(sketch.subarray(at, at + itemBytes)));
    }
    if (sketch.every((byte) => byte === 0)) return items;
    if (pass === guessPassesMax) return undefined;
    const found = items.size;
    await visitKnown((item) => {
      if (isOneOfTwo(sketch, item)) take(item);
    });
    if (items.size === found) return undefined;
  }
}

/** Whether some cell has this item and exactly one other. */
function isOneOfTwo(sketch: Buffer, item: Buffer): boolean {
  const offsets = seeds.map((_, cell) => offsetOf(sketch, item, cell));
  if (offsets.some((at) => sketch.readInt32BE(at + itemBytes) === 0)) return false;
  toggle(sketch, item);
  const isFound = offsets.some((at) => hasOneItem(sketch, at));
  toggle(sketch, item);
  return isFound;
}

function hasOneItem(sketch: Buffer, at: number): boolean {
  return hashOf(sketch, at, at + itemBytes, checksumSeed) === sketch.readInt32BE(at + itemBytes);
}

function offsetOf(sketch: Buffer, item: Buffer, cell: number): number {
  const group = (hashOf(item, 0, itemBytes, seeds[cell]!) >>> 0) % (sketch.length / groupBytes);
  return group * groupBytes + cell * cellBytes;
}

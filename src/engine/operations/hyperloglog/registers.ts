/**
 * The HyperLogLog algorithm (Flajolet, Fusy, Gandouet and Meunier, 2007) with Redis's parameters: a 64-bit hash, whose lowest 14
 * bits choose a register. The register keeps the highest *rank*, which is one more than the trailing zeros of the other 50 bits.
 */
import { murmur64 } from "./murmur.ts";

const indexBits = 14;
const rankBits = 64 - indexBits;
export const registerCount: number = 2 ** indexBits;
const seed = 0xadc8_3b19;

/** One byte for each register. */
export type Registers = Uint8Array;

/** An update raises one register: u16 index, big-endian, and u8 rank. */
export const updateBytes = 3;

/** The updates that add these elements. */
export function updatesOf(elements: readonly Buffer[]): Buffer {
  const updates = Buffer.allocUnsafe(updateBytes * elements.length);
  for (const [i, element] of elements.entries()) {
    const { high, low } = murmur64(element, seed);
    const rest = low >>> indexBits;
    const zeros = rest !== 0 ? trailingZeros(rest) : 32 - indexBits + trailingZeros(high);
    updates.writeUInt8(zeros + 1, updates.writeUInt16BE(low & (registerCount - 1), updateBytes * i));
  }
  return updates;
}

/** 32 for 0. */
function trailingZeros(word: number): number {
  return 32 - Math.clz32(~word & (word - 1));
}

/** Returns whether a register rose. */
export function applyUpdates(registers: Registers, updates: Buffer): boolean {
  let hasRisen = false;
  for (let at = 0; at < updates.length; at += updateBytes) {
    const index = updates.readUInt16BE(at);
    if (updates[at + 2]! <= registers[index]!) continue;
    registers[index] = updates[at + 2]!;
    hasRisen = true;
  }
  return hasRisen;
}

/** The updates that turn empty registers into these. */
export function updatesFor(registers: Registers): Buffer {
  const updates = Buffer.allocUnsafe(updateBytes * registerCount);
  let at = 0;
  for (let index = 0; index < registerCount; index++)
    if (registers[index] !== 0) at = updates.writeUInt8(registers[index]!, updates.writeUInt16BE(index, at));
  return updates.subarray(0, at);
}

/**
 * The cardinality, by the improved estimator in Ertl, "New cardinality estimation algorithms for HyperLogLog sketches" (2017),
 * Algorithm 6. Forged registers can exceed 63 bits, which gives the lowest 64-bit integer, as in Redis.
 */
export function estimate(registers: Registers): bigint {
  const counts = new Uint32Array(64);
  for (let index = 0; index < registerCount; index++) counts[registers[index]!]!++;
  let sum = registerCount * tau(1 - counts[rankBits + 1]! / registerCount);
  for (let rank = rankBits; rank >= 1; rank--) sum = 0.5 * (sum + counts[rank]!);
  sum += registerCount * sigma(counts[0]! / registerCount);
  const cardinality = Math.round((registerCount ** 2 * (0.5 / Math.LN2)) / sum);
  return cardinality < 2 ** 63 ? BigInt(cardinality) : -(2n ** 63n);
}

/** Corrects for the share of registers that are empty. */
function sigma(share: number): number {
  if (share === 1) return Number.POSITIVE_INFINITY;
  for (let [power, weight, sum] = [share, 1, share]; ; weight *= 2) {
    power *= power;
    const next = sum + power * weight;
    if (next === sum) return sum;
    sum = next;
  }
}

/** Corrects for saturated registers. `share` is the fraction that isn't saturated. */
function tau(share: number): number {
  if (share === 0 || share === 1) return 0;
  for (let [root, weight, sum] = [share, 0.5, 1 - share]; ; weight /= 2) {
    root = Math.sqrt(root);
    const next = sum - (1 - root) ** 2 * weight;
    if (next === sum) return sum / 3;
    sum = next;
  }
}

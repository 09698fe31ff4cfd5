/** MurmurHash64A (Austin Appleby, public domain), computed on 32-bit halves. */

export interface Word64 {
  high: number;
  low: number;
}

const factorHigh = 0xc6a4_a793 | 0;
const factorLow = 0x5bd1_e995;

/** `seed` has 32 bits. The halves of the result are signed. */
export function murmur64(bytes: Buffer, seed: number): Word64 {
  const { length } = bytes;
  const hash = { high: 0, low: length };
  multiply(hash);
  hash.low ^= seed;
  const block = { high: 0, low: 0 };
  let at = 0;
  for (; at + 8 <= length; at += 8) {
    block.low = bytes.readInt32LE(at);
    block.high = bytes.readInt32LE(at + 4);
    multiply(block);
    fold(block);
    multiply(block);
    hash.high ^= block.high;
    hash.low ^= block.low;
    multiply(hash);
  }
  if (at < length) {
    for (let i = 0; at + i < length; i++) {
      if (i < 4) hash.low ^= bytes[at + i]! << (8 * i);
      else hash.high ^= bytes[at + i]! << (8 * (i - 4));
    }
    multiply(hash);
  }
  fold(hash);
  multiply(hash);
  fold(hash);
  return hash;
}

/** `word ^= word >> 47` */
function fold(word: Word64): void {
  word.low ^= word.high >>> 15;
}

/** Multiplies by the Murmur constant, modulo 2^64. */
function multiply(word: Word64): void {
  const { high, low } = word;
  // Both products are below 2^48, so they are exact.
  const lower = (low & 0xffff) * factorLow;
  const upper = (low >>> 16) * factorLow;
  const carry = Math.floor((upper + Math.floor(lower / 0x1_0000)) / 0x1_0000);
  word.high = (carry + Math.imul(low, factorHigh) + Math.imul(high, factorLow)) | 0;
  word.low = Math.imul(low, factorLow);
}

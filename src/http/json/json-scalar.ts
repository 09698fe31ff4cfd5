/** Numbers and the words of JSON, as steps from character to character: so they may come in pieces and be of any length. */

/** Before the first character. */
export const scalarStart = 0;
const place = { sign: 1, zero: 2, whole: 3, point: 4, fraction: 5, e: 6, eSign: 7, exponent: 8, word: 9 };
const ends: ReadonlySet<number> = new Set([
  place.zero,
  place.whole,
  place.fraction,
  place.exponent,
  place.word,
]);

const steps = new Uint8Array(32 * 256);

function allow(from: readonly number[], chars: string, to: number): void {
  for (const at of from) for (const char of chars) steps[at * 256 + char.charCodeAt(0)] = to;
}

const digits = "0123456789";
allow([scalarStart], "-", place.sign);
allow([scalarStart, place.sign], "0", place.zero);
allow([scalarStart, place.sign], "123456789", place.whole);
allow([place.whole], digits, place.whole);
allow([place.zero, place.whole], ".", place.point);
allow([place.point, place.fraction], digits, place.fraction);
allow([place.zero, place.whole, place.fraction], "eE", place.e);
allow([place.e], "+-", place.eSign);
allow([place.e, place.eSign, place.exponent], digits, place.exponent);
let free = place.word + 1;
for (const word of ["true", "false", "null"]) {
  let from = scalarStart;
  for (const char of word.slice(0, -1)) {
    allow([from], char, free);
    from = free++;
  }
  allow([from], word.slice(-1), place.word);
}

/** The place after this character; {@link scalarStart} if it can't be part of it. */
export function scalarStep(from: number, byte: number): number {
  return steps[from * 256 + byte]!;
}

/** Whether a number or a word may end at this place. */
export function isScalar(at: number): boolean {
  return ends.has(at);
}

export function isNumber(at: number): boolean {
  return at < place.word;
}

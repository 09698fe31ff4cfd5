/**
 * A state machine for JSON numbers and the literals `true`, `false` and `null`. It consumes one byte at a
 * time, so a token may span chunks and have any length.
 */

/** The initial state. */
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

/** Returns the next state, or {@link scalarStart} if the byte can't continue the token. */
export function scalarStep(from: number, byte: number): number {
  return steps[from * 256 + byte]!;
}

/** Whether a number or literal may end in this state. */
export function isScalar(at: number): boolean {
  return ends.has(at);
}

export function isNumber(at: number): boolean {
  return at < place.word;
}

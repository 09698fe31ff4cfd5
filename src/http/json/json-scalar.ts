/**
 * A state machine for JSON numbers and the literals `true`, `false` and `null`. It consumes one byte at a
 * time, so a token may span chunks and have any length.
 */

/** The initial state. */
export const scalarStart = 0;
const state = { sign: 1, zero: 2, whole: 3, point: 4, fraction: 5, e: 6, eSign: 7, exponent: 8, word: 9 };
const ends: ReadonlySet<number> = new Set([
  state.zero,
  state.whole,
  state.fraction,
  state.exponent,
  state.word,
]);

const transitions = new Uint8Array(32 * 256);

function allow(from: readonly number[], chars: string, to: number): void {
  for (const at of from) for (const char of chars) transitions[at * 256 + char.charCodeAt(0)] = to;
}

const digits = "0123456789";
allow([scalarStart], "-", state.sign);
allow([scalarStart, state.sign], "0", state.zero);
allow([scalarStart, state.sign], "123456789", state.whole);
allow([state.whole], digits, state.whole);
allow([state.zero, state.whole], ".", state.point);
allow([state.point, state.fraction], digits, state.fraction);
allow([state.zero, state.whole, state.fraction], "eE", state.e);
allow([state.e], "+-", state.eSign);
allow([state.e, state.eSign, state.exponent], digits, state.exponent);
let free = state.word + 1;
for (const word of ["true", "false", "null"]) {
  let from = scalarStart;
  for (const char of word.slice(0, -1)) {
    allow([from], char, free);
    from = free++;
  }
  allow([from], word.slice(-1), state.word);
}

/** Returns the next state, or {@link scalarStart} if the byte can't continue the token. */
export function scalarStep(from: number, byte: number): number {
  return transitions[from * 256 + byte]!;
}

/** Whether a number or literal may end in this state. */
export function isScalar(at: number): boolean {
  return ends.has(at);
}

export function isNumber(at: number): boolean {
  return at < state.word;
}

/**
 * Matches channel names against patterns, and measures the work so that callers can pause. Patterns are interpreted: there
 * may be too many to keep compiled, at a kilobyte or more per star, and most differ from a name within a few bytes.
 */
import { globOf, globWork } from "../../input/glob.ts";

/** Per byte of a pattern. */
const compilingWork = 256;
const mismatch = -1;

export class PatternMatcher {
  /** In the unit of {@link globWork}. The caller resets it. */
  work = 0;

  /** `pattern` is in Latin-1. */
  matches(pattern: string, channel: Buffer): boolean {
    const workMax = this.work + compilingWork * pattern.length + channel.length;
    let at = 0;
    let afterStar = mismatch;
    let starEnd = 0;
    for (let i = 0; i < channel.length;) {
      if (++this.work > workMax) return this.#matchesCompiled(pattern, channel);
      if (pattern[at] === "*") {
        if (++at === pattern.length) return true;
        afterStar = at;
        starEnd = i;
        continue;
      }
      at = this.#afterElement(pattern, at, channel[i++]!);
      if (at !== mismatch) continue;
      if (afterStar === mismatch) return false;
      at = afterStar;
      i = ++starEnd;
    }
    while (pattern[at] === "*") at++;
    return at === pattern.length;
  }

  /** Backtracking can take quadratic time, whereas a compiled pattern takes linear time. */
  #matchesCompiled(pattern: string, channel: Buffer): boolean {
    const bytes = Buffer.from(pattern, "latin1");
    this.work += compilingWork * bytes.length + globWork(bytes, channel.length);
    return globOf(bytes)(channel);
  }

  /** The offset of the next element, if the one at `at` accepts the byte. */
  #afterElement(pattern: string, at: number, byte: number): number {
    if (at === pattern.length) return mismatch;
    const first = pattern[at];
    if (first === "?") return at + 1;
    if (first === "[") return this.#afterClass(pattern, at, byte);
    const literalAt = first === "\\" && at + 1 < pattern.length ? at + 1 : at;
    return pattern.charCodeAt(literalAt) === byte ? literalAt + 1 : mismatch;
  }

  #afterClass(pattern: string, from: number, byte: number): number {
    const isNegated = pattern[from + 1] === "^";
    let isListed = false;
    let at = isNegated ? from + 2 : from + 1;
    for (; at < pattern.length && pattern[at] !== "]"; at++) {
      const isEscaped = pattern[at] === "\\" && at + 1 < pattern.length;
      const one = pattern.charCodeAt(isEscaped ? ++at : at);
      if (!isEscaped && pattern[at + 1] === "-" && at + 2 < pattern.length) at += 2;
      const other = pattern.charCodeAt(at);
      isListed ||= byte >= Math.min(one, other) && byte <= Math.max(one, other);
    }
    this.work += at - from;
    return isListed === isNegated ? mismatch : Math.min(at + 1, pattern.length);
  }
}

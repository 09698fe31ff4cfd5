/** Matches channel names against the patterns of this node and the others, and measures the work so that callers can pause. */
import { globOf, globWork } from "../../../input/glob.ts";

/** Further and longer patterns are compiled for each message, because each star takes a kilobyte or more. */
const compiledMax = 1_000;
const compiledBytesMax = 64;
/** Per byte of a pattern. */
const compilingWork = 256;

interface Compiled {
  readonly bytes: Buffer;
  readonly matches: (channel: Buffer) => boolean;
}

export class PatternMatcher {
  /** In the unit of {@link globWork}. The caller resets it. */
  work = 0;
  readonly #compiled = new Map<string, Compiled>();

  matches(pattern: string, channel: Buffer): boolean {
    const { bytes, matches } = this.#compiled.get(pattern) ?? this.#compile(pattern);
    this.work += globWork(bytes, channel.length);
    return matches(channel);
  }

  /** Makes room in the cache. A pattern that is still in use elsewhere is compiled again. */
  forget(pattern: string): void {
    this.#compiled.delete(pattern);
  }

  clear(): void {
    this.#compiled.clear();
  }

  #compile(pattern: string): Compiled {
    const bytes = Buffer.from(pattern, "latin1");
    const compiled = { bytes, matches: globOf(bytes) };
    this.work += compilingWork * bytes.length;
    if (bytes.length <= compiledBytesMax && this.#compiled.size < compiledMax)
      this.#compiled.set(pattern, compiled);
    return compiled;
  }
}

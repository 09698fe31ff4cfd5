/**
 * The name of an `Invalidation.clearCached`: a u8 length, the key prefix, and the owner's `--no-evict` patterns as JSON.
 * It carries the patterns so that it hides the same entries on every replica, in a backup, and after a restart with other
 * patterns.
 */
import { globOf } from "../input/glob.ts";
import { clearingDatabaseOf, clientKey } from "./databases.ts";
import { Flag, isKept } from "./extension.ts";

export function cachedClearName(prefix: Buffer, patterns: readonly string[]): Buffer {
  return Buffer.concat([Buffer.of(prefix.length), prefix, Buffer.from(JSON.stringify(patterns))]);
}

/** Here and below, names and their parts are Latin-1. */
export function clearedPrefixOf(name: string): string {
  return name.slice(1, 1 + name.charCodeAt(0));
}

export function sparedPatternsOf(name: string): string {
  return name.slice(1 + name.charCodeAt(0));
}

/** Tells cached values from other entries, and compiles each set of patterns only once. */
export class CachedValues {
  readonly #globs = new Map<string, readonly ((key: Buffer) => boolean)[]>();

  /** Whether the invalidation with this name covers the entry. Fragments are removed with their head. */
  covers(name: string, key: Buffer, flags: number): boolean {
    if (isKept(flags) || (flags & Flag.exempt) !== 0 || clearingDatabaseOf(key) !== 0) return false;
    for (let i = name.charCodeAt(0); i > 0; i--) if (key[i - 1] !== name.charCodeAt(i)) return false;
    const text = sparedPatternsOf(name);
    let globs = this.#globs.get(text);
    if (globs === undefined) {
      const patterns = JSON.parse(Buffer.from(text, "latin1").toString()) as string[];
      globs = patterns.map((pattern) => globOf(Buffer.from(pattern)));
      this.#globs.set(text, globs);
    }
    return !globs.some((matches) => matches(clientKey(key)));
  }

  clear(): void {
    this.#globs.clear();
  }
}

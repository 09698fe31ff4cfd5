/**
 * The name of an `Invalidation.clearCached`: a u8 length, the key prefix, and a JSON array. That has the owner's
 * `--no-evict` patterns and, from feature level 10, possibly a {@link ClearRule}. It carries the patterns so that it hides the same entries on every replica, in a backup, and after a restart with other
 * patterns.
 */
import { globOf } from "../input/glob.ts";
import { clearingDatabaseOf, clientKey } from "./databases.ts";
import { Flag, isKept } from "./extension.ts";

/** Changes what a clear of cached values covers. The numbers are on the wire and on disks. */
export const ClearRule = {
  /** Keeps the keys of Redis and HTTP clients, which have no extension. The library gives all its values one. */
  libraryOnly: 1,
  /** Also removes exempt entries. */
  withExempt: 2,
  /** Both of the above. This and the next two need feature level 11, because 0.10.0 ignores an unknown rule. */
  libraryWithExempt: 3,
  /** Removes only the keys of Redis and HTTP clients, even if they match a pattern. */
  clientsOnly: 4,
  /** Like `clientsOnly`, in all databases. */
  clientsOfAllDatabases: 5,
} as const;

export function cachedClearName(prefix: Buffer, patterns: readonly string[], rule?: number): Buffer {
  const spared = rule === undefined ? patterns : [...patterns, rule];
  return Buffer.concat([Buffer.of(prefix.length), prefix, Buffer.from(JSON.stringify(spared))]);
}

/** Here and below, names and their parts are Latin-1. */
export function clearedPrefixOf(name: string): string {
  return name.slice(1, 1 + name.charCodeAt(0));
}

export function sparedPatternsOf(name: string): string {
  return name.slice(1 + name.charCodeAt(0));
}

type Selector = (key: Buffer, flags: number) => boolean;

/** Tells cached values from other entries, and compiles each set of patterns only once. */
export class CachedValues {
  readonly #selectors = new Map<string, Selector>();

  /** Whether the invalidation with this name covers the entry. Fragments are removed with their head. */
  covers(name: string, key: Buffer, flags: number): boolean {
    if (isKept(flags)) return false;
    for (let i = name.charCodeAt(0); i > 0; i--) if (key[i - 1] !== name.charCodeAt(i)) return false;
    const text = sparedPatternsOf(name);
    if (!this.#selectors.has(text)) this.#selectors.set(text, selectorOf(text));
    return this.#selectors.get(text)!(key, flags);
  }

  clear(): void {
    this.#selectors.clear();
  }
}

function selectorOf(text: string): Selector {
  const spared = JSON.parse(Buffer.from(text, "latin1").toString()) as (string | number)[];
  if (spared.includes(ClearRule.clientsOfAllDatabases))
    return (key, flags) => clearingDatabaseOf(key) !== 0 || !isLibraryValue(flags);
  const selects = selectorInFirstDatabase(spared);
  return (key, flags) => clearingDatabaseOf(key) === 0 && selects(key, flags);
}

function isLibraryValue(flags: number): boolean {
  return (flags & Flag.length) !== 0;
}

function selectorInFirstDatabase(spared: readonly (string | number)[]): Selector {
  if (spared.includes(ClearRule.withExempt)) return () => true;
  if (spared.includes(ClearRule.libraryWithExempt)) return (_, flags) => isLibraryValue(flags);
  if (spared.includes(ClearRule.clientsOnly)) return (_, flags) => !isLibraryValue(flags);
  const isLibraryOnly = spared.includes(ClearRule.libraryOnly);
  const globs = spared
    .filter((one) => typeof one === "string")
    .map((pattern) => globOf(Buffer.from(pattern)));
  return (key, flags) => {
    if ((flags & Flag.exempt) !== 0 || (isLibraryOnly && !isLibraryValue(flags))) return false;
    return !globs.some((matches) => matches(clientKey(key)));
  };
}

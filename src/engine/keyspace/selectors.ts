/**
 * A *selector* is a hash of something by which an invalidation can select an entry: one of its tags or namespaces. An
 * invalidation can't affect an entry that lacks its selector.
 */
import { Invalidation } from "../../storage/invalidations.ts";

/** Ends the name of a namespace in a key. */
const separator = 0x3a;
const prefixBytesMax = 255;
const offsetBasis = 0x811c9dc5;

export function selectorsOf(key: Uint8Array, tags: readonly Uint8Array[]): number[] {
  const selectors = tags.map(hashOf);
  let hash = offsetBasis;
  for (let i = 0; i < Math.min(key.length, prefixBytesMax); i++) {
    hash = fnv1a(hash, key[i]!);
    if (key[i] === separator) selectors.push(hash);
  }
  // Near-cache entries keep the array, and a copy has no spare capacity.
  return selectors.slice();
}

/** `name` is the tag or key prefix. Undefined if the invalidation may affect any entry. */
export function selectorOf(kind: number, name: Uint8Array): number | undefined {
  const isTag = kind === Invalidation.deleteTag || kind === Invalidation.expireTag;
  return isTag || name.at(-1) === separator ? hashOf(name) : undefined;
}

/** The selector by which a delete selects its key. Near caches don't need it, so {@link selectorsOf} omits it. */
export const keySelectorOf: (key: Uint8Array) => number = hashOf;

function hashOf(bytes: Uint8Array): number {
  let hash = offsetBasis;
  for (let i = 0; i < bytes.length; i++) hash = fnv1a(hash, bytes[i]!);
  return hash;
}

function fnv1a(hash: number, byte: number): number {
  return Math.imul(hash ^ byte, 0x01000193);
}

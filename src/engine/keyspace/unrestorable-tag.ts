import { decodeExtension, Flag } from "../../storage/extension.ts";

/**
 * The tag of entries that are valid only if they have seen every invalidation. A backup or a disk may hold an entry without
 * the invalidation that followed it, so these entries never return from either.
 */
export const unrestorableTag = "ringcache:volatile";

export const unrestorableTagBytes: Buffer = Buffer.from(unrestorableTag);

/** `stored`: an entry's stored value, or at least the extension with which it starts. */
export function isUnrestorable(flags: number, stored: Buffer): boolean {
  const length = flags & Flag.length;
  return (
    length > 0 &&
    decodeExtension(stored.subarray(0, length)).tags.some((tag) => tag.equals(unrestorableTagBytes))
  );
}

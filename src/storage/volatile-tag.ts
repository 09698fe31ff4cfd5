/**
 * The tag of entries that are valid only if they have seen every invalidation. A backup or a disk may hold an entry without
 * the invalidation that followed it, so these entries never return from either.
 */
export const volatileTag = "ringcache:volatile";

/** The feature level from which every member drops such entries. */
export const volatileTagLevel = 6;

// @ts-check
/**
 * Deliberate bugs in tags, loads and conditional writes.
 *
 * @satisfies {Record<string, import("./edits.mjs").Edit[]>}
 */
export const loads = {
  /** A replica sync omits the tag invalidations. */
  syncWithoutTags: [
    { file: "node/replication/transfer.ts", code: "store.invalidations.last !== 0", becomes: "false" },
  ],
  /** A new owner omits the tag invalidations when it reconciles a replica with its own state. */
  fixWithoutTags: [
    { file: "node/replication/transfer.ts", code: "invalidations.last !== 0", becomes: "false" },
  ],
  /** The tag index lacks the entries that arrived in a replica sync. */
  syncWithoutTagIndex: [
    { file: "storage/partition-store.ts", within: "apply", becomes: "$& this.#entries.tags.clear();" },
  ],
  /** An invalidation that matches nothing is answered before the write that removed its entry is committed. */
  noMatchBeforeCommit: [
    {
      file: "node/partition/owned-partition.ts",
      code: "parts.every(({ keys }) => keys.length === 0)",
      becomes: "false",
    },
  ],
  /** An invalidation skips a partition in which the write that removed its entry isn't visible yet. */
  skipUncommitted: [
    { file: "node/partition/owned-partition.ts", code: "this.visible !== lsn", becomes: "false" },
  ],
  /** An operation doesn't wait for an earlier invalidation of its owner's partitions. */
  overtakeInvalidation: [
    { file: "node/routing/owner-invalidation.ts", within: "covers", becomes: "return false;" },
  ],
  /** An invalidation doesn't wait for the earlier operations of a partition. */
  invalidationOvertakes: [{ file: "node/routing/router.ts", within: "hasQueued", becomes: "return false;" }],
  /** An invalidation omits the partitions that their owner couldn't serve. */
  forgetUnserved: [
    { file: "node/routing/served-invalidation.ts", code: "unserved.push(partition)", becomes: "undefined" },
  ],
  /** The deletes of a removal don't extend the shared window. */
  deleteWithoutWindow: [
    {
      file: "engine/operations/types/keys.ts",
      within: "remove",
      code: "deadlineMs > 0",
      becomes: "false",
    },
  ],
  /** An invalidation opens no window on a node whose partitions it all skips. */
  skipWithoutWindow: [{ file: "node/routing/served-invalidation.ts", code: "!hasSkipped", becomes: "false" }],
  /** A load whose token was issued by an earlier owner stores its value. */
  acceptOldToken: [
    {
      file: "engine/operations/types/load-completion.ts",
      code: "if (token.ownershipEpoch !== keyspace.ownershipEpoch) return notStored;",
      becomes: "if (token.ownershipEpoch !== keyspace.ownershipEpoch) return store();",
    },
  ],
  /** A load stores its value although the key was written after the load started. */
  ignoreOvertaken: [
    {
      file: "engine/keyspace/single-flight.ts",
      code: "!load.isVoid && !this.isOutdated(load, tags)",
      becomes: "!this.isOutdated(load, tags)",
    },
  ],
  /** A load stores its value although one of its tags was invalidated after the load started. */
  ignoreInvalidated: [
    { file: "engine/keyspace/single-flight.ts", within: "isOutdated", becomes: "return false;" },
  ],
  /** A load stores its value although it is no longer known which tags were invalidated after the load started. */
  ignoreFloor: [{ file: "engine/keyspace/single-flight.ts", code: "id <= this.#floor", becomes: "false" }],
  /** A caller that arrives after an invalidation shares a load that started before it. */
  shareOutdated: [
    { file: "engine/operations/types/load-completion.ts", code: "!isOutdated || !isLate", becomes: "true" },
  ],
  /** A nested load is stored although it began in the window of a removal. */
  ignoreWindows: [
    { file: "engine/operations/types/load-completion.ts", code: "windows.length === 0", becomes: "true" },
  ],
  /** A nested load that began in a removal window is shared with callers that arrived after it began. */
  shareFromWindow: [{ file: "library/loads/key-load.ts", within: "isValidAfter", becomes: "return true;" }],
  /** A partition is handed over without its owner's removal windows. */
  handWithoutWindows: [
    { file: "node/partition-host/window-handover.ts", code: "sent.length === 0", becomes: "true" },
  ],
  /** A promoted replica assumes that no removal is in progress. */
  promoteWithoutWindow: [
    { file: "node/partition-host/window-handover.ts", code: 'came === "handover"', becomes: "true" },
  ],
  /** Changing the expiry revives an entry whose tag was invalidated. */
  touchRevives: [
    {
      file: "engine/operations/types/keys.ts",
      within: "expire",
      becomes: `const ref = keyspace.store.access.refOf(keyspace.hash(keys[0]!), keys[0]!);
        if (ref !== 0) keyspace.retime(keys[0]!, keyspace.store.access.expiresAtMs(ref));
        $&`,
    },
  ],
  /** Extending an entry's lifetime on access changes its version. */
  useIsChange: [
    {
      file: "engine/keyspace/entry.ts",
      code: "this.extension.writtenAt || this.version",
      becomes: "this.version",
    },
  ],
  /** A conditional write treats an entry that was marked stale as unchanged. */
  staleIsSame: [
    {
      file: "engine/operations/types/entries.ts",
      code: "before.isStale === ((flags & PutFlag.ifStale) !== 0)",
      becomes: "true",
    },
  ],
};

// @ts-check
const operations = "engine/operations/backed.ts";

/**
 * Deliberate bugs in backed caches.
 *
 * @satisfies {Record<string, import("./edits.mjs").Edit[]>}
 */
export const backed = {
  /** A clear removes unsaved entries. */
  clearUnsaved: [
    { file: "storage/invalidations.ts", code: "databaseOf(key) === backedDatabase", becomes: "false" },
  ],
  /** An invalidation of a tag removes the unsaved entries that the tag index lists. */
  invalidateUnsaved: [
    { file: "engine/operations/invalidate.ts", code: "keyspace.store.isUnsaved(key)", becomes: "false" },
  ],
  /** `forget` removes an unsaved entry. */
  forgetUnsaved: [{ file: operations, code: "isUnsaved(keyspace.peekAny(keys[0]!))", becomes: "false" }],
  /** A save marks an entry as saved although it has been written again. */
  markNewerAsSaved: [{ file: operations, code: "extension.writtenAt !== lsn", becomes: "false" }],
  /** An update of a backed cache ignores the version that it has read. */
  updateAnyVersion: [{ file: operations, code: "!isUnchanged", becomes: "false" }],
  /** A flush leaves out the entries that another process has claimed. */
  flushSkipsClaimed: [{ file: operations, code: "!isForced", becomes: "true" }],
  /** An unsaved entry from a disk is served without asking the database. */
  trustUnsavedFromDisk: [
    {
      file: "engine/keyspace/keyspace.ts",
      code: "entry.extension.writtenTokenEpoch < this.tokenEpoch",
      becomes: "false",
    },
  ],
  /** An unsaved entry from a disk is saved under a new version. */
  renewVersionFromDisk: [
    {
      file: "engine/operations/types/entries.ts",
      code: "timesTuple.encode(extension)",
      becomes:
        "timesTuple.encode({ ...extension, writtenUs: isStale ? keyspace.host.nextWriteUs(0) : writtenUs })",
    },
  ],
  /** A write's time is that of its owner's wall clock, even if the node has seen a later one. */
  trustWallClock: [
    {
      file: "storage/backed/write-clock.ts",
      code: "Math.max(1_000 * wallMs, this.latestUs + 1, afterUs + 1)",
      becomes: "Math.floor(1_000 * wallMs)",
    },
  ],
  /** An unsaved entry from a disk is replaced by its row without being saved. */
  loadOverUnsaved: [{ file: "library/backed/loader.ts", code: "fromDisk.length > 0", becomes: "false" }],
  /** Nobody saves the entries of a writer that has died or failed. */
  ignoreOverdue: [{ file: "library/backed/saver.ts", code: "overdue.length > 0", becomes: "false" }],
  /** A failing batch is not split, so one bad row holds up the others. */
  keepFailingBatch: [
    {
      file: "library/backed/save-pass.ts",
      code: 'batch.length === 1 || (this.#state === "probing" && !(await this.#probe(batch, streak)))',
      becomes: "true",
    },
  ],
  /** A process stops without a flush. */
  stopWithoutFlush: [
    {
      file: "library/lifecycle/unsaved-writes.ts",
      code: "keptAlive(this.#handle.runtime, this.#flush())",
      becomes: "undefined",
    },
  ],
  /** A stopping process acknowledges a write before it is saved. */
  stopWritingBehind: [
    {
      file: "library/backed/writer.ts",
      code: "notice === PutNotice.saveNow || unsaved.isStopping",
      becomes: "false",
    },
  ],
};

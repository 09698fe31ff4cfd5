// @ts-check
/**
 * Deliberate bugs in the journal, checkpoints and recovery.
 *
 * @satisfies {Record<string, import("./edits.mjs").Edit[]>}
 */
export const persistence = {
  /** A partition resumes from any disk that has data for it, even stale data. */
  promoteStaleDisk: [
    {
      file: "ring/placement/resumption.ts",
      code: "newest([...named, ...others.filter(nonHolderFilter(assignment, named, states))])",
      becomes: "named.length === 0 ? others : $&",
    },
  ],
  /** A partition resumes from any holder's disk, not from the newest. */
  ignorePositions: [
    {
      file: "ring/placement/resumption.ts",
      code: "newest([...named, ...others.filter(nonHolderFilter(assignment, named, states))])",
      becomes: "named",
    },
  ],
  /** A resynced replica keeps its previous replication ID, whose history includes writes that the owner never saw. */
  keepReplicationId: [
    {
      file: "node/replication/replicas.ts",
      code: "new History(ancestry, removals)",
      becomes: "replica.history",
    },
  ],
  /** Journal files are deleted before the directory entry of the checkpoint that replaces them is durable. */
  removeBeforeFolderSync: [
    {
      file: "disk/checkpoints.ts",
      within: "#replace",
      code: "await disk.syncFolder(partsFolder);",
      becomes: "",
    },
  ],
  /** Journal files are deleted that were completed after the set of needed files was computed. */
  removeNewFiles: [
    {
      file: "disk/checkpoints.ts",
      within: "#needed",
      code: "files.written",
      becomes: "Number.POSITIVE_INFINITY",
    },
  ],
  /** A replica acknowledges a write to a client before the owner's disk has accepted it. */
  answerUnsaved: [
    {
      file: "node/persistence/persistence.ts",
      code: "this.flush() && this.#unsafe === undefined",
      becomes: "$& || true",
    },
  ],
  /** Dropping a partition isn't recorded in the journal. */
  dropUnjournaled: [
    {
      file: "disk/checkpoints.ts",
      code: "this.#options.journal.add(FrameKind.dropped, partition, noBytes);",
      becomes: "",
    },
  ],
  /** Disk corruption is mistaken for the torn tail of the journal. */
  rotIsTornTail: [
    {
      file: "disk/journal-reader.ts",
      code: "first ??= { index, at: found.at, chain, isNext };",
      becomes: "continue;",
    },
  ],
  /** Data on disk is deleted although the partition's history doesn't descend from it. */
  deleteUnsuperseded: [
    { file: "node/replication/replicas.ts", within: "preserve", becomes: "return undefined;" },
  ],
  /** A node joins although its data folder contradicts the partition map in the coordination store. */
  joinDespiteConflict: [
    { file: "ring/start-gate.ts", code: 'if (!("reason" in decision)) return;', becomes: "return;" },
  ],
  /** A node without a disk drops its data when it is fenced. */
  forgetWhenFenced: [
    {
      file: "node/replication/replica-retention.ts",
      within: "fenced",
      code: "replica.isComplete",
      becomes: "false",
    },
  ],
  /** A partition that was handed back to a disk resumes with the entries that were deleted meanwhile. */
  resumeUnreconciled: [
    {
      file: "node/replication/summaries.ts",
      code: "await saver?.archiving(partition);",
      becomes: "return true;",
    },
  ],
};

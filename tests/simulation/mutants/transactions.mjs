// @ts-check
/**
 * Deliberate bugs in slot locks and transactions.
 *
 * @satisfies {Record<string, import("./edits.mjs").Edit[]>}
 */
export const transactions = {
  /** An owner declares writes visible that a slot lock still covers. */
  visibleUnderLock: [
    {
      file: "node/partition/owned-partition.ts",
      code: "this.locks.unlockedLsn",
      becomes: "this.#committedLsn",
    },
    {
      file: "node/partition/owned-partition.ts",
      code: "this.locks.isEmpty ? only : undefined",
      becomes: "only",
    },
  ],
  /** An operation without a token ignores slot locks. */
  bypassSlotLock: [
    {
      file: "node/partition/slot-locks.ts",
      code: "slots.some((slot) => this.isLocked(slot)) && this.#want(slots)",
      becomes: "false",
    },
  ],
  /** Other requests ignore reservations. */
  bypassReservation: [
    { file: "node/partition/slot-locks.ts", within: "#meetsReservation", becomes: "return false;" },
  ],
  /** A transaction across partitions takes no locks. */
  execWithoutLocks: [
    {
      file: "redis/commands/transactions/exec.ts",
      within: "#underLocks",
      becomes: "this.#stepByStep(this.#call);",
    },
  ],
  /** A transaction whose writes depend on its reads continues after losing a lock. */
  ignoreLostLock: [
    { file: "node/transactions/transaction.ts", code: "this.#isResumable && hasWritten", becomes: "true" },
  ],
  /** A transaction restarts without undoing its writes. */
  restartWithoutRollback: [
    { file: "node/transactions/transaction.ts", within: "#rollBack", becomes: "return true;" },
  ],
  /** A long script replies before its writes have been replicated. */
  commitWithoutWaiting: [
    {
      file: "node/partition/owned-partition.ts",
      code: "(options.flags & TokenFlag.commit) !== 0",
      becomes: "false",
    },
  ],
  /** A partition is handed over while slots are locked. */
  sealWhileLocked: [
    { file: "node/partition-host/cache-host.ts", within: "drain", becomes: "return undefined;" },
  ],
};

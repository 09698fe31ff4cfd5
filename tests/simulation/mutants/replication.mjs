// @ts-check
/**
 * Deliberate bugs in routing, replication, replica syncs and reads at replicas.
 *
 * @satisfies {Record<string, import("./edits.mjs").Edit[]>}
 */
export const replication = {
  /** A write is acknowledged before the replicas have it. */
  ackBeforeReplicas: [
    {
      file: "node/partition/owned-partition.ts",
      code: "this.#answer(to, number, result, waits, request)",
      becomes: "this.#answer(to, number, result, waits && !hasChanged, request)",
    },
  ],
  /** A replica accepts writes from an owner of an earlier term. */
  acceptOlderTerm: [
    {
      file: "node/replication/replicas.ts",
      code: "if (isVoid || replica.ownershipEpoch < this.#options.ownershipEpoch(partition)) return Refusal.void;",
      becomes: "if (replica === undefined) return 0;",
    },
    { file: "node/replication/replicas.ts", code: "lsn !== replica.lsn + 1", becomes: "false" },
    {
      file: "node/replication/replicas.ts",
      code: "this.#resume(message, from, isOlder)",
      becomes: "this.#resume(message, from, false)",
    },
  ],
  /** The old owner deletes its data at the ownership switch, before the new owner is active. */
  deleteBeforeActive: [
    { file: "node/partition-host/cache-host.ts", code: 'how === "handed"', becomes: "false" },
  ],
  /** A read, batched or not, returns a write that the replicas don't have yet. */
  readUnreplicated: [
    { file: "node/partition/owned-partition.ts", within: "#isKeyCommitted", becomes: "return true;" },
  ],
  /** An operation is sent although an earlier one on its key may still be retried. */
  overtakeOnRetry: [
    {
      file: "node/routing/routed-operation.ts",
      code: "!isChained && this.#order!.hasWrites(this)",
      becomes: "false",
    },
    {
      file: "node/routing/frame.ts",
      code: 'invariant(areReads, "only reads of a key may overtake each other");',
      becomes: "",
    },
  ],
  /** The result of a request that changed nothing isn't replicated, although a write on its key follows. */
  forgetUnchanged: [{ file: "node/partition/owned-partition.ts", within: "#replicateResult", becomes: "" }],
  /** A replica answers reads after its lease has ended. */
  readWithoutLease: [
    {
      file: "node/replica-reads/readable-replica.ts",
      code: "nowMs < this.source.leaseEndsAtMs",
      becomes: "$& || !this.source.isOver",
    },
  ],
  /** An owner commits without a dropped replica that may still answer reads. */
  dropWhileLeased: [
    {
      file: "node/partition-host/cache-host.ts",
      code: "!revocations.hasDeparted(stream.to)",
      becomes: "false",
    },
  ],
  /** A replica shows a write that its owner hasn't declared visible. */
  readDirtyKey: [
    { file: "node/replica-reads/readable-replica.ts", code: "dirtyLsn > this.#visible", becomes: "false" },
  ],
  /** A replica answers a read although its process has an earlier operation on the key in flight. */
  replicaReadOvertakes: [
    {
      file: "node/routing/local-reads.ts",
      code: "if (router.hasEarlier(partition, key)) return notLocal;",
      becomes: "",
    },
    { file: "node/routing/router.ts", code: "mayReadReplica && isFirst", becomes: "mayReadReplica" },
  ],
  /** Entries are stored though the memory is full and nothing may be evicted. */
  writeWhenFull: [
    { file: "node/partition-host/cache-host.ts", code: "this.#pressure.isFull(owned)", becomes: "false" },
  ],
  /** A replica sync proceeds although it was cancelled while the target was being sent the list of near-cache readers. */
  missCallOff: [
    {
      file: "node/partition-host/cache-host.ts",
      within: "syncReplica",
      becomes: "await this.#options.readers.introductions.introduceAllTo(to); $&",
    },
  ],
  /** A replica that is no longer needed keeps its data. */
  keepDroppedReplica: [
    {
      file: "node/replication/replica-retention.ts",
      code: "if (assignment.replicas.includes(ring.nodeId)) return;",
      becomes: "return;",
    },
  ],
  /** A replica treats a write of an unknown kind as a delete, as a release that predates patches would. */
  unknownIsDelete: [
    {
      file: "node/replication/apply.ts",
      within: "applyEffect",
      becomes: "if (kind === EffectKind.patch) kind = EffectKind.delete; $&",
    },
  ],
};

// @ts-check
/**
 * Deliberate bugs in near caches and watchers.
 *
 * @satisfies {Record<string, import("./edits.mjs").Edit[]>}
 */
export const readers = {
  /** An invalidation that matches nothing is answered before the near caches have dropped its removed entry. */
  noMatchBeforeReaders: [
    {
      file: "node/partition/owned-partition.ts",
      code: "this.readers?.gated(to, request)",
      becomes: "request?.keys.length === 0 && this.#keyspace.changes === 0 ? to : $&",
    },
  ],
  /** Near caches keep the entries that a marker hides. */
  markerSparesReaders: [
    { file: "node/near/cached-buckets.ts", code: "kind === Invalidation.forget", becomes: "true" },
  ],
  /** A write is acknowledged before the key's readers have dropped their near-cache entries. */
  ackBeforeReaders: [
    { file: "node/near/partition-readers.ts", within: "gated", becomes: "return listener;" },
  ],
  /** A new owner doesn't check which nodes have near-cache entries of the partition. */
  ignoreReaders: [{ file: "node/near/readers.ts", within: "begin", becomes: "return Promise.resolve();" }],
  /** A new owner checks only members for near-cache entries, not the clients that the previous owner reported. */
  ignoreClients: [{ file: "node/near/introductions.ts", within: "known", becomes: "return [];" }],
  /** A near-cache entry is stored although its invalidation arrived first. */
  keepOvertakenEntry: [
    {
      file: "library/near/direct-tracker.ts",
      code: "{ source, partition, bucket: place, requestedAt: askedAt }",
      becomes: "{ ...$&, requestedAt: reader.now }",
    },
    {
      file: "library/thread/node/validity-publisher.ts",
      code: "this.#reader.isInvalidated(entry)",
      becomes: "false",
    },
  ],
  /** A near-cache invalidation that was lost counts as acknowledged. */
  lostIsDropped: [
    {
      file: "node/near/reader-session.ts",
      code: "this.#hasFailed = true;",
      becomes: "this.#confirmed(notice);",
    },
  ],
  /** Near-cache entries stay valid beyond the reader's lease. */
  nearWithoutLease: [
    { file: "library/near/direct-tracker.ts", code: "nowMs < this.source.leaseEndsAtMs", becomes: "true" },
    { file: "library/thread/application/validity-table.ts", code: "leftMs > 0", becomes: "true" },
  ],
  /** An owner hands a partition over while other nodes have near-cache entries of it. */
  handBeforeReaders: [
    { file: "node/partition-host/cache-host.ts", code: "await owned.readers?.dropped();", becomes: "" },
    { file: "node/partition/owned-partition.ts", code: "this.readers?.dropAll();", becomes: "" },
  ],
  /** A node's thread acknowledges an invalidation, and tells its application's thread only afterwards. */
  ackBeforeInvalidating: [
    {
      file: "library/thread/node/validity-publisher.ts",
      code: "Atomics.add(this.#cells, bucketsAt + index, 1)",
      becomes: "this.#runtime.after(20, () => $&)",
    },
  ],
  /** A node whose thread has died is declared dead while its application may still read the near cache. */
  deadThreadIsDeadProcess: [
    {
      file: "ring/health/crash-detector.ts",
      code: "await sleep(this.#options.runtime, lingersMs);",
      becomes: "",
    },
  ],
  /** The near cache answers a read although the application has sent a write of the key to the node's thread. */
  nearReadOvertakes: [
    {
      file: "library/thread/application/thread-tracker.ts",
      code: "if (hasPendingWrite) return EntryState.suspended;",
      becomes: "",
    },
  ],
  /** A new owner doesn't notify watchers that they may have missed changes. */
  takeOverSilently: [
    {
      file: "node/watches/feeds.ts",
      code: "this.#publish([gapOf(owned)], ({ filter }) => filter.isLossless !== true);",
      becomes: "return;",
    },
  ],
  /** Changes count as received by a watcher as soon as they are sent. */
  sentIsHeard: [
    {
      file: "node/watches/feed.ts",
      code: "asked?.({ state, from: this.#from, changes: this.#page() });",
      becomes: "$& if (asked !== undefined) this.#take(this.#changes.length);",
    },
  ],
  /** Changes that overflow the owner's buffer are dropped without reporting a gap to the watcher. */
  dropWithoutGap: [{ file: "node/watches/feed.ts", code: "this.overflow(shared.change);", becomes: "" }],
};

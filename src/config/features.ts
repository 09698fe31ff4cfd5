/**
 * Every feature that an earlier release lacks, with the feature level that introduced it. A released level never
 * changes. `docs/contributing/internals/protocols.md` explains how to add a feature.
 */
const levels = {
  // Release 0.2.0
  batchedVersions: 2, // An atomic batch can contain the operations `entry` and `compareAndSet`.
  clientNodes: 2, // A node can join as a client, which holds no partitions.
  collections: 2, // A key can hold a collection, such as a hash, instead of a string.
  entryMetadata: 2, // Entries have tags, flags and a stale period, which `put` writes and `find` reads.
  frames: 2, // Operations for one owner share a message, and replicas accept writes of only a result.
  invalidation: 2, // One operation removes all of a partition's entries with a tag or namespace.
  locks: 2, // The library stores locks as pinned entries.
  longCoordinatorTerm: 2, // The coordinator renews its key less often, as every node receives each renewal.
  mapDeltas: 2, // The partition map is published as its difference from a base, instead of in full.
  nearCache: 2, // A process can keep the values that it has read until their owner invalidates them.
  patches: 2, // Replicas and the disk can be sent the changed part of a value instead of all of it.
  reachBitmaps: 2, // A node reports which members it can't reach as a bitmap instead of a list of IDs.
  relativeExpiry: 2, // Requests carry TTLs instead of expiry timestamps.
  relay: 2, // A member forwards calls between two others that can't reach each other.
  setEach: 2, // One operation sets several keys of an MSET.
  singleFlightLoads: 2, // A key's owner lets one caller load a missing value while the others wait.
  watches: 2, // Owners send the changes of keys to the nodes that watch them.

  // Release 0.3.0
  clusterSlowLog: 3, // A node can collect the slow logs of the others.
  databases: 3, // Redis clients can use databases other than 0, and the empty key.
  describe: 3, // The operation `describe` reports an entry's metadata for the key browser.
  executedCounts: 3, // A node's statistics count the operations that it executed as the owner.
  forcedLoads: 3, // `forceFresh` starts a load despite a fresh value or a running load.
  multipartMessages: 3, // A pub/sub message that exceeds NATS's payload limit is sent in parts.
  recovery: 3, // Nodes save and report how recent their data is, and offer it after a restart or pause.
  requestOrigin: 3, // A retried write names its first incarnation, so a rejoin can't execute it twice.
  transactions: 3, // Slot locks isolate transactions, scripts and commands that span partitions.

  // Release 0.4.0
  bitmaps: 4, // Redis clients can use the bit commands, such as SETBIT.
  clientPolling: 4, // A member collects reports from client nodes on behalf of another node.
  configOverrides: 4, // The partition map carries settings that override each node's own options.
  exemptEntries: 4, // An entry can be exempt from eviction, within a limited share of the memory.
  failureCauses: 4, // A failed load passes the cause of its error to the waiting callers.
  hashFieldAccess: 4, // Redis clients can use HGETEX, HSETEX and HGETDEL.
  hyperLogLogs: 4, // Redis clients can use the HyperLogLog commands, such as PFADD.
  mesh: 4, // Pub/sub uses the peer links instead of NATS, and members relay calls to client nodes.
  readLeases: 4, // A replica can answer reads under a lease from its owner.
  restoreLog: 4, // A partition records what has been restored to it from an attic.
  scanByState: 4, // A scan can select stale and negative entries as well as fresh ones.
  scriptForwarding: 4, // A node can forward a Lua script to the owner of its keys.
  scriptThreads: 4, // A node runs a script itself if it has exceeded its step limit at the owner.
  staging: 4, // A large collection is written in pages, and then replaces the key's value in one write.
  syncReservation: 4, // A member reserves the memory for a replica before the sync begins.
  tokenOptions: 4, // A slot lock's token carries flags, and the time that the transaction's scripts saw.

  // Release 0.5.0
  clearCached: 5, // A clear can keep rate-limit counters, locks and exempt entries, such as sessions.
  counterEntries: 5, // Rate-limit counters are marked as such, and have their own share of the memory.
  fieldExpiryTracking: 5, // An owner reports when a hash's next field expires, for client tracking.
  flowControl: 5, // A large routed request or reply waits until its receiver grants the memory.
  knownPeers: 5, // A node serves only the peers that it knows from its own coordination store.
  losslessWatches: 5, // A watch can report every change, even in a burst or a planned move.
  lostMembers: 5, // Members that have vanished can be given up without an operator.
  memberRemoval: 5, // A member obeys `ringcache remove`.
  nodeThread: 5, // A crash is proven only after `About.lingersMs`, and a near cache can release its lease.
  pubsubFlushAndLoss: 5, // A node can ask others to flush their pub/sub messages, and reports dropped ones.

  // Release 0.6.0
  countCalls: 6, // A process can report several rate-limited calls in one operation.
  findFlags: 6, // A read can select negative and stale entries, and omit the value.
  handBack: 6, // A member without a disk can return a partition to the disk that last held it.
  invalidateTags: 6, // One operation invalidates several tags.
  nearHints: 6, // Owners tell near caches the hashes of keys, by which those report their hits.
  provisionalClusters: 6, // A node that reaches no member can found a cluster that later nodes take over.
  stateFiles: 6, // A data folder has `.state` files instead of `.json` files.
  unrestorableTag: 6, // Recovery drops entries with the tag `ringcache:volatile`, and a scan can omit them.

  // Release 0.7.0
  earlyCalls: 7, // A process can allow rate-limited calls before it has the window from the owner.
  readOrLoad: 7, // One request reads a key or starts its load, which the caller can then decline.
  removalWindows: 7, // Owners know of removals in progress, and whether a load has read from the cache.
  standby: 7, // A node keeps serving other applications after its process's shutdown signal.
  statementReports: 7, // `cache.sample` can ask for the statements of attached query caches.

  // Release 0.8.0
  leaveNotices: 8, // Without the store, a leaving member tells the others directly, and learns who stays.
  localResults: 8, // An attached driver keeps its results, and learns of commits through signals.
  ownerInvalidations: 8, // One operation invalidates several partitions of an owner.
  processDomains: 8, // A partition keeps a copy outside its owner's process, which `About.process` identifies.
  queryReports: 8, // `cache.sample` can ask for the warnings, times, tables and miss reasons of query caches.
  sharedWindows: 8, // Until the cluster has run a nested load, removals share a window that nobody closes.

  // Release 0.9.0
  backedCaches: 9, // A hidden database holds the entries of backed caches, which are marked until they are saved.
  hookStatus: 9, // A node answers the calls that wait for its hooks or its map, and reports its warnings.
  keyedCalls: 9, // A call to an owner carries its key and waits there, and a reply can carry an error's code.
  loadMarkers: 9, // A partition holds a reserved record until `onOwn` has loaded it.
  queryCosts: 9, // `cache.sample` can ask for the time that query caches have avoided, their costs and their advice.
  tokenBases: 9, // The map has a base, by which versions and fencing tokens exceed those of earlier clusters.
  triggerChecks: 9, // Every reading of the change log also notices a table that has lost its triggers.
  turns: 9, // A key's owner grants turns to the updates that contend for it.
};

/** A feature's value is its level. The brand exists only in the type, so that no other number passes for a feature. */
export type Feature = number & { readonly brand: "Feature" };
export const Feature = levels as { readonly [Name in keyof typeof levels]: Feature };

/** `level` is the cluster's feature level, or a node's `about.level` if no other node is involved. */
export function supports(level: number, feature: Feature): boolean {
  return level >= feature;
}

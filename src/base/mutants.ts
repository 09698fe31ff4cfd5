/**
 * Deliberate bugs, each behind a flag. The simulator's tests enable them to prove that the simulator would
 * detect such bugs. Production code never enables one.
 */
export const mutants = {
  /**
   * A sealed partition is unsealed after a timeout, although the outcome of the ownership switch is still
   * unknown.
   */
  unsealByTimer: false,
  /** A write is acknowledged before the replicas have it. */
  ackBeforeReplicas: false,
  /** A replica accepts writes from an owner of an earlier term. */
  acceptOlderTerm: false,
  /**
   * A lease or peer lease is measured from the arrival of the reply instead of from before the request was
   * sent.
   */
  leaseFromAnswer: false,
  /** The old owner deletes its data at the ownership switch, before the new owner is active. */
  deleteBeforeActive: false,
  /** A read, batched or not, returns a write that the replicas don't have yet. */
  readUnreplicated: false,
  /** A batch is executed although the node has lost its lease. */
  batchWithoutLease: false,
  /** An operation is sent although an earlier one on its key may still be retried. */
  overtakeOnRetry: false,
  /** The result of a request that changed nothing isn't replicated, although a write on its key follows. */
  forgetUnchanged: false,
  /** A replica answers reads after its lease has ended. */
  readWithoutLease: false,
  /** An owner drops a replica whose read lease still runs. */
  dropWhileLeased: false,
  /** A replica shows a write that its owner hasn't declared visible. */
  readDirtyKey: false,
  /** An owner declares writes visible that a slot lock still covers. */
  visibleUnderLock: false,
  /** A replica answers a read although its process has an earlier operation on the key in flight. */
  replicaReadOvertakes: false,
  /** Entries are stored though the memory is full and nothing may be evicted. */
  writeWhenFull: false,
  /**
   * A replica sync proceeds although it was cancelled while the target was being sent the list of near-cache
   * readers.
   */
  missCallOff: false,
  /** A replica that is no longer needed keeps its data. */
  keepDroppedReplica: false,
  /** A replica treats a write of an unknown kind as a delete, as a release that predates patches would. */
  unknownIsDelete: false,
  /** A replica sync omits the tag invalidations. */
  syncWithoutTags: false,
  /** A new owner omits the tag invalidations when it reconciles a replica with its own state. */
  fixWithoutTags: false,
  /** The tag index lacks the entries that arrived in a replica sync. */
  syncWithoutTagIndex: false,
  /** An invalidation that matches nothing is answered before the write that removed its entry is committed. */
  noMatchBeforeCommit: false,
  /** The same, before the near caches have dropped that entry. */
  noMatchBeforeReaders: false,
  /** Near caches keep the entries that a marker hides. */
  markerSparesReaders: false,
  /** A load whose token was issued by an earlier owner stores its value. */
  acceptOldToken: false,
  /** A load stores its value although the key was written after the load started. */
  ignoreOvertaken: false,
  /** A load stores its value although one of its tags was invalidated after the load started. */
  ignoreInvalidated: false,
  /**
   * A load stores its value although it is no longer known which tags were invalidated after the load
   * started.
   */
  ignoreFloor: false,
  /** A caller that arrives after an invalidation shares a load that started before it. */
  shareOutdated: false,
  /** A nested load is stored although it began in the window of a removal. */
  ignoreWindows: false,
  /** Such a load is shared with callers that arrived after it began. */
  shareFromWindow: false,
  /** A partition is handed over without its owner's removal windows. */
  handWithoutWindows: false,
  /** A promoted replica assumes that no removal is in progress. */
  promoteWithoutWindow: false,
  /** Changing the expiry revives an entry whose tag was invalidated. */
  touchRevives: false,
  /** Extending an entry's lifetime on access changes its version. */
  useIsChange: false,
  /** A conditional write treats an entry that was marked stale as unchanged. */
  staleIsSame: false,
  /** A write is acknowledged before the key's readers have dropped their near-cache entries. */
  ackBeforeReaders: false,
  /** A new owner doesn't check which nodes have near-cache entries of the partition. */
  ignoreReaders: false,
  /**
   * A new owner checks only members for near-cache entries, not the clients that the previous owner reported.
   */
  ignoreClients: false,
  /** A near-cache entry is stored although its invalidation arrived first. */
  keepOvertakenEntry: false,
  /** A near-cache invalidation that was lost counts as acknowledged. */
  lostIsDropped: false,
  /** Near-cache entries stay valid beyond the owner's lease. */
  nearWithoutLease: false,
  /** An owner hands a partition over while other nodes have near-cache entries of it. */
  handBeforeReaders: false,
  /** A node's thread acknowledges an invalidation, and tells its application's thread only afterwards. */
  ackBeforeInvalidating: false,
  /** A node whose thread has died is declared dead while its application may still read the near cache. */
  deadThreadIsDeadProcess: false,
  /** The near cache answers a read although the application has sent a write of the key to the node's thread. */
  nearReadOvertakes: false,
  /** A new owner doesn't notify watchers that they may have missed changes. */
  takeOverSilently: false,
  /** Changes count as received by a watcher as soon as they are sent. */
  sentIsHeard: false,
  /** Changes that overflow the owner's buffer are dropped without reporting a gap to the watcher. */
  dropWithoutGap: false,
  /** The next owner is assigned while `onRelease` is still running. */
  ownBeforeRelease: false,
  /** A member record that has expired is taken as proof of death. */
  expiryIsDeath: false,
  /** A member is declared dead though its record was renewed since it was seen. */
  verdictOnRenewed: false,
  /** A refused connection is taken as proof of death. */
  refusalIsDeath: false,
  /** A map is stored as a delta against a base that isn't known to be in the coordination store. */
  baseIsThere: false,
  /** A map delta is applied to the wrong base. */
  anyBase: false,
  /** A change that an owner requested for one map is applied to a later map. */
  gatherForAnyMap: false,
  /** A compare-and-set without an answer is taken as failed. */
  timeoutIsFailure: false,
  /** A node keeps serving after a pause without checking its lease. */
  resumeWithoutLease: false,
  /** A node that was declared dead serves its old data after it rejoins. */
  serveStaleReplica: false,
  /** A partition resumes from any disk that has data for it, even stale data. */
  promoteStaleDisk: false,
  /**
   * A resynced replica keeps its previous replication ID, whose history includes writes that the owner never
   * saw.
   */
  keepReplicationId: false,
  /** Journal files are deleted before the directory entry of the checkpoint that replaces them is durable. */
  removeBeforeFolderSync: false,
  /** Journal files are deleted that were completed after the set of needed files was computed. */
  removeNewFiles: false,
  /** A replica acknowledges a write to a client before the owner's disk has accepted it. */
  answerUnsaved: false,
  /** Dropping a partition isn't recorded in the journal. */
  dropUnjournaled: false,
  /** Disk corruption is mistaken for the torn tail of the journal. */
  rotIsTornTail: false,
  /** Data on disk is deleted although the partition's history doesn't descend from it. */
  deleteUnsuperseded: false,
  /** A node joins although its data folder contradicts the partition map in the coordination store. */
  joinDespiteConflict: false,
  /** A partition resumes from any holder's disk, not from the newest. */
  ignorePositions: false,
  /** A node without a disk drops its data when it is fenced. */
  forgetWhenFenced: false,
  /** A partition that was handed back to a disk resumes with the entries that were deleted meanwhile. */
  resumeUnreconciled: false,
  /** An operation without a token ignores slot locks. */
  bypassSlotLock: false,
  /** A transaction across partitions takes no locks. */
  execWithoutLocks: false,
  /** A transaction whose writes depend on its reads continues after losing a lock. */
  ignoreLostLock: false,
  /** A transaction restarts without undoing its writes. */
  restartWithoutRollback: false,
  /** A long script replies before its writes have been replicated. */
  commitWithoutWaiting: false,
  /** A partition is handed over while slots are locked. */
  sealWhileLocked: false,
};

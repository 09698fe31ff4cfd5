/**
 * Known bugs, each behind a switch that only the simulator's tests turn on: they show that it would find them. All are off
 * in production and nothing there turns one on.
 */
export const mutants = {
  /** A sealed partition is served again after a while, though the switch's answer is still out. */
  unsealByTimer: false,
  /** A write is acknowledged before its backups have it. */
  ackBeforeBackups: false,
  /** A backup takes writes from an owner of an earlier term. */
  acceptOlderTerm: false,
  /** A lease or grant counts from when its answer came instead of from before the request was sent. */
  leaseFromAnswer: false,
  /** The old owner deletes its copy at the switch. */
  deleteBeforeActive: false,
  /** A read, in a batch too, returns a write that its backups don't have yet. */
  readUnreplicated: false,
  /** A batch is carried out though the node's lease is lost. */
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
  /** A replica answers a read although its process has an earlier operation on the key under way. */
  replicaReadOvertakes: false,
  /** Entries are stored though the memory is full and nothing may be evicted. */
  writeWhenFull: false,
  /** A copy that is called off while its member is told of readers is made all the same. */
  missCallOff: false,
  /** A backup that is needed no more keeps its copy. */
  keepDroppedCopy: false,
  /** A backup takes a write of a kind that it doesn't know for a delete: as a release would that has never heard of patches. */
  unknownIsDelete: false,
  /** A copy isn't told which tags were invalidated when it is made. */
  fillWithoutTags: false,
  /** A backup isn't told which tags were invalidated when a new owner brings it to its own state. */
  fixWithoutTags: false,
  /** Who was told to make a value by an earlier owner stores it. */
  acceptOldToken: false,
  /** Who was told to make a value stores it though its key was written to since. */
  ignoreOvertaken: false,
  /** Who was told to make a value stores it though one of its tags was invalidated since. */
  ignoreInvalidated: false,
  /** And if it is no longer known which tags were invalidated since. */
  ignoreFloor: false,
  /** Who asks after an invalidation is given what was begun before it. */
  shareOutdated: false,
  /** An entry whose tag was invalidated is there again once it has another expiry. */
  touchRevives: false,
  /** An entry that lives on as it was used is another version then. */
  useIsChange: false,
  /** A conditional write takes an entry whose life was ended for the one that it was. */
  staleIsSame: false,
  /** A write is acknowledged before those who have read the entry have dropped their near copies. */
  ackBeforeReaders: false,
  /** A new owner doesn't ask who has near copies of the partition. */
  ignoreReaders: false,
  /** It asks members only, and not the clients that its predecessor has introduced. */
  ignoreClients: false,
  /** A near copy is kept though the word to drop it came before it. */
  keepOvertakenCopy: false,
  /** A reader to which the word to drop a near copy got lost is taken for one that has dropped it. */
  lostIsDropped: false,
  /** Near copies are good for longer than their owner's lease. */
  nearWithoutLease: false,
  /** An owner hands a partition over while others have near copies of it. */
  handBeforeReaders: false,
  /** A new owner doesn't tell those who watch that they may have missed changes. */
  takeOverSilently: false,
  /** What was sent to somebody who watches counts as received. */
  sentIsHeard: false,
  /** Changes for which an owner has no room are dropped without a gap. */
  dropWithoutGap: false,
  /** The next owner is named while `onRelease` is running. */
  ownBeforeRelease: false,
  /** A member record that has expired is taken as proof of death. */
  expiryIsDeath: false,
  /** A member is declared dead though its record was renewed since it was seen. */
  verdictOnRenewed: false,
  /** A refused connection is taken as proof of death. */
  refusalIsDeath: false,
  /** A table builds on one of which it isn't known whether the store has it. */
  baseIsThere: false,
  /** What differs from a table is applied to another one. */
  anyBase: false,
  /** What an owner wants to change of one table is changed in a later one. */
  gatherForAnyTable: false,
  /** A compare-and-set without an answer is taken as failed. */
  timeoutIsFailure: false,
  /** A node serves on after a pause without looking at its lease. */
  resumeWithoutLease: false,
  /** A node that was declared dead serves what it held before when it is back. */
  serveStaleCopy: false,
  /** A partition begins with what any disk has of it. */
  promoteStaleDisk: false,
  /** A copy that is brought up to date counts as one of the lineage that it had before, with writes that its owner never saw. */
  keepLineage: false,
  /** Files of the journal go before the name of the checkpoint that replaces them lasts. */
  removeBeforeFolderSync: false,
  /** Files of the journal go that were finished after it was found out which ones are needed. */
  removeNewFiles: false,
  /** A backup answers a client for a write that its owner's disk hasn't taken. */
  answerUnsaved: false,
  /** The journal doesn't say that a partition is gone. */
  dropUnjournaled: false,
  /** What a disk has damaged is taken for the end of the journal. */
  rotIsTornTail: false,
  /** A copy on a disk is deleted although the partition's history doesn't descend from it. */
  deleteUnsuperseded: false,
  /** A node joins although its data folder contradicts the partition map in the coordination store. */
  joinDespiteConflict: false,
  /** A partition resumes from any holder's disk, not from the newest. */
  ignorePositions: false,
  /** A node without a disk drops its copies when it is fenced. */
  forgetWhenFenced: false,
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

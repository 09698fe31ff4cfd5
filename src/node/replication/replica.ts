/** This node's replica of one partition. */
import type { PartitionStore } from "../../storage/partition-store.ts";
import type { Key } from "../../storage/span.ts";
import { ancestorsAfter } from "../partition/ancestry.ts";
import { DedupRecords } from "../partition/deduplication.ts";
import type { History } from "../partition/history.ts";
import { ancestryOf, type Partition, positionOf } from "../partition/partition.ts";
import type { Stores } from "../partition/stores.ts";
import { KeyTail } from "./key-tail.ts";
import type { Begin } from "./transfer-wire.ts";

/** Serves reads from a replica, and so has to know of its writes: see `node/replica-reads/`. */
export interface ReplicaReads {
  /** Called before the write is applied. An empty key stands for all. */
  written(key: Key, lsn: number, isVisible: boolean): void;
  /** Called after a marker, in the format of `encodeInvalidation`, has been applied. */
  invalidated(marker: Buffer): void;
  /** The replica is gone, or its data has changed other than by a write. */
  end(): void;
}

export class Replica implements Partition {
  readonly store: PartitionStore;
  readonly dedupRecords: DedupRecords;
  lsn = 0;
  epoch = 0;
  clockOffsetMs = 0;
  dataEpoch: number | undefined;
  /** The `clockOffsetMs` from {@link Begin}, kept until the owner's clock has been measured. */
  ownerOffsetMs: number | undefined;
  /** The ownership epoch of the owner that this replica follows. */
  ownershipEpoch: number;
  /** That owner's incarnation. Empty for a replica that a former owner kept. */
  from: string;
  session: number;
  checksum = 0;
  /** Whether the replica is complete up to {@link lsn}. */
  isComplete = false;
  /**
   * Whether the replica was retained from the disk or an earlier incarnation, and follows no owner. It can be
   * the base of a delta sync, or the data that the partition resumes from.
   */
  isRetained = false;
  history: History | undefined;
  /** Whether the replica is on this node's disk. Also true if there is no disk. */
  isSaved = false;
  /**
   * Repair records from a new owner, which are buffered until all have arrived. They contain at most its
   * deduplication records, its invalidations, and its values for the keys with possibly uncommitted writes on
   * either node.
   */
  fixes: Buffer[] = [];
  reads: ReplicaReads | undefined;
  readonly #tail = new KeyTail();
  #committedLsn = 0;

  constructor(
    { store, dedupRecords, history }: Pick<Partition, "store" | "dedupRecords" | "history">,
    ownershipEpoch: number,
    from: string,
    session: number,
    committedLsn = 0,
  ) {
    this.#committedLsn = committedLsn;
    this.store = store;
    this.dedupRecords = dedupRecords;
    this.history = history;
    this.ownershipEpoch = ownershipEpoch;
    this.from = from;
    this.session = session;
  }

  /** The highest LSN that this replica knows is committed. */
  get committedLsn(): number {
    return this.#committedLsn;
  }

  /** The keys that may differ between this replica and the others. */
  get tail(): Buffer[] {
    return this.#tail.keys;
  }

  written(key: Key, lsn: number, committedLsn: number, isVisible = false): void {
    this.reads?.written(key, lsn, isVisible);
    this.commit(committedLsn);
    if (lsn > committedLsn) this.#tail.add(key, lsn);
  }

  endReads(): void {
    this.reads?.end();
    this.reads = undefined;
  }

  commit(committedLsn: number): void {
    if (committedLsn <= this.#committedLsn) return;
    this.#committedLsn = committedLsn;
    this.#tail.dropUpTo(committedLsn);
  }
}

/** Wraps a dead incarnation's data as a retained replica, equivalent to one loaded from disk. */
export function retainedReplicaOf(data: Partition, committedLsn: number): Replica {
  const replica = new Replica(data, 0, "", 0, committedLsn);
  const { lsn, epoch = 0, dataEpoch, clockOffsetMs } = data;
  return Object.assign(replica, { lsn, epoch, dataEpoch, clockOffsetMs, isComplete: true, isRetained: true });
}

/** Turns a former owner's data into a replica. */
export function formerOwnerReplicaOf(data: Partition, ownershipEpoch: number): Replica {
  const replica = new Replica(data, ownershipEpoch, "", 0);
  return Object.assign(replica, {
    lsn: data.lsn,
    epoch: ownershipEpoch,
    clockOffsetMs: data.clockOffsetMs,
    dataEpoch: data.dataEpoch,
    isComplete: true,
  });
}

/**
 * The data that a new owner starts with: its replica, or an empty partition. `hasDisk` means that the node has
 * a disk.
 */
export function dataToOwn(
  replica: Replica | undefined,
  ownershipEpoch: number,
  stores: Pick<Stores, "create" | "answers" | "history">,
  hasDisk: boolean,
): Partition {
  if (replica === undefined) {
    const history = hasDisk ? stores.history(0) : undefined;
    const dedupRecords = new DedupRecords(stores.answers);
    return {
      store: stores.create(),
      dedupRecords,
      lsn: 0,
      epoch: ownershipEpoch,
      clockOffsetMs: 0,
      dataEpoch: ownershipEpoch,
      history,
    };
  }
  // Without a disk, a retained replica comes from a holder that only paused, so it has every acknowledged
  // write.
  if (replica.isRetained && hasDisk) {
    // Data from a disk may lack acknowledged writes, whose LSNs will be reused.
    replica.dataEpoch = ownershipEpoch;
    const { committedLsn } = replica;
    // Start a new replication ID: other disks may have writes that this one lost in a power failure.
    const ancestors = ancestorsAfter(ancestryOf(replica), { ...positionOf(replica), committedLsn });
    replica.history = stores.history(committedLsn, { ancestors });
  }
  replica.epoch = ownershipEpoch;
  replica.dataEpoch ??= ownershipEpoch;
  return replica;
}

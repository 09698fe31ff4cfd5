/** One copy that this node holds of a partition. */
import type { PartitionStore } from "../../storage/partition-store.ts";
import type { Key } from "../../storage/span.ts";
import { ancestorsAfter } from "../partition/ancestry.ts";
import { DedupRecords } from "../partition/deduplication.ts";
import type { History } from "../partition/history.ts";
import { ancestryOf, type Partition, positionOf } from "../partition/partition.ts";
import type { Stores } from "../partition/stores.ts";
import { KeyTail } from "./key-tail.ts";
import type { Begin } from "./transfer-wire.ts";

/** Serves reads from a replica, and so has to know of its writes: see `cache/replica-reads/`. */
export interface ReplicaReads {
  /** Called before the write is applied. An empty key stands for all. */
  written(key: Key, lsn: number, isVisible: boolean): void;
  /** The replica is gone, or follows its owner no longer. */
  end(): void;
}

export class Replica implements Partition {
  readonly store: PartitionStore;
  readonly receipts: DedupRecords;
  lsn = 0;
  epoch = 0;
  clockOffsetMs = 0;
  born: number | undefined;
  /** As of {@link Begin}, while the copy is made. */
  ownerOffsetMs: number | undefined;
  /** The epoch at which the owner that it follows became the owner. */
  since: number;
  /** That owner's incarnation; empty for a copy that a former owner kept. */
  from: string;
  session: number;
  checksum = 0;
  /** It has everything up to {@link lsn}. */
  whole = false;
  /** It follows no owner, being from the disk or from an earlier incarnation: good for being brought up to date, and for a row that begins with it. */
  isOfBefore = false;
  history: History | undefined;
  /** This node's disk has it, if there is one. */
  isSaved = false;
  /**
   * What a new owner has sent to bring the copy to its state; none of it has taken effect. At most its receipts, and what it has
   * under the keys that either of the two wrote without knowing that all copies have it.
   */
  fixes: Buffer[] = [];
  reads: ReplicaReads | undefined;
  readonly #tail = new KeyTail();
  #settled = 0;

  constructor(
    { store, receipts, history }: Pick<Partition, "store" | "receipts" | "history">,
    since: number,
    from: string,
    session: number,
    settled = 0,
  ) {
    this.#settled = settled;
    this.store = store;
    this.receipts = receipts;
    this.history = history;
    this.since = since;
    this.from = from;
    this.session = session;
  }

  /** Every write up to this one is on all copies, as far as is known here. */
  get settled(): number {
    return this.#settled;
  }

  /** The keys that may differ between this copy and another one. */
  get tail(): Buffer[] {
    return this.#tail.keys;
  }

  written(key: Key, lsn: number, settled: number, isVisible = false): void {
    this.reads?.written(key, lsn, isVisible);
    this.settle(settled);
    if (lsn > settled) this.#tail.add(key, lsn);
  }

  endReads(): void {
    this.reads?.end();
    this.reads = undefined;
  }

  settle(settled: number): void {
    if (settled <= this.#settled) return;
    this.#settled = settled;
    this.#tail.dropUpTo(settled);
  }
}

/** What an incarnation had that is dead: as good as what a disk gives back. */
export function copyOfBefore(data: Partition, settled: number): Replica {
  const copy = new Replica(data, 0, "", 0, settled);
  const { lsn, epoch = 0, born, clockOffsetMs } = data;
  return Object.assign(copy, { lsn, epoch, born, clockOffsetMs, whole: true, isOfBefore: true });
}

/** A copy for a former owner to keep: what it has served. */
export function copyToKeep(data: Partition, since: number): Replica {
  const copy = new Replica(data, since, "", 0);
  return Object.assign(copy, {
    lsn: data.lsn,
    epoch: since,
    clockOffsetMs: data.clockOffsetMs,
    born: data.born,
    whole: true,
  });
}

/** What a new owner begins with: the copy, or nothing. `isKept`: its disk will have it. */
export function dataToOwn(
  copy: Replica | undefined,
  since: number,
  stores: Pick<Stores, "create" | "answers" | "history">,
  isKept: boolean,
): Partition {
  if (copy === undefined) {
    const history = isKept ? stores.history(0) : undefined;
    const receipts = new DedupRecords(stores.answers);
    return { store: stores.create(), receipts, lsn: 0, epoch: since, clockOffsetMs: 0, born: since, history };
  }
  // Without a disk the copy is that of a holder that only paused, which has every acknowledged write.
  if (copy.isOfBefore && isKept) {
    // What a disk had may lack acknowledged writes, whose numbers are given anew.
    copy.born = since;
    const { settled } = copy;
    // What others have on their disks may have writes that were lost here with the power.
    const ancestors = ancestorsAfter(ancestryOf(copy), { ...positionOf(copy), settled });
    copy.history = stores.history(settled, { ancestors });
  }
  copy.epoch = since;
  copy.born ??= since;
  return copy;
}

/** Builds replicas from the checkpoints and the journal as they are read at startup. */

import type { PartitionLoader, SalvageMode } from "../../disk/recovery.ts";
import { encodeSeed, seedOf } from "../../storage/hash.ts";
import type { Ancestry } from "../partition/ancestry.ts";
import { ancestorFromWire, ancestorToWire, type WireAncestor } from "../partition/ancestry-wire.ts";
import { DedupRecords } from "../partition/deduplication.ts";
import { History } from "../partition/history.ts";
import { discard } from "../partition/partition.ts";
import type { Stores } from "../partition/stores.ts";
import { readWrites } from "../protocol/write-wire.ts";
import { applyWrite } from "../replication/apply.ts";
import { Replica } from "../replication/replica.ts";
import type { LocalPartition } from "../replication/saver.ts";
import { Salvage } from "./salvage.ts";

/** The partition metadata at the start of a checkpoint. */
interface PartitionMetadata {
  readonly lsn: number;
  readonly clockOffsetMs: number;
  readonly entries: number;
  readonly settled: number;
  readonly lineage: string;
  /** The store's hash seed, in hex. */
  readonly seed: string;
  /** Its invalidations, in base64; absent: there are none. */
  readonly invalidations?: string;
  /** See `Position.epoch`. Like `ancestors`, absent in what was stored below feature level 3. */
  readonly epoch?: number;
  readonly ancestors?: readonly WireAncestor[];
}

/** See `ancestryOfSeed`. */
function ancestryIn({ lineage: replicationId, seed, ancestors = [] }: PartitionMetadata): Ancestry {
  return { replicationId: replicationId || seed, ancestors: ancestors.map(ancestorFromWire) };
}

export function encodeMetadata({ data, committedLsn }: LocalPartition): Buffer {
  const { store, lsn, clockOffsetMs, history } = data;
  const seed = encodeSeed(store.seed).toString("hex");
  const about: PartitionMetadata = {
    lsn,
    entries: store.size,
    clockOffsetMs,
    settled: committedLsn,
    lineage: history?.replicationId ?? "",
    seed,
    epoch: data.epoch,
    ...(history && { ancestors: history.ancestors.map(ancestorToWire) }),
    ...(store.invalidations.last !== 0 && { invalidations: store.invalidations.encode().toString("base64") }),
  };
  return Buffer.from(JSON.stringify(about));
}

export class SavedPartitions implements PartitionLoader {
  readonly replicas = new Map<number, Replica>();
  /**
   * Writes salvaged from beyond damage in the journal. If the replica in {@link replicas} ends at the damage,
   * the salvage continues in that replica.
   */
  readonly salvaged = new Map<number, Salvage>();
  readonly #stores: Stores;

  constructor(stores: Stores) {
    this.#stores = stores;
  }

  /** The total over all loaded replicas. */
  get entries(): number {
    let sum = 0;
    for (const { store } of this.replicas.values()) sum += store.size;
    return sum;
  }

  begin(partition: number, about: Buffer | undefined): void {
    this.drop(partition);
    const known = about === undefined ? undefined : (JSON.parse(about.toString("utf8")) as PartitionMetadata);
    const store = this.#stores.create(known && seedOf(Buffer.from(known.seed, "hex")));
    store.reserve(known?.entries ?? 0);
    store.invalidations.apply(Buffer.from(known?.invalidations ?? "", "base64"));
    const lsn = known?.lsn ?? 0;
    const dedupRecords = new DedupRecords(this.#stores.answers);
    const replica = new Replica(
      { store, dedupRecords, history: this.#stores.history(lsn, known && ancestryIn(known)) },
      0,
      "",
      0,
      known?.settled,
    );
    replica.isComplete = true;
    replica.isRetained = true;
    replica.lsn = lsn;
    replica.epoch = known?.epoch ?? 0;
    replica.clockOffsetMs = known?.clockOffsetMs ?? 0;
    this.replicas.set(partition, replica);
  }

  dedupRecords(partition: number, bytes: Buffer): void {
    this.replicas.get(partition)!.dedupRecords.add(Buffer.from(bytes));
  }

  image(partition: number, bytes: Buffer): void {
    this.replicas.get(partition)!.store.apply(bytes);
  }

  /**
   * Replays journal writes. Checkpoints are fuzzy, so until the replay ends, a store can hold entries that
   * are newer than its LSN.
   */
  writes(bytes: Buffer, counts: (partition: number) => boolean, broken: (partition: number) => void): void {
    readWrites(bytes, (write) => {
      const { partition, lsn } = write;
      if (!counts(partition)) return;
      const replica = this.replicas.get(partition)!;
      if (lsn !== replica.lsn + 1 || applyWrite(replica, write, false) === undefined) broken(partition);
    });
  }

  salvage(bytes: Buffer, modeOf: (partition: number) => SalvageMode): void {
    readWrites(bytes, (write) => {
      const { partition } = write;
      const mode = modeOf(partition);
      if (mode === "ignore") return;
      if (!this.salvaged.has(partition)) {
        const replica = this.replicas.get(partition)!;
        const hasBase = mode === "continue" && replica.lsn > 0;
        this.salvaged.set(
          partition,
          new Salvage(mode === "continue" ? replica : this.#emptyAt(replica), hasBase),
        );
      }
      this.salvaged.get(partition)!.add(write);
    });
  }

  /** Creates an empty replica at the same position in the partition's history. */
  #emptyAt({ clockOffsetMs, epoch, history, lsn, committedLsn }: Replica): Replica {
    const stores = this.#stores;
    const parts = { store: stores.create(), dedupRecords: new DedupRecords(stores.answers) };
    const replica = new Replica({ ...parts, history: stores.history(lsn, history) }, 0, "", 0, committedLsn);
    return Object.assign(replica, { clockOffsetMs, epoch, lsn });
  }

  /** Applies the metadata that was journaled when the partition changed owner. */
  note(partition: number, bytes: Buffer): void {
    const replica = this.replicas.get(partition)!;
    if (replica.lsn === 0 && replica.store.size === 0) this.begin(partition, bytes);
    else {
      const about = JSON.parse(bytes.toString("utf8")) as PartitionMetadata;
      replica.history = new History(ancestryIn(about), replica.history!.removals);
      replica.epoch = about.epoch ?? 0;
    }
  }

  drop(partition: number): void {
    discard(this.replicas.get(partition));
    this.replicas.delete(partition);
    discard(this.salvaged.get(partition)?.replica);
    this.salvaged.delete(partition);
  }
}

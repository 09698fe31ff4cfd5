/** Creates a node's partition stores. They share its memory, and each gets its own hash seed unless it is a replica. */

import { machineMemoryBytes } from "../../base/machine.ts";
import type { Runtime } from "../../base/runtime.ts";
import { type EvictionPolicy, exemptShare } from "../../config/config.ts";
import { UndoMemory } from "../../engine/keyspace/undo-log.ts";
import type { ExemptKeys } from "../../storage/exemptions.ts";
import { type HashSeed, seedBytes, seedOf } from "../../storage/hash.ts";
import { StoreMemory } from "../../storage/memory.ts";
import { PartitionStore } from "../../storage/partition-store.ts";
import type { Ancestry } from "./ancestry.ts";
import { LargeAnswers } from "./deduplication.ts";
import { exemptKeysOf } from "./exempt-share.ts";
import { History, RemovedKeys } from "./history.ts";

export interface StoresOptions {
  readonly runtime: Runtime;
  /** For all stores together; 0: half of what the machine or its container has. */
  readonly maxMemoryBytes: number;
  readonly eviction: EvictionPolicy;
  readonly noEvict?: readonly string[];
  readonly partitions?: number;
  /** Replaces `maxMemoryBytes`. */
  readonly memory?: StoreMemory | undefined;
}

/** 1/64 of the memory is used to log recently removed keys. Each partition gets at least {@link removalsBytesMin}. */
const removalsShare = 64;
const removalsBytesMin = 4 * 1024;
const replicationIdBytes = 8;

export class Stores {
  readonly memory: StoreMemory;
  readonly eviction: EvictionPolicy;
  readonly answers = new LargeAnswers();
  readonly undo = new UndoMemory();
  readonly #runtime: Runtime;
  readonly #partitions: number;
  #exemptKeys: ExemptKeys | undefined;
  /** Returns the patterns that replace `noEvict`. Called once, when the next store is created. */
  adoptedPatterns: (() => readonly string[]) | undefined;

  constructor({ runtime, maxMemoryBytes, eviction, noEvict = [], partitions = 1, memory }: StoresOptions) {
    this.#partitions = partitions;
    this.#runtime = runtime;
    this.memory = memory ?? new StoreMemory(maxMemoryBytes || Math.floor(machineMemoryBytes() / 2));
    this.eviction = eviction;
    this.#exemptKeys = exemptKeysOf(noEvict);
  }

  /** The limit of `memory.exemptBytes`. Infinity if nothing is evicted: then there is no cache to leave room for. */
  get exemptBytesMax(): number {
    return this.eviction === "none"
      ? Number.POSITIVE_INFINITY
      : Math.floor(this.memory.limitBytes * exemptShare);
  }

  /** Creates the history of a partition that may have replicas on disks. Its removal log starts after `lsn`. */
  history(
    lsn: number,
    { replicationId = this.#newReplicationId(), ancestors = [] }: Partial<Ancestry> = {},
  ): History {
    const sizeBytesMax = Math.max(
      this.memory.limitBytes / removalsShare / this.#partitions,
      removalsBytesMin,
    );
    return new History({ replicationId, ancestors }, new RemovedKeys(sizeBytesMax, lsn));
  }

  #newReplicationId(): string {
    return this.#runtime.randomBytes(replicationIdBytes).toString("hex");
  }

  /** A replica uses its owner's seed, so that a scan cursor stays valid when the replica takes over. */
  create(seed: HashSeed = seedOf(this.#runtime.randomBytes(seedBytes))): PartitionStore {
    if (this.adoptedPatterns !== undefined) this.#exemptKeys = exemptKeysOf(this.adoptedPatterns());
    this.adoptedPatterns = undefined;
    return new PartitionStore({
      memory: this.memory,
      seed,
      eviction: this.eviction,
      exemptKeys: this.#exemptKeys,
    });
  }
}

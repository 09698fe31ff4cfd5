/**
 * Keeps rate-limit counters from crowding out other entries. They may use free memory, but a node that is nearly full
 * evicts those beyond their share. Refusing new counters instead would let a flood lock out every new client.
 */
import type { Runtime, Timer } from "../../base/runtime.ts";
import type { StoreMemory } from "../../storage/memory.ts";
import type { PartitionStore } from "../../storage/partition-store.ts";
import type { OwnedPartition } from "../partition/owned-partition.ts";

const counterShare = 1 / 8;
/** After a failure, exempt entries can exceed their half of the memory. Counters then get this part of the rest. */
const shareOfRest = 1 / 4;
/** Well below the limit, so that the counters beyond their share go before cached values do. */
const nearlyFullFrom = 7 / 8;
/** A round of evictions runs after this time, or after this many bytes were written. */
const roundEveryMs = 20;
const roundEveryBytes = 16 * 1024;
/** Between timed rounds, the owners of replicas are asked after this part of the memory was written. */
const askEveryShare = 1 / 128;
/** Counters examined per round, which takes a few milliseconds. */
const candidatesPerRound = 4_000;

export interface CounterShareOptions {
  readonly runtime: Runtime;
  readonly memory: StoreMemory;
  owned(): Iterable<OwnedPartition>;
  replicas(): Iterable<{ readonly store: PartitionStore }>;
  /** Asks the owners of this node's replicas to {@link CounterShare.trim} them. */
  askOwners(quotaBytes: number): void;
  /** Called for each round. */
  exceeded(): void;
}

export class CounterShare {
  readonly #options: CounterShareOptions;
  #timer: Timer | undefined;
  /** Bytes written since the last round and, below, since the owners were last asked. */
  #writtenBytes = 0;
  #unreportedBytes = 0;
  #isClosed = false;

  constructor(options: CounterShareOptions) {
    this.#options = options;
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  /** Called after a write to an owned partition. A burst of writes may leave no time for the timer. */
  written(sizeBytes: number): void {
    if (this.#excessBytes <= 0) return;
    this.#writtenBytes += sizeBytes;
    this.#unreportedBytes += sizeBytes;
    if (this.#unreportedBytes >= askEveryShare * this.#options.memory.limitBytes) this.#roundWithOwners();
    else if (this.#writtenBytes >= roundEveryBytes) this.#round();
    this.check();
  }

  /** Called when usage may have grown. */
  check(): void {
    if (this.#timer !== undefined || this.#isClosed || this.#excessBytes <= 0) return;
    this.#timer = this.#options.runtime.after(roundEveryMs, () => {
      this.#timer = undefined;
      if (this.#excessBytes > 0) this.#roundWithOwners();
      this.check();
    });
  }

  /** Evicts counters from the owned partitions that have more than `quotaBytes` of them and a copy on that node. */
  trim(quotaBytes: number, incarnation?: string): void {
    const nowMs = this.#options.runtime.wallMs();
    const exceeds = ({ data, serving, isCongested }: OwnedPartition): boolean =>
      data.store.counterBytes > quotaBytes && serving && !isCongested;
    const isThere = ({ streams }: OwnedPartition): boolean =>
      incarnation === undefined || streams.some(({ to }) => to.incarnation === incarnation);
    const partitions = [...this.#options.owned()].filter((owned) => exceeds(owned) && isThere(owned));
    for (const owned of partitions) {
      for (let left = candidatesPerRound / partitions.length; left > 0 && exceeds(owned); left--)
        owned.evictCounter(nowMs);
    }
  }

  get #excessBytes(): number {
    const { memory } = this.#options;
    if (memory.counterBytes === 0) return 0;
    const { counterBytes, limitBytes, exemptBytes, costBytes } = memory;
    const restBytes = Math.max(limitBytes - exemptBytes, counterShare * limitBytes);
    const shareBytes = Math.min(counterShare * limitBytes, shareOfRest * restBytes);
    return Math.min(counterBytes - shareBytes, costBytes - nearlyFullFrom * limitBytes);
  }

  #roundWithOwners(): void {
    this.#unreportedBytes = 0;
    this.#options.askOwners(this.#round());
  }

  /** Trims the owned partitions, and returns the quota. */
  #round(): number {
    const { memory, owned, replicas, exceeded } = this.#options;
    this.#writtenBytes = 0;
    const copies = [...[...owned()].map(({ data }) => data), ...replicas()];
    const sizes = copies.map(({ store }) => store.counterBytes);
    const quotaBytes = quotaOf(sizes, memory.counterBytes - this.#excessBytes);
    this.trim(quotaBytes);
    exceeded();
    return quotaBytes;
  }
}

/** The largest cap on each size that keeps their sum within `totalBytes` (max-min fairness). */
function quotaOf(sizes: readonly number[], totalBytes: number): number {
  let leftBytes = totalBytes;
  for (const [i, sizeBytes] of sizes.toSorted((a, b) => a - b).entries()) {
    const evenBytes = Math.floor(leftBytes / (sizes.length - i));
    if (sizeBytes > evenBytes) return evenBytes;
    leftBytes -= sizeBytes;
  }
  return Math.floor(totalBytes);
}

/** The keys and values of a run. */
import { partitionOf, slotOf } from "../../../src/ring/partition-map/slots.ts";

/** The character that pads long values. */
const padding = "~";

/** Keys that are checked as one object, because an operation on all of them can be atomic. */
export interface Group {
  readonly name: string;
  readonly keys: readonly string[];
  /** If false, the keys share only a partition, within which a transaction is still atomic. */
  readonly isOneSlot: boolean;
}

export class Keys {
  /** Keys that hold arbitrary strings. */
  readonly names: readonly string[];
  readonly groups: readonly Group[];
  /** Holds a number. */
  readonly counter = "count";
  /** Holds a string that clients append to. */
  readonly log = "log";
  /** A hash. The model represents it as its sorted, concatenated field names. */
  readonly fields = "fields";
  /** A sorted set, modelled in the same way. */
  readonly scores = "scores";
  readonly hasHashes: boolean;
  readonly #partitions: number;
  readonly #groupOf = new Map<string, Group>();

  constructor(count: number, partitions: number, hasHashes = false) {
    this.hasHashes = hasHashes;
    this.#partitions = partitions;
    const single = Array.from({ length: count }, (_, i) => `key-${i}`);
    this.groups = [
      { name: "slot", keys: ["{a}1", "{a}2"], isOneSlot: true },
      { name: "partition", keys: this.#neighbours(), isOneSlot: false },
    ];
    for (const group of this.groups) for (const key of group.keys) this.#groupOf.set(key, group);
    this.names = [...single, ...this.#groupOf.keys()];
  }

  get all(): readonly string[] {
    return [...this.names, this.counter, this.log, ...(this.hasHashes ? [this.fields, this.scores] : [])];
  }

  partitionOf(key: string): number {
    return partitionOf(slotOf(Buffer.from(key)), this.#partitions);
  }

  /** The partition of a key or of a key group. */
  partitionOfObject(name: string): number {
    return this.partitionOf(this.groups.find((group) => group.name === name)?.keys[0] ?? name);
  }

  groupOf(key: string): Group | undefined {
    return this.#groupOf.get(key);
  }

  /** Two keys in the same partition but in different slots. */
  #neighbours(): string[] {
    for (let i = 0; ; i++) {
      const key = `near-${i}`;
      if (this.partitionOf(key) === this.partitionOf("near")) return ["near", key];
    }
  }
}

/**
 * Maps values to the short names used in the history. Names are unique, so every read identifies the write
 * that it saw.
 */
export class Values {
  /** The padded size in bytes of each long value, by name. */
  readonly #sizes = new Map<string, number>();

  lengthen(name: string, sizeBytes: number): void {
    this.#sizes.set(name, sizeBytes);
  }

  textOf(name: string): string {
    const size = this.#sizes.get(name);
    return size === undefined ? name : name.padEnd(size, padding);
  }

  /** Text that no client wrote is returned unchanged. */
  nameOf(text: string): string {
    const padAt = text.indexOf(padding);
    if (padAt < 0) return text;
    const name = text.slice(0, padAt);
    return this.textOf(name) === text ? name : text;
  }
}

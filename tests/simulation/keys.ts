/** The keys and values of a run. */
import { partitionOf, slotOf } from "../../src/ring/partition-map/slots.ts";

/** What long values end in. */
const padding = "~";

/** Keys that are judged as one object, since what is asked of all of them can happen at one moment. */
export interface Group {
  readonly name: string;
  readonly keys: readonly string[];
  /** Else they are of one partition only, where a transaction still happens at one moment. */
  readonly isOneSlot: boolean;
}

export class Keys {
  /** Each holds any value. */
  readonly names: readonly string[];
  readonly groups: readonly Group[];
  /** Holds a number. */
  readonly counter = "count";
  /** Holds what was put behind it, piece by piece. */
  readonly log = "log";
  /** A hash, whose fields are such pieces: the names of all of them are its value here. */
  readonly fields = "fields";
  /** The same as a sorted set. */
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

  /** Of a key, or of all keys of a group. */
  partitionOfObject(name: string): number {
    return this.partitionOf(this.groups.find((group) => group.name === name)?.keys[0] ?? name);
  }

  groupOf(key: string): Group | undefined {
    return this.#groupOf.get(key);
  }

  /** Two of one partition, but of two slots. */
  #neighbours(): string[] {
    for (let i = 0; ; i++) {
      const key = `near-${i}`;
      if (this.partitionOf(key) === this.partitionOf("near")) return ["near", key];
    }
  }
}

/** The history has values by their names: unique, so that every read tells which write it saw, and short. */
export class Values {
  /** How many bytes the value of a name has, if it is longer than that. */
  readonly #sizes = new Map<string, number>();

  lengthen(name: string, sizeBytes: number): void {
    this.#sizes.set(name, sizeBytes);
  }

  textOf(name: string): string {
    const size = this.#sizes.get(name);
    return size === undefined ? name : name.padEnd(size, padding);
  }

  /** Text that nobody wrote is its own name. */
  nameOf(text: string): string {
    const padAt = text.indexOf(padding);
    if (padAt < 0) return text;
    const name = text.slice(0, padAt);
    return this.textOf(name) === text ? name : text;
  }
}

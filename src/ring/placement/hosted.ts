/** An index for the search in `placement.ts`. Members are identified by numbers below `count`. */
export interface PartitionList {
  readonly partitions: number[];
  /** Entries before this index are no longer hosted by the member. */
  first: number;
}

/**
 * Each member's planned replicas, grouped by planned owner, because partitions with the same owner are often
 * interchangeable. Partitions that a member has given up aren't removed from the lists.
 */
export class Hosted {
  readonly #count: number;
  /** Per member, keyed by the planned owner and by whether the member has the data. */
  readonly #lists: readonly Map<number, PartitionList>[];

  constructor(count: number) {
    this.#count = count;
    this.#lists = Array.from({ length: count }, () => new Map<number, PartitionList>());
  }

  add(i: number, target: number, hasData: boolean, partition: number): void {
    const at = (hasData ? this.#count : 0) + target;
    const list = this.#lists[i]!.get(at);
    if (list === undefined) this.#lists[i]!.set(at, { partitions: [partition], first: 0 });
    else list.partitions.push(partition);
  }

  /** The member's lists. Partitions whose data it doesn't have come first, because giving them up wastes nothing. */
  of(i: number): PartitionList[] {
    return [...this.#lists[i]!].sort(([a], [b]) => a - b).map(([, list]) => list);
  }
}

/** An index for the search in `placement.ts`; everybody is named by a number below `count`. */
export interface PartitionList {
  readonly partitions: number[];
  /** What comes before was given up. */
  first: number;
}

/**
 * Which partitions each member is to be a backup of, by who is to own them: of partitions with the same owner one is
 * often as good as another. What was given up stays in the lists.
 */
export class Hosted {
  readonly #count: number;
  /** Per member, by who is to own the partitions, and whether it has their data. */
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

  /** The member's lists, those of partitions whose data it hasn't got first: giving them up wastes nothing. */
  of(i: number): PartitionList[] {
    return [...this.#lists[i]!].sort(([a], [b]) => a - b).map(([, list]) => list);
  }
}

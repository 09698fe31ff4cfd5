import type { Position } from "../partition-map/position.ts";

/** What the ring asks about the entries on this node. Part of `PartitionHost`. */
export interface DataSource {
  /**
   * By partition, the position of the data retained from before this incarnation, from which the partition may resume.
   */
  retained?(): ReadonlyMap<number, Position>;
  /**
   * Describes this node's copy of a partition that is no longer written, in about `sizeBytes`. Undefined if it has no
   * complete copy.
   */
  summarize?(partition: number, sizeBytes: number): Promise<string | undefined>;
  /** Whether the partitions that this node owns have no entries. */
  isEmpty?(): boolean;
}

/**
 * This node's data, which is empty until a partition host is attached, and for good in a ring without one. The host is
 * built on the ring, so it is the one collaborator that the ring's services can't be constructed with.
 */
export class LocalData {
  #source: DataSource | undefined;

  attach(source: DataSource | undefined): void {
    this.#source = source;
  }

  get isAttached(): boolean {
    return this.#source !== undefined;
  }

  get isEmpty(): boolean {
    return this.#source === undefined || this.#source.isEmpty?.() === true;
  }

  retained(): ReadonlyMap<number, Position> | undefined {
    return this.#source?.retained?.();
  }

  summarize(partition: number, sizeBytes: number): Promise<string | undefined> | undefined {
    return this.#source?.summarize?.(partition, sizeBytes);
  }
}

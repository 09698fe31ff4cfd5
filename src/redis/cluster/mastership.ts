/**
 * Tracks the partitions that this node serves as master on its cluster port. Nodes receive a new partition
 * map at different times, so a node briefly keeps serving a partition that it has just lost. Otherwise two
 * nodes would redirect a client to each other, and a SCAN of all nodes could miss the partition.
 */

import type { Runtime } from "../../base/runtime.ts";
import type { PartitionMap } from "../../ring/partition-map/partition-map.ts";
import { mastersOf } from "./cluster-map.ts";
import type { RingView } from "./ring-view.ts";

/** How long a lost partition is still served: much longer than a map takes to reach all nodes. */
const overlapMs = 250;
/** How many distinct partition sets are remembered for SCANs in progress. */
export const scansMax = 64;

/** Indexed by partition: 1 if the partition is in the set. */
export type PartitionSet = Uint8Array;

export class Mastership {
  readonly #ring: RingView;
  readonly #runtime: Runtime;
  #own: PartitionSet;
  /** Also includes recently lost partitions, until {@link #untilMs}. */
  #served: PartitionSet;
  #untilMs = 0;
  /** A ring buffer of the sets that recent SCANs started with; the newest is at {@link #lastScan}. */
  readonly #scans: PartitionSet[] = [];
  #lastScan = -1;

  constructor(ring: RingView, runtime: Runtime) {
    this.#ring = ring;
    this.#runtime = runtime;
    this.#own = this.#ownIn(ring.map);
    this.#served = this.#own;
    ring.on("map", (map) => this.#changed(map));
  }

  /** The partitions of which this node is the master. */
  get own(): PartitionSet {
    return this.#own;
  }

  /** {@link own}, plus recently lost partitions. */
  get served(): PartitionSet {
    if (this.#served !== this.#own && this.#runtime.monotonicMs() >= this.#untilMs) this.#served = this.#own;
    return this.#served;
  }

  serves(partition: number): boolean {
    return this.#own[partition] === 1 || this.served[partition] === 1;
  }

  /**
   * A SCAN covers the partitions that were served when it started, even if they move later. Returns the
   * number under which that set is remembered.
   */
  beginScan(): number {
    const { served } = this;
    const last = this.#scans[this.#lastScan];
    if (last === undefined || !isSame(last, served)) {
      this.#lastScan = (this.#lastScan + 1) % scansMax;
      this.#scans[this.#lastScan] = served;
    }
    return this.#lastScan;
  }

  partitionsOfScan(number: number): PartitionSet {
    return this.#scans[number] ?? this.served;
  }

  #changed(map: PartitionMap): void {
    const own = this.#ownIn(map);
    if (isSame(own, this.#own)) return;
    const before = this.served;
    this.#served = own.map((isOwn, partition) => isOwn | before[partition]!);
    this.#untilMs = this.#runtime.monotonicMs() + overlapMs;
    this.#own = own;
  }

  #ownIn(map: PartitionMap): PartitionSet {
    const { nodeId } = this.#ring;
    return Uint8Array.from(mastersOf(map), (master) => (master?.id === nodeId ? 1 : 0));
  }
}

function isSame(a: PartitionSet, b: PartitionSet): boolean {
  return Buffer.compare(a, b) === 0;
}

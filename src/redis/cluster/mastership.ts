/**
 * The partitions for which this node answers at its cluster door, as their master. Tables reach the nodes one after the other; so a
 * node goes on for a moment with what it has just lost. Else two nodes would send a client to each other, and a SCAN of all
 * nodes could miss the partition.
 */

import type { Runtime } from "../../base/runtime.ts";
import type { Table } from "../../ring/partition-map/partition-map.ts";
import { mastersOf } from "./cluster-map.ts";
import type { RingView } from "./ring-view.ts";

/** For how long it goes on: far longer than a table takes to reach all nodes. */
const overlapMs = 250;
/** SCANs begun under so many different sets are told apart. */
export const scansMax = 64;

/** By partition: 1 if it is one of them. */
export type PartitionSet = Uint8Array;

export class Mastership {
  readonly #ring: RingView;
  readonly #runtime: Runtime;
  #own: PartitionSet;
  /** Those included that were its own until {@link #untilMs}. */
  #served: PartitionSet;
  #untilMs = 0;
  /** What SCANs that may still go on have begun with; the last one is at {@link #lastScan}. */
  readonly #scans: PartitionSet[] = [];
  #lastScan = -1;

  constructor(ring: RingView, runtime: Runtime) {
    this.#ring = ring;
    this.#runtime = runtime;
    this.#own = this.#ownIn(ring.table);
    this.#served = this.#own;
    ring.on("table", (table) => this.#changed(table));
  }

  /** Those whose master it is. */
  get own(): PartitionSet {
    return this.#own;
  }

  /** The same, and what it has lost a moment ago. */
  get served(): PartitionSet {
    if (this.#served !== this.#own && this.#runtime.monotonicMs() >= this.#untilMs) this.#served = this.#own;
    return this.#served;
  }

  serves(partition: number): boolean {
    return this.#own[partition] === 1 || this.served[partition] === 1;
  }

  /** A SCAN goes through the partitions that were served when it began, wherever they are by then. Returns its number. */
  beginScan(): number {
    const { served } = this;
    const last = this.#scans[this.#lastScan];
    if (last === undefined || !isSame(last, served)) {
      this.#lastScan = (this.#lastScan + 1) % scansMax;
      this.#scans[this.#lastScan] = served;
    }
    return this.#lastScan;
  }

  ofScan(number: number): PartitionSet {
    return this.#scans[number] ?? this.served;
  }

  #changed(table: Table): void {
    const own = this.#ownIn(table);
    if (isSame(own, this.#own)) return;
    const before = this.served;
    this.#served = own.map((isOwn, partition) => isOwn | before[partition]!);
    this.#untilMs = this.#runtime.monotonicMs() + overlapMs;
    this.#own = own;
  }

  #ownIn(table: Table): PartitionSet {
    const { nodeId } = this.#ring;
    return Uint8Array.from(mastersOf(table), (master) => (master?.id === nodeId ? 1 : 0));
  }
}

function isSame(a: PartitionSet, b: PartitionSet): boolean {
  return Buffer.compare(a, b) === 0;
}

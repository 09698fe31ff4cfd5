import { partitionOf, slotOf } from "../../ring/partition-map/slots.ts";
import { allSlots } from "../protocol/lock-wire.ts";

/** The slots that a transaction locks before it starts. */
export class LockScope {
  readonly byPartition = new Map<number, Set<number>>();
  readonly #partitions: number;

  constructor(partitions: number) {
    this.#partitions = partitions;
  }

  get slotCount(): number {
    let count = 0;
    for (const slots of this.byPartition.values()) count += slots.size;
    return count;
  }

  addKey(key: Uint8Array): void {
    const slot = slotOf(key);
    this.add(partitionOf(slot, this.#partitions), slot);
  }

  addEverything(): void {
    for (let partition = 0; partition < this.#partitions; partition++) this.add(partition, allSlots);
  }

  add(partition: number, slot: number): void {
    const slots = this.byPartition.get(partition);
    if (slots === undefined) this.byPartition.set(partition, new Set([slot]));
    else slots.add(slot);
  }
}

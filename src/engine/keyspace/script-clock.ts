/**
 * Makes TIME one clock for all scripts that use a slot, on whichever nodes they run: each must see a later time than the one
 * before it. Rate limiters rely on that, because they use the time as a unique member. Times are microseconds since 1970.
 */
import { slotCount } from "../../ring/partition-map/slots.ts";

export class ScriptClock {
  /** The time that the last script saw. `slotCount` stands for all slots. */
  readonly #bySlot = new Map<number, number>();
  #latestMicros = 0;

  /** The earliest time that the next script on these slots may see. At least 1. */
  earliestFor(slots: Iterable<number>): number {
    let micros = this.#bySlot.get(slotCount) ?? 0;
    for (const slot of slots)
      micros = Math.max(micros, slot === slotCount ? this.#latestMicros : (this.#bySlot.get(slot) ?? 0));
    return micros + 1;
  }

  record(slots: Iterable<number>, micros: number): void {
    this.#latestMicros = Math.max(this.#latestMicros, micros);
    for (const slot of slots) this.#bySlot.set(slot, Math.max(this.#bySlot.get(slot) ?? 0, micros));
  }
}

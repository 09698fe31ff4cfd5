/** Events that only this node can observe. Other nodes get them by polling. */
import { EventLog } from "./event-log.ts";
import type { NewEvent } from "./map-events.ts";
import type { ClusterEvent, NodeSample } from "./report.ts";

/** Eviction counts as ended after this many seconds without one. */
const calmSeconds = 10;

export class LocalEvents {
  readonly #node: string;
  readonly #log = new EventLog();
  #isEvicting = false;
  #calm = 0;
  #isConnected = true;

  constructor(node: string) {
    this.#node = node;
  }

  add(newEvents: readonly NewEvent[], atMs: number): void {
    this.#log.add(newEvents, atMs);
  }

  since(id: number): { readonly events: readonly ClusterEvent[]; readonly last: number } {
    return this.#log.since(id);
  }

  /** Returns the events for conditions that began or ended with this sample. */
  eventsOf(sample: NodeSample): NewEvent[] {
    const newEvents: NewEvent[] = [];
    const node = this.#node;
    this.#calm = sample.evicted_per_second > 0 ? 0 : this.#calm + 1;
    if (!this.#isEvicting && this.#calm === 0) {
      this.#isEvicting = true;
      newEvents.push({ kind: "evicting", node });
    } else if (this.#isEvicting && this.#calm >= calmSeconds) {
      this.#isEvicting = false;
      newEvents.push({ kind: "evicting-ended", node });
    }
    // A coordination store that refuses writes is still connected. That produces a warning, not an event.
    const isConnected = sample.coordination === "connected" || sample.coordination === "refusing";
    if (isConnected !== this.#isConnected) {
      this.#isConnected = isConnected;
      newEvents.push({ kind: isConnected ? "reconnected" : "disconnected", node });
    }
    return newEvents;
  }
}

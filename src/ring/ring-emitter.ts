import { EventEmitter } from "node:events";
import { messageOf } from "../base/errors.ts";
import type { Log } from "../telemetry/log.ts";
import { livingMembers, lostPartitions, memberChanges, type Table } from "./partition-map/partition-map.ts";
import type { RingEvents } from "./ring-options.ts";

/**
 * Emits the ring's events. An exception in a listener is logged, and affects neither the ring nor other
 * listeners.
 */
export class RingEmitter extends EventEmitter<RingEvents> {
  readonly #events: Log;

  constructor(log: Log) {
    super();
    this.#events = log;
  }

  /** Emits the events that follow from a new map, and the `"table"` event last. */
  protected tellTable(table: Table, previous: Table, nodeId: string): void {
    const { joined, left } = memberChanges(table, previous);
    const members = livingMembers(table).length;
    for (const member of joined) {
      // Don't log the members that joined before this node.
      if (previous.epoch > 0)
        this.#events.info({ event: "member-joined", member: member.id, members }, `${member.id} has joined`);
      this.tell("joined", member);
    }
    for (const member of left) {
      this.#events.info(
        { event: "member-left", member: member.id, members },
        `${member.id} is no longer a member`,
      );
      this.tell("left", member);
    }
    const lost = lostPartitions(table, previous);
    if (lost.length > 0) {
      const here = lost.filter((partition) => table.rows[partition]!.owner === nodeId);
      const message = `${lost.length} partitions lost their owner and its entries; ${here.length} start empty here`;
      this.#events.error({ event: "partitions-lost", partitions: lost, here, epoch: table.epoch }, message);
      this.tell("lost", lost);
    }
    this.tell("table", table, previous);
  }

  protected tell<E extends keyof RingEvents>(event: E, ...args: RingEvents[E]): void {
    // Call the listeners one by one, because `emit` would skip the rest after one throws.
    for (const listener of this.rawListeners(event)) {
      try {
        Reflect.apply(listener, this, args);
      } catch (error) {
        this.#events.error(
          { event: "listener-failed", of: event, error: messageOf(error) },
          "a listener threw",
        );
      }
    }
  }
}

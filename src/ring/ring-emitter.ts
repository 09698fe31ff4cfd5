import { EventEmitter } from "node:events";
import { counted } from "../base/counted.ts";
import { messageOf } from "../base/errors.ts";
import type { Log } from "../telemetry/log.ts";
import {
  livingMembers,
  lostPartitions,
  memberChanges,
  type PartitionMap,
} from "./partition-map/partition-map.ts";
import { releasedMapOf } from "./partition-map/released-map.ts";
import type { RingEvents } from "./ring-options.ts";

/** Emits the ring's events. An exception in a listener is logged, and affects neither the ring nor other listeners. */
export class RingEmitter extends EventEmitter<RingEvents> {
  readonly #log: Log;

  constructor(log: Log) {
    super();
    // A cache's own parts take up Node's default limit.
    this.setMaxListeners(0);
    this.#log = log;
  }

  /** Emits the events that follow from a new map, and the `"table"` event last. @internal */
  protected notifyMap(map: PartitionMap, previous: PartitionMap, nodeId: string): void {
    const { joined, left } = memberChanges(map, previous);
    const members = livingMembers(map).length;
    for (const member of joined) {
      // Don't log the members that joined before this node.
      if (previous.epoch > 0)
        this.#log.info({ event: "member-joined", member: member.id, members }, `${member.id} has joined`);
      this.notify("joined", member);
    }
    for (const member of left) {
      this.#log.info(
        { event: "member-left", member: member.id, members },
        `${member.id} is no longer a member`,
      );
      this.notify("left", member);
    }
    const lost = lostPartitions(map, previous);
    if (lost.length > 0) {
      const here = lost.filter((partition) => map.assignments[partition]!.owner === nodeId);
      const message = `${counted(lost.length, "partition lost its", "partitions lost their")} owner and its entries; ${counted(here.length, "starts", "start")} empty here`;
      this.#log.error({ event: "partitions-lost", partitions: lost, here, epoch: map.epoch }, message);
      this.notify("lost", lost);
    }
    this.notify("map", map, previous);
    if (this.listenerCount("table") > 0) this.notify("table", releasedMapOf(map), releasedMapOf(previous));
  }

  /** @internal */
  protected notify<E extends keyof RingEvents>(event: E, ...args: RingEvents[E]): void {
    // Call the listeners one by one, because `emit` would skip the rest after one throws.
    for (const listener of this.rawListeners(event)) {
      try {
        Reflect.apply(listener, this, args);
      } catch (error) {
        this.#log.error({ event: "listener-failed", of: event, error: messageOf(error) }, "a listener threw");
      }
    }
  }
}

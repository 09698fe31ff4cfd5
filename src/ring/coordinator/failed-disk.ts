/**
 * Handles the failure of this node's disk. Until the map records that the node has no disk, its partitions could resume
 * from that disk if all their holders died. Meanwhile the node must not acknowledge anything that the disk may lack.
 */
import { EventEmitter } from "node:events";
import type { Membership } from "../membership/membership.ts";
import { hasDisk, withoutDisk } from "../partition-map/disks.ts";
import type { MapStore } from "../partition-map/map-store.ts";
import { aboutOf, memberOf, type PartitionMap } from "../partition-map/partition-map.ts";
import type { Coordinator } from "./coordinator.ts";

export interface FailedDiskOptions {
  readonly mapStore: MapStore;
  readonly membership: Membership;
  readonly coordinator: Coordinator;
}

export interface FailedDiskEvents {
  /** The cluster no longer relies on the disk, so the requests that had to wait can be served. */
  forgotten: [];
}

export class FailedDisk extends EventEmitter<FailedDiskEvents> {
  /** The disk has failed, but the cluster may still rely on it. */
  isReliedOn = false;
  readonly #options: FailedDiskOptions;

  constructor(options: FailedDiskOptions) {
    super();
    this.#options = options;
  }

  /** Announces the failure, and resolves once the cluster no longer relies on the disk. */
  async failed(): Promise<void> {
    const { coordinator, membership, mapStore } = this.#options;
    this.isReliedOn = true;
    const forgotten = new Promise<void>((resolve) => {
      const stop = mapStore.subscribe((map) => {
        if (!this.#isForgotten(map)) return;
        stop();
        resolve();
      });
    });
    await membership.announce({ about: aboutOf(withoutDisk(membership.self)) });
    coordinator.planNow();
    await forgotten;
    this.isReliedOn = false;
    this.emit("forgotten");
  }

  #isForgotten(map: PartitionMap): boolean {
    const { id, incarnation } = this.#options.membership.self;
    const member = memberOf(map, id);
    return member?.incarnation === incarnation && !hasDisk(member);
  }
}

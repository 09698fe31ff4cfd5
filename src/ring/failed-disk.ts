/**
 * Handles the failure of this node's disk. Until the map records that the node has no disk, its partitions
 * could resume from that disk if all their holders died. Meanwhile the node must not acknowledge anything
 * that the disk may lack.
 */
import type { Coordinator } from "./coordinator/coordinator.ts";
import type { Membership } from "./membership/membership.ts";
import { hasDisk, withoutDisk } from "./partition-map/disks.ts";
import type { MapStore } from "./partition-map/map-store.ts";
import { aboutOf, memberOf, type Table } from "./partition-map/partition-map.ts";

export interface FailedDiskOptions {
  readonly tables: MapStore;
  readonly membership: Membership;
  readonly coordinator: Coordinator;
  /** Called when the requests that had to wait can be served again. */
  regained(): void;
}

export class FailedDisk {
  /** The disk has failed, but the cluster may still rely on it. */
  isCounted = false;
  readonly #options: FailedDiskOptions;

  constructor(options: FailedDiskOptions) {
    this.#options = options;
  }

  /** Announces the failure, and resolves once the cluster no longer relies on the disk. */
  async failed(): Promise<void> {
    const { coordinator, membership, tables } = this.#options;
    this.isCounted = true;
    const forgotten = new Promise<void>((resolve) => {
      const stop = tables.subscribe((table) => {
        if (!this.#isForgotten(table)) return;
        stop();
        resolve();
      });
    });
    await membership.announce({ about: aboutOf(withoutDisk(membership.self)) });
    coordinator.planNow();
    await forgotten;
    this.isCounted = false;
    this.#options.regained();
  }

  #isForgotten(table: Table): boolean {
    const { id, incarnation } = this.#options.membership.self;
    const member = memberOf(table, id);
    return member?.incarnation === incarnation && !hasDisk(member);
  }
}

/**
 * What happens in a cluster when a node's disk fails. Until the table says that the node has none, its partitions may begin with what that disk has, should
 * all who have them die. So nothing may be answered that the disk may lack.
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
  /** What had to wait may be served again. */
  regained(): void;
}

export class FailedDisk {
  /** The disk has failed, and others may still count on it. */
  isCounted = false;
  readonly #options: FailedDiskOptions;

  constructor(options: FailedDiskOptions) {
    this.#options = options;
  }

  /** Resolves when nobody counts on it any more. */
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

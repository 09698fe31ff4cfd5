/**
 * Stops processes and restarts them on their hosts. Without disks, a process takes its data with it, so no
 * more may fail at once than there are replicas. With disks, all may fail, and nothing is lost once they
 * return.
 */
import type { Cluster, ClusterNode } from "../cluster.ts";
import type { Health } from "./health.ts";
import type { Fault } from "./schedule.ts";

export interface OutagesOptions {
  readonly cluster: Cluster;
  readonly health: Health;
  /** See `FaultsOptions`. */
  readonly careful: boolean;
  violation(kind: string, what: string): void;
  /** Calls `end` after `forMs`, or earlier when all faults are healed. */
  until(forMs: number, end: () => void): void;
  /**
   * How much longer starts must be delayed after a store wipe, because the member records may not have been
   * rewritten yet.
   */
  unnoticedMs(): number;
}

type End = "kill" | "power" | "stop";

export class Outages {
  readonly #options: OutagesOptions;
  readonly #cluster: Cluster;
  readonly #health: Health;

  constructor(options: OutagesOptions) {
    this.#options = options;
    this.#cluster = options.cluster;
    this.#health = options.health;
  }

  /**
   * Stops one node, or returns the reason for skipping the fault. With `restarts`, the node restarts after
   * `forMs`. Otherwise it restarts only if it has a disk, once all faults are healed.
   */
  one(node: ClusterNode, end: End, restarts: boolean, forMs: number): string | undefined {
    const { careful } = this.#options;
    const { disks } = this.#cluster;
    const failure = { silent: false, weight: 1 };
    if (disks === undefined) {
      if (end !== "kill") return "the node has no disk";
      if (careful && this.#health.wouldTear(node.id))
        return "either of the two remaining nodes might fence itself";
      if (careful && !this.#health.mayFail([node.id], failure)) return "too many concurrent failures";
    }
    const isTotal = disks !== undefined && !this.#health.mayFail([node.id], failure);
    this.#health.fail([node.id], { ...failure, isTotal })();
    this.#end(node, end);
    if (restarts) this.#restart([node.id], forMs);
    else if (disks !== undefined) this.#restart([node.id], Number.MAX_SAFE_INTEGER);
    return undefined;
  }

  /** Stops all nodes. `order` is an arbitrary number that staggers their restarts. */
  all(end: End, { forMs, other: order }: Fault): string | undefined {
    const { disks, nodes } = this.#cluster;
    if (disks === undefined && end !== "kill") return "the nodes have no disks";
    if (disks === undefined && this.#options.careful) return "all data would be lost";
    const ids = nodes.map((node) => node.id);
    this.#health.fail(ids, { silent: false, weight: ids.length, isTotal: disks !== undefined })();
    for (const node of [...nodes]) this.#end(node, end);
    if (disks === undefined) this.#restart(ids, forMs);
    else for (const [i, id] of ids.entries()) this.#restart([id], forMs * ((order * (i + 3)) % 5));
    return undefined;
  }

  /**
   * Fails the node's disk. The node either hands over, exits and restarts after `forMs` with a working disk,
   * or keeps serving without one.
   */
  disk(node: ClusterNode, { forMs, size }: Fault): string | undefined {
    const { disks } = this.#cluster;
    if (disks === undefined || node.state !== "up") return "the node has no disk or isn't up";
    // As a replica, the node may lack writes that its disk had not yet accepted.
    this.#health.fail([node.id], { silent: false, weight: 1 })();
    disks.fail(node.id, () => {
      const others = this.#cluster.up.filter((other) => other !== node);
      if (size === 0 || others.length === 0 || node.state !== "up") return;
      this.#end(node, "stop");
      this.#restart([node.id], forMs);
    });
    return undefined;
  }

  #end(node: ClusterNode, end: End): void {
    const { disks } = this.#cluster;
    if (end === "stop" && node.state === "up") {
      this.#cluster.leave(node, false).catch((error: unknown) => {
        this.#options.violation("leave", `${node.id} failed to stop: ${String(error)}`);
      });
      return;
    }
    this.#cluster.kill(node);
    if (end === "power" && disks!.fsync !== "never") disks!.cutPower(node.id);
  }

  #restart(ids: readonly string[], afterMs: number): void {
    this.#options.until(afterMs, () => {
      // Until the members notice a wipe, a starting node can't tell that the empty store belongs to an
      // existing cluster.
      const unnoticedMs = this.#options.unnoticedMs();
      if (unnoticedMs > 0) {
        // Add a millisecond, so that rounding can't reschedule this at the same time forever.
        this.#restart(ids, unnoticedMs + 1);
        return;
      }
      for (const id of ids) this.#start(id);
    });
  }

  #start(id: string): void {
    const { nodes, sim } = this.#cluster;
    const present = nodes.find((node) => node.id === id);
    if (present === undefined) this.#cluster.start(id);
    // The old process is still shutting down.
    else if (present.state === "leaving") sim.schedule(stopsMs, () => this.#start(id));
  }
}

const stopsMs = 10;

/** The disks of a cluster's hosts: each outlives the processes that use it. */

import type { Fsync } from "../../src/config/config.ts";
import type { DataOptions } from "../../src/node/persistence/persistence.ts";
import { calmDisk, SimDisk } from "./fakes/sim-disk.ts";
import type { SimNode, Simulation } from "./fakes/sim-runtime.ts";
import type { Random } from "./random.ts";

/** Small enough that journals rotate and checkpoints are written within a run of a few seconds. */
const journalBytesMin = [4_096, 16_384, 65_536] as const;
/** The share of unsynced data that survives a power loss. */
const keptShares = [0, 0.5, 0.95, 1] as const;
const failingDisk = { ...calmDisk, failedWrite: 1, failedSync: 1 };

export class Disks {
  readonly fsync: Fsync;
  /**
   * Wall-clock skew by host. Entries on disk expire by the host's clock, so the skew must survive a restart.
   */
  readonly wallSkewMs = new Map<string, number>();
  /** For the nodes that start from now on. */
  attic: Pick<DataOptions, "atticBytesMax" | "atticFull"> = {};
  readonly #random: Random;
  readonly #violation: (kind: string, what: string) => void;
  readonly #disks = new Map<string, SimDisk>();
  /**
   * By host, the exit times of its processes since a node was last up there. Later processes may never have
   * synced what the first one wrote.
   */
  readonly #endsMs = new Map<string, number[]>();
  readonly #losses = new Map<string, number[]>();
  readonly #everFailed = new Set<string>();
  /** By host with a failing disk, the callback for when its node notices. */
  readonly #failing = new Map<string, () => void>();

  constructor(sim: Simulation, fsync: Fsync, violation: (kind: string, what: string) => void) {
    this.fsync = fsync;
    this.#random = sim.random.fork();
    this.#violation = violation;
  }

  /** The host's disk, for a process that starts there. A volume that moves between hosts has a name of its own. */
  mount(process: SimNode, host = process.host): DataOptions {
    const disk = this.of(host);
    // Assume that the operator repaired the disk before starting the node.
    disk.faults = calmDisk;
    this.#failing.delete(host);
    const mounted = disk.mount(process.runtime);
    process.onCrash(() => {
      mounted.kill();
      this.#endsMs.set(host, [...(this.#endsMs.get(host) ?? []), process.activeMs]);
    });
    return {
      ...this.attic,
      disk: mounted,
      fsync: this.fsync,
      journalBytesMin: this.#random.pick(journalBytesMin),
      failed: (error) => {
        const noticed = this.#failing.get(host);
        if (noticed === undefined) this.#violation("disk", `the disk of ${host} failed: ${String(error)}`);
        else noticed();
      },
    };
  }

  /** Whether the host's disk has ever failed. */
  hasFailed(host: string): boolean {
    return this.#everFailed.has(host);
  }

  /**
   * Fails all writes and syncs on the host until a new process starts there. Calls `noticed` when the node
   * detects the failure.
   */
  fail(host: string, noticed: () => void): void {
    this.#everFailed.add(host);
    this.#failing.set(host, noticed);
    this.of(host).faults = failingDisk;
  }

  /** The host's process must have exited already. */
  cutPower(host: string): void {
    this.of(host).cutPower(this.#random.pick(keptShares));
    if (this.fsync === "always") return;
    this.#losses.set(host, [...this.#endsMs.get(host)!]);
  }

  /**
   * The exit times of processes whose last writes may be missing from the disk, since a node was last up on
   * the host.
   */
  lossesOf(host: string): readonly number[] {
    return this.#losses.get(host) ?? [];
  }

  /** Records that a node is up on the host and has loaded its disk. */
  markUp(host: string): void {
    this.#losses.delete(host);
    this.#endsMs.delete(host);
  }

  get all(): SimDisk[] {
    return [...this.#disks.values()];
  }

  /** Replaces the host's disk, with an empty one if `disk` is undefined. No process may be running there. */
  replace(host: string, disk: SimDisk | undefined): void {
    if (disk === undefined) this.#disks.delete(host);
    else this.#disks.set(host, disk);
  }

  of(host: string): SimDisk {
    let disk = this.#disks.get(host);
    if (disk === undefined) {
      disk = new SimDisk(this.#random.fork());
      this.#disks.set(host, disk);
    }
    return disk;
  }
}

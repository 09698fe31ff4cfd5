/** The disks of a cluster's hosts: each outlives the processes that use it. */
import type { DataOptions } from "../../src/cache/persistence/persistence.ts";
import type { Fsync } from "../../src/disk/journal-sync.ts";
import type { Random } from "./random.ts";
import { calmDisk, SimDisk } from "./sim-disk.ts";
import type { SimNode, Simulation } from "./sim-runtime.ts";

/** So that files come and go, and checkpoints are written, within the seconds of a run. */
const journalBytesMin = [4_096, 16_384, 65_536] as const;
/** Of what wasn't synced, how much is there after a loss of power. */
const keptShares = [0, 0.5, 0.95, 1] as const;
const failingDisk = { ...calmDisk, failedWrite: 1, failedSync: 1 };

export class Disks {
  readonly fsync: Fsync;
  /** By host: entries on a disk end by the clock of its machine, which is as wrong for the next process. */
  readonly wallSkewMs = new Map<string, number>();
  /** For the nodes that start from now on. */
  attic: Pick<DataOptions, "atticBytesMax" | "atticFull"> = {};
  readonly #random: Random;
  readonly #violation: (kind: string, what: string) => void;
  readonly #disks = new Map<string, SimDisk>();
  /** By host, when its processes ended since one was up: what the first of them wrote the next ones may never have synced. */
  readonly #endsMs = new Map<string, number[]>();
  readonly #losses = new Map<string, number[]>();
  readonly #everFailed = new Set<string>();
  /** By host whose disk fails, what its node does then. */
  readonly #failing = new Map<string, () => void>();

  constructor(sim: Simulation, fsync: Fsync, violation: (kind: string, what: string) => void) {
    this.fsync = fsync;
    this.#random = sim.random.fork();
    this.#violation = violation;
  }

  /** The host's disk, for a process that starts there. */
  mount(process: SimNode): DataOptions {
    const { host } = process;
    const disk = this.of(host);
    // Whoever starts a node has seen to its disk.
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

  /** Whether it ever did. */
  hasFailed(host: string): boolean {
    return this.#everFailed.has(host);
  }

  /** From now on the host's disk takes nothing, until a process starts there. `noticed`: by the node that has it. */
  fail(host: string, noticed: () => void): void {
    this.#everFailed.add(host);
    this.#failing.set(host, noticed);
    this.of(host).faults = failingDisk;
  }

  /** Its process has ended. */
  cutPower(host: string): void {
    this.of(host).cutPower(this.#random.pick(keptShares));
    if (this.fsync === "always") return;
    this.#losses.set(host, [...this.#endsMs.get(host)!]);
  }

  /** When the host's processes ended whose last writes its disk may lack, since one was up. */
  lossesOf(host: string): readonly number[] {
    return this.#losses.get(host) ?? [];
  }

  /** A node is up there, with all that its disk has. */
  isUp(host: string): void {
    this.#losses.delete(host);
    this.#endsMs.delete(host);
  }

  get all(): SimDisk[] {
    return [...this.#disks.values()];
  }

  /** No process may be running there. Undefined: by an empty one. */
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

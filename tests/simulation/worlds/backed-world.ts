/**
 * Simulates a backed cache in every process, through outages of its database, late saves, clears, evictions, moves, crashes,
 * pauses and restarts of the whole cluster. No read may return an older value than an acknowledged one, and after each round
 * the database must catch up without a `flush`.
 */

import { backedCache } from "../../../src/adapters/store.ts";
import { RingcacheError } from "../../../src/base/errors.ts";
import { sleep } from "../../../src/base/runtime.ts";
import { atomicBatchOf, everyPartition } from "../../../src/engine/keyspace/operation.ts";
import { unrestorableTag } from "../../../src/engine/keyspace/reserved-tags.ts";
import { clearAll } from "../../../src/engine/operations/databases.ts";
import type { BackedCache } from "../../../src/library/backed/backed-cache.ts";
import { settledBatch } from "../../../src/library/encoding/results.ts";
import { isAtRest, livingMembers } from "../../../src/ring/partition-map/partition-map.ts";
import { rejectedKey, SimDatabase, Track } from "../checks/backed-ledger.ts";
import { Cluster, type ClusterNode, leaseMs } from "../cluster.ts";
import { Simulation } from "../fakes/sim-runtime.ts";
import type { Random } from "../random.ts";

const rounds = 3;
const roundMs = 2_500;
const hosts = ["n1", "n2", "n3", "n4"];
const timeoutMs = 120_000;

export class BackedWorld {
  readonly sim: Simulation;
  readonly #random: Random;
  readonly #cluster: Cluster;
  readonly #database: SimDatabase;
  readonly #caches = new WeakMap<ClusterNode, BackedCache<number>>();
  readonly #violations: string[] = [];
  readonly #tracks: Track[] = [];
  /** A new cluster's versions rise only if its clocks aren't behind, so such a world keeps its coordination store. */
  readonly #hasSkew: boolean;
  #isWorking = false;
  /** Rises when writes may have been lost with all their copies. */
  #losses = 0;
  #hasRejectedRow = false;

  constructor(seed: number) {
    this.sim = new Simulation(seed);
    const random = this.sim.random.fork();
    this.#random = random;
    this.#hasSkew = seed % 4 === 1;
    this.#database = new SimDatabase(this.sim, (what) => this.#violations.push(what));
    this.#cluster = new Cluster(this.sim, {
      ...{ partitions: 8, backups: 1, zones: [], eviction: "s3-fifo" },
      ...(!this.#hasSkew && { wallSkewMs: 0 }),
      memoryBytes: random.pick([2 ** 19, 2 ** 24]),
      near: random.pick(["linearizable", "eventual", undefined] as const),
      threads: random.chance(0.3),
      fsync: seed % 3 === 0 ? "everysec" : undefined,
      violation: (kind, what) => this.#violations.push(`${kind}: ${what}`),
    });
    const settings = { delay: random.pick([0.02, 0.3, 1]), ttl: random.pick([0, 0.2]) };
    this.#cluster.onUp = (node) => {
      const numbers = node.library!.namespace<number>("app", { serializer: "json" });
      this.#caches.set(
        node,
        backedCache(numbers, "rows", { ...this.#database.functionsOf(node.process), ...settings }),
      );
      if (this.#isWorking) void this.#work(node);
    };
  }

  /** Resolves with the violations found. */
  async run(): Promise<readonly string[]> {
    for (let i = 0; i < rounds && this.#violations.length === 0; i++) {
      await this.#replenish();
      for (const name of ["a", "b", "c", "d", "n", "m"])
        this.#tracks.push(new Track(`${name}${i}`, name > "d"));
      await this.#round();
      await this.#replenish();
      await this.#verify();
    }
    return this.#violations;
  }

  get #running(): ClusterNode[] {
    return [...this.#cluster.up, ...this.#cluster.clientNodes.filter(({ state }) => state === "up")];
  }

  async #replenish(): Promise<void> {
    const cluster = this.#cluster;
    for (const id of hosts) if (!cluster.nodes.some((node) => node.id === id)) cluster.start(id);
    const isSettled = ({ cache, state }: ClusterNode): boolean =>
      state === "up" && isAtRest(cache!.ring.map) && livingMembers(cache!.ring.map).length === hosts.length;
    await this.#until(() => cluster.nodes.every(isSettled), "the cluster did not settle");
    if (cluster.clientNodes.length === 0) cluster.start("c1", "client");
    await this.#until(() => this.#running.length > hosts.length, "the client did not join");
  }

  async #round(): Promise<void> {
    const [sim, random, database] = [this.sim, this.#random, this.#database];
    const [name, fault] = random.pick(Object.entries(this.#faults()));
    database.lateChance = name === "stopAll" ? 0 : random.pick([0, 0.2]);
    if (name !== "stopAll" && name !== "blackout" && random.chance(0.5))
      sim.schedule(random.between(0, 1_000), () => (database.isDown = true));
    this.#isWorking = true;
    for (const node of this.#running) for (let i = 0; i < 2; i++) void this.#work(node);
    await sim.run(sim.nowMs + random.between(300, roundMs));
    sim.trace("world", name);
    await fault(random.pick(this.#cluster.up));
    if (this.#running.length === 0) await this.#replenish();
    await sim.run(sim.nowMs + roundMs);
    this.#isWorking = false;
    Object.assign(database, { isDown: false, lateChance: 0 });
  }

  #faults(): Record<string, (node: ClusterNode) => unknown> {
    const [sim, cluster, random] = [this.sim, this.#cluster, this.#random];
    const { disks } = cluster;
    const stop = async (node: ClusterNode): Promise<void> => {
      await sleep(node.process.runtime, random.between(0, 200));
      await node.library!.close().catch(this.#failed);
      cluster.kill(node);
    };
    return {
      kill: (node) => cluster.kill(node),
      killClient: () => cluster.kill(cluster.clientNodes[0]!),
      pause: async ({ process }) => {
        process.pause();
        await sim.run(sim.nowMs + random.between(0.2, 3) * leaseMs);
        process.resume();
      },
      isolate: async (node) => {
        // Its writes stay uncommitted, and are lost with it.
        for (const other of cluster.up) if (other !== node) cluster.network.cutOneWay(node.id, other.id);
        await sim.run(sim.nowMs + 1_500);
        cluster.kill(node);
        cluster.network.heal();
      },
      deploy: async () => {
        for (const node of cluster.up.slice(0, 2)) {
          await sim.settle(stop(node), timeoutMs);
          await this.#replenish();
        }
      },
      ...(disks === undefined &&
        !this.#hasSkew && {
          stopAll: async () => {
            await sim.settle(stop(cluster.clientNodes[0]!), timeoutMs);
            await sim.settle(Promise.all(cluster.up.map(stop)), timeoutMs);
            cluster.store.wipe();
            // A write that was read but not acknowledged may have ended with its process.
            this.#loseAll((track) => track.acknowledged);
          },
        }),
      ...(disks && {
        killAll: () => {
          for (const node of this.#running) cluster.kill(node);
          this.#loseAll((track) => track.acknowledged);
        },
        blackout: () => {
          for (const node of this.#running) cluster.kill(node);
          for (const host of hosts) disks.cutPower(host);
          this.#loseAll((track) => track.explain(this.#database.rows.get(track.key)?.value, 0)!);
        },
      }),
    };
  }

  async #work(node: ClusterNode): Promise<void> {
    const random = this.#random;
    while (this.#isWorking && node.state === "up") {
      const track = random.pick(this.#tracks.slice(-6));
      const action = random.chance(0.08)
        ? this.#disturb(node, track)
        : random.chance(0.5)
          ? this.#write(node, track)
          : this.#read(node, track);
      await action.catch(this.#failed);
      await sleep(node.process.runtime, random.between(1, 60));
    }
  }

  async #write(node: ClusterNode, track: Track): Promise<void> {
    if (track.isBusy) return;
    const [cache, losses] = [this.#caches.get(node)!, this.#losses];
    let number = ++track.ceiling;
    if (track.isCounter) {
      const { floor } = track;
      number = await (this.#random.chance(0.5)
        ? cache.increment(track.key)
        : cache.update(track.key, (n = 0) => n + 1).then(Number));
      if (number <= floor || track.sums.has(number))
        this.#violations.push(`an increment of ${track.key} returned ${number} again`);
      track.sums.add(number);
    } else {
      track.isBusy = true;
      if (this.#random.chance(0.3)) track.deletes.add(number);
      await (track.deletes.has(number) ? cache.delete(track.key) : cache.set(track.key, number));
      track.isBusy = losses !== this.#losses;
    }
    this.sim.trace(node.id, `wrote ${number} to ${track.key}`);
    track.acknowledged = Math.max(track.acknowledged, number);
    if (losses === this.#losses) track.floor = Math.max(track.floor, number);
  }

  async #read(node: ClusterNode, track: Track): Promise<void> {
    const [cache, { floor, key }, losses] = [this.#caches.get(node)!, track, this.#losses];
    let value: number | undefined;
    if (this.#random.chance(0.8)) value = await cache.get(key);
    else {
      const values = await settledBatch(cache.getMany([key, "missing"]));
      for (const error of values.errors.values()) throw error;
      value = values.get(key);
    }
    this.sim.trace(node.id, `read ${value} from ${key}`);
    const number = track.explain(value, floor);
    if (number === undefined)
      this.#violations.push(`${node.id} read ${value} for ${key}, which had ${floor}`);
    else if (losses === this.#losses) track.floor = Math.max(track.floor, number);
  }

  async #disturb(node: ClusterNode, track: Track): Promise<void> {
    const [cache, library] = [this.#caches.get(node)!, node.library!];
    const filler = (i: number): [string, string] => [
      `filler-${this.#random.integer(0, 1e6)}-${i}`,
      "x".repeat(4_000),
    ];
    const actions: (() => unknown)[] = [
      () => library.clear(),
      () => library.invalidateTag(unrestorableTag),
      () => node.handle!.execute(atomicBatchOf([clearAll], everyPartition), () => {}),
      () => library.setMany(Array.from({ length: 40 }, (_, i) => filler(i))),
      () => cache.forget(track.key),
      async () => {
        const floors = this.#tracks.map(({ floor }) => floor);
        await cache.flush({ timeout: 1 });
        for (const [i, floor] of floors.entries())
          if (!this.#hasSaved(this.#tracks[i]!, floor))
            this.#violations.push(`flush missed ${this.#tracks[i]!.key}`);
      },
    ];
    await this.#random.pick(actions)();
  }

  /** Then repeats the reads from the database. From the second round on, a row that is always rejected is waiting too. */
  async #verify(): Promise<void> {
    const { sim } = this;
    const node = this.#random.pick(this.#running);
    const readAll = (): Promise<unknown> =>
      sim.settle(
        Promise.all(this.#tracks.map((track) => this.#read(node, track).catch(this.#failed))),
        timeoutMs,
      );
    await readAll();
    await this.#until(
      () => this.#tracks.every((track) => this.#hasSaved(track, track.floor)),
      "a write was never saved",
    );
    await sim.run(sim.nowMs + 500);
    await sim.settle(node.library!.clear(), timeoutMs);
    await readAll();
    if (this.#hasRejectedRow || this.#random.chance(0.6)) return;
    this.#hasRejectedRow = true;
    await sim.settle(this.#caches.get(node)!.set(rejectedKey, 1), timeoutMs);
  }

  #hasSaved(track: Track, floor: number): boolean {
    return track.explain(this.#database.rows.get(track.key)?.value, floor) !== undefined;
  }

  #loseAll(floorOf: (track: Track) => number): void {
    this.#losses++;
    for (const track of this.#tracks) {
      const floor = floorOf(track);
      Object.assign(track, { floor, acknowledged: floor, isBusy: true });
    }
  }

  async #until(holds: () => boolean, otherwise: string): Promise<void> {
    if (!(await this.sim.runUntil(holds, timeoutMs))) this.#violations.push(otherwise);
  }

  readonly #failed = (error: unknown): void => {
    const isExpected =
      error instanceof RingcacheError && !["VERSION_CHANGED", "INTERNAL"].includes(error.code);
    if (!isExpected) this.#violations.push(`internal: ${error}`);
  };
}

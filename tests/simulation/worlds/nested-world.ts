/**
 * Simulates nested loads: sites are built from pages, and pages from one row. Each round changes the row and removes all of
 * them with one call, which reaches the row's owner late, while other owners may leave, crash or hand partitions over.
 * In every third seed, the cluster's first nested loads happen during the first removal.
 */

import { RingcacheError } from "../../../src/base/errors.ts";
import { sleep } from "../../../src/base/runtime.ts";
import type { Cache } from "../../../src/library/cache.ts";
import { settledBatch } from "../../../src/library/encoding/results.ts";
import { isAtRest, livingMembers } from "../../../src/ring/partition-map/partition-map.ts";
import { Cluster, type ClusterNode, requestDeadlineMs } from "../cluster.ts";
import { Simulation } from "../fakes/sim-runtime.ts";
import type { Random } from "../random.ts";

const rounds = 3;
const members = 4;
const timeoutMs = 60_000;
/** Longer than any window. */
const calmMs = requestDeadlineMs + 2_000;
const pages = ["page-0", "page-1", "page-2", "page-3", "page-4"];
const sites = ["site-0", "site-1", "site-2"];
const outer = [...sites, ...pages];
/** Enough to put the row in a later chunk of its call. */
const fillers = Array.from({ length: 260 }, (_, i) => `filler-${i}`);

const removals: readonly ((cache: Cache<string>) => Promise<unknown>)[] = [
  (cache) => cache.invalidateTag("all"),
  (cache) => cache.invalidateTag("all", { mode: "expire" }),
  (cache) => cache.invalidateTag([...outer, ...fillers, "row"]),
  (cache) => cache.clear(),
  (cache) => cache.clear({ only: "cached" }),
  (cache) => deleteAll(cache, [...outer, "row"]),
  (cache) => deleteAll(cache, [...outer, ...fillers, "row"]),
];

async function deleteAll(cache: Cache<string>, keys: readonly string[]): Promise<void> {
  for (const error of (await settledBatch(cache.deleteMany(keys))).errors.values()) throw error;
}

const cacheOf = ({ library }: ClusterNode): Cache<string> => library!.namespace("app");

export class NestedWorld {
  readonly sim: Simulation;
  readonly #random: Random;
  readonly #cluster: Cluster;
  readonly #violations: string[] = [];
  readonly #beginsWithoutLoads: boolean;
  #started = 0;
  /** The row's version in the database, and the latest one whose removal has succeeded. */
  #version = 0;
  #acknowledged = 0;
  #isReading = false;

  constructor(seed: number) {
    this.sim = new Simulation(seed);
    this.#beginsWithoutLoads = seed % 3 === 0;
    this.#random = this.sim.random.fork();
    this.#cluster = new Cluster(this.sim, {
      partitions: 8,
      backups: 1,
      zones: [],
      memoryBytes: 2 ** 24,
      eviction: "s3-fifo",
      near: this.#random.pick(["linearizable", undefined] as const),
      threads: this.#random.chance(0.3),
      violation: (kind, what) => this.#violations.push(`${kind}: ${what}`),
    });
  }

  /** Resolves with the violations found. */
  async run(): Promise<readonly string[]> {
    const { sim } = this;
    await this.#replenish();
    this.#cluster.start("c1", "client");
    for (let i = 0; i < rounds && this.#violations.length === 0; i++) {
      await this.#replenish();
      await sim.run(sim.nowMs + calmMs);
      const node = this.#random.pick(this.#cluster.up);
      await sim.settle(i === 0 && this.#beginsWithoutLoads ? this.#store(node) : this.#fill(node), timeoutMs);
      await this.#round();
    }
    return this.#violations;
  }

  async #replenish(): Promise<void> {
    const cluster = this.#cluster;
    while (cluster.nodes.length < members) cluster.start(`n${++this.#started}`);
    const isSettled = ({ cache, state }: ClusterNode): boolean =>
      state === "up" &&
      isAtRest(cache!.ring.map) &&
      livingMembers(cache!.ring.map).length === cluster.nodes.length;
    if (!(await this.sim.runUntil(() => cluster.nodes.every(isSettled), timeoutMs)))
      this.#violations.push("not settled");
  }

  /** Stores the row and some of the other entries, so that their owners may or may not have something to remove. */
  async #store(node: ClusterNode): Promise<void> {
    for (const key of ["row", ...outer.filter(() => this.#random.chance(0.5))])
      await cacheOf(node).set(key, "0", { ttl: "1h", stale: "1h", tags: ["all", key] });
  }

  /** Once the windows have closed, nested loads must be stored again. */
  async #fill(node: ClusterNode): Promise<void> {
    for (const key of outer) {
      await this.#check(node, key);
      if (!(await cacheOf(node).has(key))) this.#violations.push(`unstored: ${key} is not cached at rest`);
    }
  }

  async #round(): Promise<void> {
    const [sim, cluster, random] = [this.sim, this.#cluster, this.#random];
    const ownerId = cluster.up[0]!.cache!.ring.nodeFor("app:row");
    const others = cluster.up.filter(({ id }) => id !== ownerId);
    const caller = random.pick([random.pick(others), ...cluster.clientNodes]);
    const victim = random.pick(others.filter((node) => node !== caller));
    this.#isReading = true;
    const startReading = (): void => {
      for (const node of [...cluster.up, ...cluster.up]) void this.#keepReading(node);
    };
    if (this.#version === 0 && this.#beginsWithoutLoads) sim.schedule(3, startReading);
    else startReading();
    cluster.network.cutOneWay(caller.id, ownerId);
    sim.schedule(random.pick([5, 50, 800, 2_000]), () => cluster.network.heal());
    const faults = [
      () => {},
      () => cluster.kill(victim),
      () => void cluster.leave(victim),
      () => void cluster.start(`n${++this.#started}`),
    ];
    sim.schedule(random.between(0, 20), random.pick(faults));
    const version = ++this.#version;
    const removed = random
      .pick(removals)(cacheOf(caller))
      .then(() => (this.#acknowledged = version), this.#failed);
    await sim.settle<unknown>(removed, timeoutMs);
    await sim.run(sim.nowMs + 300);
    this.#isReading = false;
  }

  async #keepReading(node: ClusterNode): Promise<void> {
    while (this.#isReading && node.state === "up") {
      await this.#check(node, this.#random.pick(outer)).catch(this.#failed);
      await sleep(node.process.runtime, this.#random.between(1, 30));
    }
  }

  async #check(node: ClusterNode, key: string): Promise<void> {
    const oldest = this.#acknowledged;
    const version = Number(await this.#load(node, key));
    if (!(version >= oldest))
      this.#violations.push(`stale-read: ${key} has row ${version} after the removal for ${oldest}`);
  }

  async #load(node: ClusterNode, key: string): Promise<string> {
    const [cache, random] = [cacheOf(node), this.#random];
    const options = { ttl: "1h", stale: "1h", tags: ["all", key] } as const;
    const factory = async (): Promise<string> => {
      const inner = sites.includes(key) ? random.pick(pages) : "row";
      const value =
        key === "row"
          ? String(this.#version)
          : ((random.chance(0.3) ? await cache.get(inner) : undefined) ?? (await this.#load(node, inner)));
      await sleep(node.process.runtime, random.pick([1, 60]));
      return value;
    };
    if (random.chance(0.8)) return await cache.getOrSet(key, factory, options);
    const values = await settledBatch(
      cache.getOrSetMany([key], async () => [[key, await factory()]], options),
    );
    for (const error of values.errors.values()) throw error;
    return values.get(key)!;
  }

  readonly #failed = (error: unknown): void => {
    if (!(error instanceof RingcacheError)) this.#violations.push(`internal: ${error}`);
  };
}

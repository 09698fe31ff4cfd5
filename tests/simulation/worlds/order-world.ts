/**
 * Simulates the order of invalidations with their caller's other operations. Each caller has a namespace and a tag of its
 * own, and doesn't wait for its calls, so every result must be that of executing them one by one. Links break and stall,
 * and other members crash, leave and join.
 */
import { sleep } from "../../../src/base/runtime.ts";
import { isAtRest, livingMembers } from "../../../src/ring/partition-map/partition-map.ts";
import { Cluster, type ClusterNode } from "../cluster.ts";
import { Simulation } from "../fakes/sim-runtime.ts";
import type { Random } from "../random.ts";

const rounds = 4;
const members = 4;
const timeoutMs = 60_000;
const roundMs = 400;
const keys = ["a", "b", "c", "d", "e", "f"];

export class OrderWorld {
  readonly sim: Simulation;
  readonly #random: Random;
  readonly #cluster: Cluster;
  readonly #violations: string[] = [];
  #started = 0;
  #callers = 0;

  constructor(seed: number) {
    this.sim = new Simulation(seed);
    this.#random = this.sim.random.fork();
    this.#cluster = new Cluster(this.sim, {
      partitions: 16,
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
    await this.#replenish();
    this.#cluster.start("c1", "client");
    for (let i = 0; i < rounds && this.#violations.length === 0; i++) {
      await this.#replenish();
      await this.sim.run(this.sim.nowMs + 1_000);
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

  async #round(): Promise<void> {
    const [sim, cluster, random] = [this.sim, this.#cluster, this.#random];
    const victim = random.pick(cluster.up);
    const callers = [...cluster.up.filter((node) => node !== victim), ...cluster.clientNodes];
    const changes = [
      () => {},
      () => cluster.kill(victim),
      () => void cluster.leave(victim),
      () => void cluster.start(`n${++this.#started}`),
    ];
    sim.schedule(random.between(0, roundMs / 2), random.pick(changes));
    for (let i = 0; i < 3; i++) {
      const pair = [random.pick(callers).id, random.pick(cluster.up).id];
      const [from, to] = (random.chance(0.5) ? pair : pair.toReversed()) as [string, string];
      sim.schedule(random.between(0, roundMs), () => {
        cluster.network.cutOneWay(from, to);
        sim.schedule(random.pick([2, 10, 50]), () => {
          if (random.chance(0.6)) cluster.network.reset(from, to);
          cluster.network.heal(from, to);
        });
      });
    }
    await sim.settle(Promise.all(callers.map((node) => this.#call(node))), timeoutMs);
    await sim.run(sim.nowMs + 100);
  }

  async #call(node: ClusterNode): Promise<void> {
    const random = this.#random;
    const name = `caller-${++this.#callers}`;
    const cache = node.library!.namespace(name);
    const expected = new Map<string, string>();
    const read = async (key: string): Promise<void> => {
      const wanted = expected.get(key);
      const found = await cache.get(key);
      if (found !== wanted) this.#violations.push(`order: ${name}:${key} is ${found} instead of ${wanted}`);
    };
    const write = (key: string): Promise<unknown> => {
      expected.set(key, String(calls.length));
      return cache.set(key, expected.get(key)!, { tags: [name] });
    };
    const invalidate = (): Promise<void> => {
      expected.clear();
      return random.chance(0.7) ? cache.invalidateTag(name) : cache.clear();
    };
    const failed = (error: unknown): unknown => this.#violations.push(`client-error: ${name}: ${error}`);
    const calls: Promise<unknown>[] = [];
    for (const endMs = this.sim.nowMs + roundMs; this.sim.nowMs < endMs;) {
      const act = random.pick([read, read, read, write, write, write, invalidate]);
      calls.push(act(random.pick(keys)).catch(failed));
      if (random.chance(0.5)) await sleep(node.process.runtime, random.pick([1, 1, 3, 20]));
    }
    await Promise.all(calls);
    await Promise.all(keys.map(read)).catch(failed);
  }
}

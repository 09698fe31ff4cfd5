/**
 * Simulates applications that call every method of the library and its adapters, with default options and default timing.
 * `workload.ts` checks that each call ends. Other members crash, leave, join or hang, the store and links fail, and the
 * application's own process is paused. The cluster recovers between the outages, so that no call meets two of them.
 */
import { systemRuntime } from "../../../src/base/runtime.ts";
import { Cache } from "../../../src/library/cache.ts";
import { Codec } from "../../../src/library/encoding/codec.ts";
import { Host } from "../../../src/library/requests/host.ts";
import { isAtRest, livingMembers } from "../../../src/ring/partition-map/partition-map.ts";
import { Cluster, type ClusterNode, defaultTiming } from "../cluster.ts";
import { Simulation } from "../fakes/sim-runtime.ts";
import type { Random } from "../random.ts";
import { adapterCallsOf } from "./adapter-calls.ts";
import { adapters } from "./adapters.ts";
import { hotReadsOf, libraryCallsOf, nodeCallsOf } from "./library-calls.ts";
import { keysOf, Workload } from "./workload.ts";

const rounds = 2;
const outagesMs = [700, 1_500, 4_000, 14_000];
const calmMs = 1_500;
const settleMsMax = 60_000;

export class CallWorld {
  readonly sim: Simulation;
  readonly #random: Random;
  readonly #cluster: Cluster;
  readonly #members: number;
  readonly #threads: boolean;
  readonly #violations: string[] = [];
  readonly #workloads = new Map<ClusterNode, Workload>();
  #started = 0;

  constructor(seed: number) {
    this.sim = new Simulation(seed);
    this.#random = this.sim.random.fork();
    this.#members = this.#random.pick([2, 2, 3, 4]);
    this.#threads = this.#random.chance(0.5);
    this.#cluster = new Cluster(this.sim, {
      partitions: 4,
      backups: 1,
      zones: [],
      memoryBytes: 2 ** 24,
      eviction: "s3-fifo",
      near: "linearizable",
      nearBytesMax: 2 ** 22,
      threads: this.#threads,
      blockedChance: 0,
      configOf: () => defaultTiming,
      violation: (kind, what) => this.#violations.push(`${kind}: ${what}`),
    });
    this.#cluster.onUp = (node) => this.#begin(node);
  }

  /** Resolves with the violations found. */
  async run(): Promise<readonly string[]> {
    const { sim } = this;
    const cluster = this.#cluster;
    await this.#replenish();
    const subject = this.#random.chance(0.3) ? cluster.start("c1", "client") : cluster.up[0]!;
    await sim.runUntil(() => subject.state === "up" && subject.handle!.joining === undefined, settleMsMax);
    // The adapters take their timers from the system, and warn when they continue without the cache.
    const [system, { emitWarning }] = [{ ...systemRuntime }, process];
    Object.assign(systemRuntime, subject.process.runtime, { keepAlive: undefined });
    process.emitWarning = () => {};
    try {
      const { random, wallMs } = subject.process.runtime;
      const [cache, keys, workload] = [this.#cacheOf(subject), keysOf(random), this.#workloads.get(subject)!];
      workload.repeat(hotReadsOf(cache, keys), 60);
      workload.repeat(
        { ...libraryCallsOf(cache, keys), ...adapterCallsOf(adapters, cache, keys, wallMs) },
        20,
      );
      for (let i = 0; i < rounds; i++) {
        await sim.run(sim.nowMs + calmMs);
        await this.#outage(subject);
        await this.#replenish();
      }
      const running = [...this.#workloads].filter(([{ state }]) => state === "up").map(([, one]) => one);
      for (const one of running) one.stop();
      await sim.runUntil(() => running.every(({ isIdle }) => isIdle), settleMsMax);
    } finally {
      Object.assign(systemRuntime, system);
      process.emitWarning = emitWarning;
    }
    const found = [...this.#workloads.values()].flatMap(({ violations }) => violations);
    return [...new Set([...this.#violations, ...found])];
  }

  #cacheOf({ handle }: ClusterNode): Cache {
    return new Cache(new Host(handle!), { codec: new Codec({}) });
  }

  #begin(node: ClusterNode): void {
    const { runtime } = node.process;
    const [cache, keys, workload] = [this.#cacheOf(node), keysOf(runtime.random), new Workload(runtime)];
    this.#workloads.set(node, workload);
    workload.repeat({ ...libraryCallsOf(cache, keys), ...(!this.#threads && nodeCallsOf(cache, keys)) }, 100);
  }

  async #replenish(): Promise<void> {
    const cluster = this.#cluster;
    const isSettled = ({ cache, state }: ClusterNode): boolean =>
      state === "up" &&
      cache!.ring.isMember &&
      isAtRest(cache!.ring.map) &&
      livingMembers(cache!.ring.map).length === cluster.nodes.length;
    while (
      cluster.up.length + cluster.nodes.filter(({ state }) => state === "starting").length <
      this.#members
    )
      cluster.start(`n${++this.#started}`);
    if (!(await this.sim.runUntil(() => cluster.nodes.every(isSettled), settleMsMax)))
      this.#violations.push("not settled");
  }

  /** One fault, with or without an outage of the store. Returns when both have ended. */
  async #outage(subject: ClusterNode): Promise<void> {
    const [cluster, random] = [this.#cluster, this.#random];
    const others = cluster.up.filter((node) => node !== subject);
    const victim = random.pick(others);
    const pause = (nodes: readonly ClusterNode[]) => {
      for (const { process } of nodes) process.pause();
      return nodes.map(
        ({ process }) =>
          () =>
            process.resume(),
      );
    };
    const faults: Record<string, () => (() => void)[] | undefined> = {
      kill: () => void cluster.kill(victim),
      leave: () => {
        this.#workloads.get(victim)!.stop();
        void cluster.leave(victim).then(() => this.#workloads.delete(victim));
      },
      "pause one": () => pause([victim]),
      "pause the others": () => pause(others),
      "pause the caller": () => pause([subject]),
      cut: () => {
        const [from, to] = random.chance(0.5) ? [subject.id, victim.id] : [victim.id, subject.id];
        cluster.network.cutOneWay(from, to);
        return [() => cluster.network.heal(from, to)];
      },
    };
    const kind = random.pick(Object.keys(faults));
    const cutOff = random.chance(0.4) ? [...cluster.nodes, ...cluster.clientNodes] : [];
    const lastsMs = random.pick(outagesMs);
    this.sim.trace(
      "fault",
      `${kind} (${victim.id}) for ${lastsMs} ms, ${cutOff.length} nodes without the store`,
    );
    const repairs = [...cutOff.map(({ id }) => cluster.cutFromStore(id)), ...(faults[kind]!() ?? [])];
    await this.sim.run(this.sim.nowMs + lastsMs);
    for (const repair of repairs) repair();
  }
}

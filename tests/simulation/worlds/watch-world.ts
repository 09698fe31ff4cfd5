/**
 * Simulates watchers of write-once entries during a single fault. A watcher that gets neither the change nor
 * a gap event misses the entry permanently. In other simulations, a later change or the gap from a later
 * fault would hide that bug.
 */

import { sleep } from "../../../src/base/runtime.ts";
import type { Cache } from "../../../src/library/cache.ts";
import { settledBatch } from "../../../src/library/encoding/results.ts";
import { incompletePartitions } from "../../../src/ring/partition-map/partition-map.ts";
import { publishedMap } from "../checks/published-map.ts";
import { Cluster, type ClusterNode } from "../cluster.ts";
import { Simulation } from "../fakes/sim-runtime.ts";
import type { Random } from "../random.ts";

const nodes = 3;
const startMsMax = 60_000;
const noticesMax = 300;
const everyMs = 1;
/** Time for the watchers to catch up before the writes begin. */
const beginMs = 1_000;
/** Long enough for a lease to expire and for owners to deliver all notifications. */
const calmMs = 8_000;
const readMsMax = 60_000;
const pauseMs = 300;
const retryMs = 20;
/** A key length that makes a slow watcher's buffer overflow. */
const longLength = 8_000;

export class WatchWorld {
  readonly sim: Simulation;
  readonly #random: Random;
  readonly #cluster: Cluster;
  readonly #names: string[] = [];
  readonly #violations: string[] = [];

  constructor(seed: number) {
    this.sim = new Simulation(seed);
    this.#random = this.sim.random.fork();
    this.#cluster = new Cluster(this.sim, {
      partitions: this.#random.integer(nodes, 3 * nodes),
      backups: this.#random.pick([1, 2]),
      ...{ zones: [], memoryBytes: 64 * 1024 * 1024, eviction: "s3-fifo" },
      violation: (kind, what) => void this.#violations.push(`${kind}: ${what}`),
    });
    this.#cluster.network.lossAtCrash = 0.5;
  }

  /** Resolves with the violations found. */
  async run(): Promise<readonly string[]> {
    const { sim } = this;
    const cluster = this.#cluster;
    for (let i = 1; i <= nodes; i++) cluster.start(`n${i}`);
    const isUp = (): boolean => cluster.up.length === nodes && this.#isFullyReplicated();
    if (!(await sim.runUntil(isUp, startMsMax))) return ["start: the nodes did not start"];
    const readers = cluster.up.map((node) => new Reader(node, this.#names));
    for (const reader of readers) void reader.run();
    await sim.run(sim.nowMs + beginMs);
    const length = this.#random.chance(0.5) ? longLength : 0;
    for (let i = 0; i < noticesMax; i++) {
      sim.schedule(i * everyMs, () => this.#post(`${i}`.padEnd(length, "-")));
    }
    await sim.run(sim.nowMs + this.#random.between(0, noticesMax * everyMs));
    this.#injectFault(this.#random.pick(cluster.up));
    await sim.run(sim.nowMs + calmMs);
    const missed = await sim.settle(Promise.all(readers.map((reader) => reader.missed())), readMsMax);
    return [...this.#violations, ...missed.filter((text) => text !== "")];
  }

  #isFullyReplicated(): boolean {
    const bucket = `${this.#cluster.clusterName}-ring`;
    const get = (key: string): Uint8Array | undefined => this.#cluster.store.peek(bucket, key);
    const bytes = get("table");
    if (bytes === undefined) return false;
    const map = publishedMap(bytes, get);
    return map.assignments.length > 0 && incompletePartitions(map).length === 0;
  }

  #post(name: string): void {
    this.#names.push(name);
    const node = this.#random.pick(this.#cluster.up);
    // The write may fail or have an unknown outcome.
    node.process.run(() => void node.library!.set(name, "").catch(() => {}));
  }

  #injectFault(node: ClusterNode): void {
    const { network, up } = this.#cluster;
    const what = this.#random.pick(["kill", "pause", "reset"] as const);
    this.sim.trace("fault", `${what} ${node.id}`);
    if (what === "kill") this.#cluster.kill(node);
    else if (what === "reset") for (const { id } of up) network.reset(node.id, id);
    else {
      node.process.pause();
      this.sim.schedule(pauseMs, () => node.process.resume());
    }
  }
}

class Reader {
  readonly #node: ClusterNode;
  readonly #names: readonly string[];
  readonly #cache: Cache<string>;
  readonly #known = new Set<string>();

  constructor(node: ClusterNode, names: readonly string[]) {
    this.#node = node;
    this.#names = names;
    this.#cache = node.library!;
  }

  async run(): Promise<void> {
    for await (const change of this.#cache.watch()) {
      if (this.#node.state !== "up") return;
      const news = change.type === "set" ? [change.key] : change.type === "gap" ? await this.#find() : [];
      for (const name of news) this.#known.add(name);
    }
  }

  async missed(): Promise<string> {
    const missed = await this.#find();
    const names = missed.map((name) => Number.parseInt(name, 10)).join(", ");
    return missed.length === 0 || this.#node.state !== "up"
      ? ""
      : `${this.#node.id} was not notified of ${names}`;
  }

  /** Finds the keys that exist but that this watcher hasn't seen. */
  async #find(): Promise<readonly string[]> {
    const found: string[] = [];
    let names = this.#names.filter((name) => !this.#known.has(name));
    while (names.length > 0 && this.#node.state === "up") {
      const values = await settledBatch(this.#cache.getMany(names));
      found.push(...values.keys());
      names = [...values.errors.keys()];
      if (names.length > 0) await sleep(this.#node.process.runtime, retryMs);
    }
    return found;
  }
}

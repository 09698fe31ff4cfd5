/** Simulated applications with default settings, which keep retrying to join as those of `sharedCache` do. */
import { fail } from "node:assert";
import { sleep } from "../../src/base/runtime.ts";
import { defaultNodeConfig, type NodeConfig } from "../../src/config/config.ts";
import { Cache } from "../../src/library/cache.ts";
import { Codec } from "../../src/library/encoding/codec.ts";
import { DirectNode } from "../../src/library/node/direct-node.ts";
import { Host } from "../../src/library/requests/host.ts";
import { CacheNode } from "../../src/node/node.ts";
import { isAtRest, livingMembers } from "../../src/ring/partition-map/partition-map.ts";
import { latin1 } from "./clients/library.ts";
import { Disks } from "./disks.ts";
import { SimCoordination } from "./fakes/sim-coordination.ts";
import { type SimNode, Simulation } from "./fakes/sim-runtime.ts";
import { SimStore } from "./fakes/sim-store.ts";
import { SimNetwork } from "./fakes/sim-transport.ts";

const keys = Array.from({ length: 40 }, (_, i) => `key:${i}`);

export interface AppOptions extends Partial<NodeConfig> {
  /** Default: the node's id. */
  readonly host?: string;
  readonly store?: SimStore;
  /** The volume belongs to the ID, wherever the node runs. */
  readonly hasDisk?: boolean;
}

export interface App {
  readonly process: SimNode;
  readonly coordination: SimCoordination;
  /** The logged events. */
  readonly events: string[];
  /** Why attempts to join have failed. */
  readonly errors: Error[];
  /** Called when the node has joined. */
  joined?(handle: DirectNode): void;
  node?: CacheNode;
  handle?: DirectNode;
  cache?: Cache<string>;
}

export class Fleet {
  readonly sim: Simulation;
  readonly network: SimNetwork;
  readonly store: SimStore;
  readonly #disks: Disks;
  #port = 7_000;

  constructor(seed = 1) {
    this.sim = new Simulation(seed);
    this.network = new SimNetwork(this.sim);
    this.store = new SimStore(this.sim);
    this.#disks = new Disks(this.sim, "always", (_kind, what) => fail(what));
  }

  /** A new process, and the options with which it can start a ring or a cache. */
  prepare(id: string, { host = id, store = this.store, hasDisk, ...config }: AppOptions = {}) {
    const process = this.sim.node(host, { wallSkewMs: 0 });
    const app: App = { process, coordination: new SimCoordination(process, store), events: [], errors: [] };
    const write = (fields: object, message: string): void => {
      const { event } = fields as { event: string };
      app.events.push(event);
      this.sim.trace(id, `${event}: ${message}`);
    };
    const address = { advertiseHost: host, peerPort: this.#port++ };
    const options = {
      config: {
        ...defaultNodeConfig,
        node: id,
        partitions: 8,
        maxMemoryBytes: 2 ** 24,
        ...address,
        ...config,
      },
      coordination: app.coordination,
      runtime: process.runtime,
      transport: this.network.transportOf(process),
      log: { debug() {}, info: write, warn: write, error: write },
      data: hasDisk ? this.#disks.mount(process, id) : undefined,
      spareBytes: () => Number.POSITIVE_INFINITY,
      sampleEveryMs: 60_000,
      joinHistory: {},
    };
    return { app, options };
  }

  start(id: string, given?: AppOptions): App {
    const { app, options } = this.prepare(id, given);
    const { runtime } = options;
    const join = async (): Promise<void> => {
      try {
        app.node = await CacheNode.start(options);
        const handle = new DirectNode({ node: app.node, runtime, release: async () => {} });
        app.cache = new Cache(new Host(handle), { codec: new Codec({ serializer: latin1 }) });
        app.handle = handle;
        app.joined?.(handle);
      } catch (error) {
        app.errors.push(error as Error);
        await sleep(runtime, 1_000).then(join);
      }
    };
    void join();
    return app;
  }

  /** Starts a cluster, in which every key has the value "kept". */
  async found(ids: readonly string[], options?: AppOptions): Promise<App[]> {
    const apps = ids.map((id) => this.start(id, options));
    await this.settled(apps);
    await this.write(apps[0]!, "kept");
    return apps;
  }

  /** Waits until exactly these applications are the members, and all partitions are in place. */
  settled(apps: readonly App[], withinMs = 30_000): Promise<void> {
    const isSettled = ({ node }: App): boolean =>
      node?.ring.isMember === true &&
      isAtRest(node.ring.map) &&
      livingMembers(node.ring.map).length === apps.length;
    return this.until(() => apps.every(isSettled), withinMs);
  }

  async until(holds: () => boolean, withinMs = 30_000): Promise<void> {
    if (await this.sim.runUntil(holds, withinMs)) return;
    fail(
      `${holds}\n${this.sim.lines
        .filter((line) => !/ (kv|net|heartbeat-unanswered)\b/.test(line))
        .slice(-40)
        .join("\n")}`,
    );
  }

  wait(ms: number): Promise<unknown> {
    return this.sim.run(this.sim.nowMs + ms);
  }

  /** Cuts the applications off from the store while `during` runs. */
  async outage<T>(apps: readonly App[], during: () => Promise<T>): Promise<T> {
    for (const { coordination } of apps) coordination.cutOff();
    const result = await during();
    for (const { coordination } of apps) coordination.reconnect();
    return result;
  }

  write({ cache }: App, value: string): Promise<unknown> {
    return this.sim.settle(Promise.all(keys.map((key) => cache!.set(key, value))), 30_000);
  }

  /** The distinct values of all keys. */
  async read({ cache }: App): Promise<unknown[]> {
    return [...new Set(await this.sim.settle(Promise.all(keys.map((key) => cache!.get(key))), 30_000))];
  }

  /** What a command needs to work on the store. */
  operator(store = this.store) {
    const process = this.sim.node("operator");
    const coordination = new SimCoordination(process, store);
    return {
      coordination,
      clusterName: defaultNodeConfig.platform,
      runtime: process.runtime,
      timeoutMs: 120_000,
    };
  }
}

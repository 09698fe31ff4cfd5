/**
 * Simulates state that follows its partition: counters on a ring or, in every third seed, the entries of a cache. In each
 * round, members join and close under load, with or without faults. The cluster must then converge and answer every call.
 */
import { RingcacheError } from "../../../src/base/errors.ts";
import { sleep } from "../../../src/base/runtime.ts";
import { defaultNodeConfig, type Role } from "../../../src/config/config.ts";
import { isAtRest, livingMembers } from "../../../src/ring/partition-map/partition-map.ts";
import type { Log } from "../../../src/telemetry/log.ts";
import { type Conditions, type Instance, StateHooks } from "../checks/state-hooks.ts";
import { Counters } from "../clients/counters.ts";
import { LoadedEntries } from "../clients/loaded-entries.ts";
import type { Started, StartOptions, StateWorkload } from "../clients/state-workload.ts";
import { leaseMs } from "../cluster.ts";
import { Disks } from "../disks.ts";
import { SimCoordination } from "../fakes/sim-coordination.ts";
import { Simulation } from "../fakes/sim-runtime.ts";
import { calmStore, hostileStore, SimStore } from "../fakes/sim-store.ts";
import { fastLink, SimNetwork } from "../fakes/sim-transport.ts";
import type { Random } from "../random.ts";

const rounds = 3;
const roundMs = 2_000;
const timeoutMs = 240_000;
const partitions = 8;
const drainTimeoutMs = 20_000;
const hosts = ["n1", "n2", "n3", "n4", "n5"];
const calm: Conditions = {
  ...{ mayFail: false, isDisrupted: false, hasOverdueClose: false },
  ...{ hookFailureChance: 0, hookHangChance: 0, handlerHangChance: 0 },
};

interface Node extends Instance {
  readonly coordination: SimCoordination;
  readonly role: Role;
  app?: Started;
  /** The calls of `act` that haven't ended. */
  actions: number;
}

export class StateWorld {
  readonly sim: Simulation;
  readonly #random: Random;
  readonly #network: SimNetwork;
  readonly #store: SimStore;
  readonly #disks: Disks | undefined;
  readonly #replicas: number;
  /** The order of two IDs decides whose connection carries the calls between them. */
  readonly #client: string;
  readonly #workload: StateWorkload;
  readonly #conditions = { ...calm };
  readonly #violations: string[] = [];
  #nodes: Node[] = [];
  #faults: string[] = [];
  #startedAtMs = 0;
  /** When the round's load and its last fault end. */
  #endsAtMs = 0;
  #isOver = false;

  constructor(seed: number) {
    const sim = new Simulation(seed);
    this.sim = sim;
    this.#random = sim.random.fork();
    this.#network = new SimNetwork(sim);
    this.#network.profile = { ...fastLink, jitterMs: this.#random.pick([0.2, 3, 15]) };
    this.#store = new SimStore(sim, { ...calmStore, watchLagMsMax: this.#random.pick([0.5, 20, 100]) });
    this.#replicas = this.#random.integer(0, 2);
    this.#client = seed % 4 < 2 ? "c1" : "z1";
    const violation = (what: string): void => this.#violation(what);
    this.#disks = seed % 6 === 0 ? new Disks(sim, "always", (_, what) => violation(what)) : undefined;
    const conditions = this.#conditions;
    const hooks = new StateHooks(sim, conditions, violation);
    const options = { random: sim.random.fork(), conditions, hooks, violation, trace: sim.trace.bind(sim) };
    this.#workload = seed % 3 === 0 ? new LoadedEntries(options) : new Counters(options);
  }

  /** Resolves with the violations found. */
  async run(): Promise<readonly string[]> {
    this.sim.trace("world", `${this.#replicas} replicas`);
    this.#join();
    // Otherwise the first round's faults hit the cluster's first loads.
    const isLoading = !this.#random.chance(0.5);
    if (!isLoading) await this.#converge();
    this.#start(this.#client, "client");
    // A cache loads rarely, so its first loads always meet a broken hook.
    const breaksLoad = isLoading && this.#workload instanceof LoadedEntries;
    for (let i = 0; i < rounds && this.#violations.length === 0; i++)
      await this.#round(i === 0 && breaksLoad ? "brokenOnOwn" : undefined);
    if (this.#violations.length > 0) return this.#violations;
    this.#isOver = true;
    for (const node of this.#nodes) void this.#close(node);
    if (await this.#until(() => this.#nodes.length === 0, "not every node has closed"))
      this.#workload.finish();
    return this.#violations;
  }

  get #members(): Node[] {
    return this.#nodes.filter(({ role }) => role === "member");
  }

  get #up(): Node[] {
    return this.#members.filter(({ state }) => state === "up");
  }

  async #round(required: string | undefined): Promise<void> {
    const [sim, random] = [this.sim, this.#random];
    const store = this.#store.faults;
    const faults = Object.entries(this.#faultTable());
    const chosen = Array.from({ length: random.pick([0, 0, 1, 1, 1, 2, 3]) }, () => random.pick(faults));
    chosen.push(...faults.filter(([name]) => name === required));
    this.#faults = chosen.map(([name]) => name);
    sim.trace("world", `round with faults: ${this.#faults}`);
    this.#conditions.mayFail = chosen.length > 0;
    [this.#startedAtMs, this.#endsAtMs] = [sim.nowMs, sim.nowMs + roundMs];
    for (const [, inject] of chosen) inject();
    for (let i = random.integer(1, 4); i > 0; i--) this.#sometime(() => this.#changeMembers());
    for (const node of this.#nodes) void this.#work(node);
    while (sim.nowMs < this.#endsAtMs) await sim.run(this.#endsAtMs);
    this.#store.faults = store;
    Object.assign(this.#conditions, { hookFailureChance: 0, hookHangChance: 0, handlerHangChance: 0 });
    await this.#converge();
  }

  #changeMembers(): void {
    const random = this.#random;
    const up = this.#up;
    if (up.length === 0 || random.chance(up.length < 3 ? 0.75 : 0.35)) this.#join();
    else for (const node of random.chance(0.15) ? up : [random.pick(up)]) void this.#close(node);
  }

  #faultTable(): Record<string, () => void> {
    const [random, network, conditions] = [this.#random, this.#network, this.#conditions];
    const disrupt = (fault: (node: Node, forMs: number) => void) => (): void =>
      this.#sometime(() => {
        if (this.#members.length === 0) return;
        conditions.isDisrupted = true;
        const busy = this.#members.filter(runsHook);
        const node = random.pick(busy.length > 0 ? busy : this.#members);
        const forMs = random.between(0.2, 3) * leaseMs;
        // Its hook may outlast the fault, and so its ownership.
        if (random.chance(0.5)) node.cutOffUntilMs = this.sim.nowMs + forMs + 1_000;
        fault(node, forMs);
      }, true);
    return {
      failingHooks: () => Object.assign(conditions, { hookFailureChance: 0.25 }),
      hangingHooks: () => Object.assign(conditions, { hookHangChance: 0.05 }),
      hangingHandlers: () => Object.assign(conditions, { handlerHangChance: 0.02 }),
      brokenOnOwn: () => {
        this.#join();
        random.pick(this.#members).brokenHook = "onOwn";
      },
      brokenOnRelease: () => {
        const node = random.pick(this.#members);
        node.brokenHook = "onRelease";
        this.#endAfter(random.pick([roundMs, 1.5 * drainTimeoutMs]), () => delete node.brokenHook);
      },
      hostileStore: () => Object.assign(this.#store, { faults: hostileStore }),
      storeGap: () => this.#sometime(() => this.#store.leaderGap(random.between(100, 1_200)), true),
      links: () => {
        for (let i = 0; i < 6; i++) this.#sometime(() => this.#breakLink());
      },
      crash: disrupt((node) => this.#exit(node, true)),
      pause: disrupt(({ process }, forMs) => {
        process.pause();
        this.#endAfter(forMs, () => process.resume());
      }),
      isolation: disrupt(({ id, coordination }, forMs) => {
        coordination.cutOff();
        if (random.chance(0.6))
          network.partition([id], [this.#client, ...hosts.filter((host) => host !== id)]);
        this.#endAfter(forMs, () => {
          coordination.reconnect();
          network.heal();
        });
      }),
    };
  }

  #breakLink(): void {
    const [from, to] = [this.#random.pick(this.#nodes).id, this.#random.pick(hosts)];
    this.#network.cutOneWay(from, to);
    this.#endAfter(this.#random.pick([5, 50, 400]), () => {
      if (this.#random.chance(0.5)) this.#network.reset(from, to);
      this.#network.heal(from, to);
    });
  }

  /** Acts at a random time in the round. With `duringHook`, preferably while a hook is running. */
  #sometime(act: () => void, duringHook = false): void {
    const attempt = (left: number): void => {
      if (left === 0 || this.#nodes.some(runsHook)) act();
      else this.sim.schedule(roundMs / 100, () => attempt(left - 1));
    };
    this.sim.schedule(this.#random.between(0, roundMs / 2), () => attempt(duringHook ? 30 : 0));
  }

  #endAfter(delayMs: number, end: () => void): void {
    this.#endsAtMs = Math.max(this.#endsAtMs, this.sim.nowMs + delayMs);
    this.sim.schedule(delayMs, end);
  }

  async #work(node: Node): Promise<void> {
    while (node.state === "up" && this.sim.nowMs < this.#endsAtMs) {
      node.actions++;
      void node.app!.act().then(() => node.actions--);
      // A light load is enough while a long fault lasts.
      const isLate = this.sim.nowMs > this.#startedAtMs + roundMs;
      await sleep(node.process.runtime, isLate ? 700 : this.#random.pick([1, 5, 30, 100]));
    }
  }

  async #converge(): Promise<void> {
    const isPlaced = ({ app }: Node): boolean =>
      app?.ring.isMember === true &&
      isAtRest(app.ring.map) &&
      livingMembers(app.ring.map).length === this.#members.length;
    const isServed = (): boolean =>
      this.#up.flatMap(({ app }) => app!.ring.ownedPartitions()).length === partitions &&
      this.#nodes.every(({ actions, holdings, app }) => actions === 0 && this.#isIdle(app!, holdings));
    if (this.#members.every(({ state }) => state === "closing")) this.#join();
    if (!(await this.#until(() => this.#nodes.every(({ state }) => state !== "closing"), "a close hangs")))
      return;
    if (this.#members.length === 0) this.#join();
    // Partitions must move even while a node's `onOwn` is broken.
    if (!(await this.#until(() => this.#nodes.every(isPlaced), "the partitions aren't in place"))) return;
    for (const node of this.#nodes) node.brokenHook = undefined;
    if (!(await this.#until(() => this.#nodes.every(isPlaced) && isServed(), "a partition isn't served")))
      return;
    await this.sim.run(this.sim.nowMs + (this.#faults.length > 0 ? 2 * leaseMs : 0));
    this.#conditions.mayFail = false;
    await this.sim.settle(this.#random.pick(this.#nodes).app!.probe(), timeoutMs);
    Object.assign(this.#conditions, calm);
    this.#faults = [];
  }

  /** Whether the node runs no hook, and has the state of exactly the partitions that it serves. */
  #isIdle({ ring }: Started, holdings: Node["holdings"]): boolean {
    return [...holdings].every(
      ([one, { phase, isLost }]) => phase === "loaded" && (isLost || ring.serves(one)),
    );
  }

  async #until(holds: () => boolean, otherwise: string): Promise<boolean> {
    if (!(await this.sim.runUntil(() => this.#violations.length > 0 || holds(), timeoutMs)))
      this.#violation(`convergence: ${otherwise}`);
    return this.#violations.length === 0;
  }

  #join(): Node | undefined {
    const free = hosts.find((host) => this.#nodes.every(({ id }) => id !== host));
    return free === undefined ? undefined : this.#start(free, "member");
  }

  #start(id: string, role: Role): Node {
    const process = this.sim.node(id, { wallSkewMs: 0 });
    const coordination = new SimCoordination(process, this.#store, { requestTimeoutMs: 600 });
    const node: Node = {
      id,
      role,
      process,
      coordination,
      holdings: new Map(),
      state: "starting",
      actions: 0,
    };
    this.#nodes.push(node);
    this.sim.trace(id, "starts");
    this.#workload.start(node, this.#optionsOf(node)).then(
      (app) => {
        Object.assign(node, { app, state: "up" });
        void this.#work(node);
      },
      (error: unknown) => {
        if (this.#faults.length === 0) this.#violation(`start: ${id}: ${error}`);
        this.#exit(node, true);
        if (this.#disks === undefined || role === "client") this.#start(id, role);
      },
    );
    return node;
  }

  async #close(node: Node): Promise<void> {
    const { id, process, coordination, app } = node;
    node.state = "closing";
    this.sim.trace(id, "closes");
    if (this.#up.length === 0 || this.#disks !== undefined) this.#conditions.mayFail = true;
    await sleep(process.runtime, 0);
    process.runtime.after(drainTimeoutMs - 1, () => {
      node.isOverdue = true;
      this.#conditions.hasOverdueClose = true;
    });
    const error = await app!.close().catch((thrown: unknown) => thrown);
    const isUnsaved = error instanceof RingcacheError && error.code === "HOOK_FAILED";
    if (error !== undefined && !(isUnsaved && node.isOverdue)) this.#violation(`close: ${id}: ${error}`);
    if (node.isOverdue && this.#faults.every((name) => name === "brokenOnOwn"))
      this.#violation(`close: ${id} has timed out`);
    await coordination.close();
    this.#exit(node, isUnsaved);
  }

  #exit(node: Node, hasFailed: boolean): void {
    node.hasFailed = hasFailed;
    node.state = "gone";
    node.process.crash();
    for (const holding of node.holdings.values()) {
      holding.isLost = true;
      holding.isDisrupted ||= this.#conditions.isDisrupted;
    }
    this.#nodes = this.#nodes.filter((other) => other !== node);
    // Partitions without replicas wait for their disk.
    if (this.#disks !== undefined && node.role === "member" && !this.#isOver) this.#start(node.id, "member");
  }

  #optionsOf({ id, role, process, coordination }: Node): StartOptions {
    const write = (fields: object, message: string): void => {
      const { event, err } = fields as { event?: string; err?: Error };
      this.sim.trace(id, `${event}: ${message}`);
      if (event === "defect-survived") this.#violation(`internal: ${id}: ${message}: ${err}`);
    };
    const log: Log = { debug() {}, info: write, warn: write, error: write };
    const config = {
      ...{ ...defaultNodeConfig, node: id, role, advertiseHost: id, peerPort: 7_000 },
      ...{ partitions, backups: this.#replicas, maxMemoryBytes: 2 ** 24 },
      ...{ leaseMs, heartbeatMs: 700, drainTimeoutMs },
    };
    const transport = this.#network.transportOf(process);
    const data = role === "member" ? this.#disks?.mount(process) : undefined;
    return { config, coordination, runtime: process.runtime, transport, log, data };
  }

  #violation(what: string): void {
    this.sim.trace("world", `VIOLATION ${what}`);
    if (this.#violations.length < 3) this.#violations.push(`${what} (faults: ${this.#faults.join(", ")})`);
  }
}

function runsHook({ holdings }: Node): boolean {
  return [...holdings.values()].some(({ phase }) => phase !== "loaded");
}

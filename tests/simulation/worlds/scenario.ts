/**
 * One simulator run. A cluster serves load while nodes join, leave, die and stall, links fail and the
 * coordination store misbehaves. Then all faults end. The cluster must stabilize within a time limit, and the
 * clients' history must be linearizable.
 */
import type { EvictionPolicy } from "../../../src/config/config.ts";
import { type Fsync, fsyncPolicies } from "../../../src/config/config.ts";
import type { NearConsistency } from "../../../src/config/release.ts";
import type { PartitionMap } from "../../../src/ring/partition-map/partition-map.ts";
import { Hooks } from "../checks/hooks.ts";
import { checkLinearizability, describeVerdict, type Operation } from "../checks/linearizability.ts";
import { historiesOf } from "../checks/rollbacks.ts";
import { Watchdog } from "../checks/watchdog.ts";
import { ClientNodes } from "../clients/client-nodes.ts";
import { Clients, type Failure } from "../clients/clients.ts";
import { Cluster, requestDeadlineMs } from "../cluster.ts";
import { Simulation } from "../fakes/sim-runtime.ts";
import { calmStore } from "../fakes/sim-store.ts";
import { Faults } from "../faults/faults.ts";
import { Health } from "../faults/health.ts";
import { everything, type RunProfile } from "../faults/profiles.ts";
import { drawSchedule, endMsOf, type Fault } from "../faults/schedule.ts";
import { Random } from "../random.ts";

/** The time limit for stabilizing once all faults have ended. */
export const stableWithinMs = 60_000;
/** How long clients keep running once the cluster is stable. */
const calmMs = 300;
/** After this long, a simulated operator restarts nodes that died with no other node left to observe it. */
const operatorComesMs = 25_000;
/** Clients slow down during a longer store outage, so that a ten-minute outage is quick to simulate. */
const longOutageMs = 10_000;
const clientNodesSalt = 7_919;
const checkEveryMs = 20;
/**
 * The time allowed to drop a replica that the map doesn't list. Its holder checks with the owner only
 * periodically.
 */
const convergesWithinMs = 5_000;
const clientsDefault = 6;
const thinkMsDefault = [120, 420] as const;
/** The tolerance for expiry times. Clock offsets are measured over slow, asymmetric links. */
const slack = { earlyMs: 200, lateMs: 500 };
/** Memory limits per node: enough for all of a run's writes, or too little. */
const enoughBytes = 64 * 1024 * 1024;
const lowMemoryBytes = [3 * 1024, 24 * 1024] as const;
const violationsMax = 20;
/**
 * The checker's search limit per key. Only about one history in several hundred thousand needs that many
 * steps.
 */
const judgeStepsMax = 100_000;
/** Invariants that can hold only while the latest partition map survives somewhere. */
const agreementKinds = new Set(["owners", "epoch", "term", "replicas", "death"]);

export interface ScenarioOptions {
  readonly profile?: RunProfile;
  /** Replaces the schedule generated from the seed. */
  readonly schedule?: readonly Fault[];
  readonly onLine?: (line: string) => void;
}

export interface Violation {
  /** The category, which similar failures share. */
  readonly kind: string;
  readonly what: string;
}

export interface Report {
  readonly seed: number;
  readonly violations: readonly Violation[];
  readonly schedule: readonly Fault[];
  readonly settings: Settings;
  readonly hash: string;
  readonly events: number;
  readonly faults: number;
  readonly operations: number;
  readonly failures: number;
  readonly handoffs: number;
  readonly promotions: number;
  readonly epochs: number;
  readonly longestWaitMs: number;
  /** The number of keys whose check exceeded the search limit. */
  readonly undecided: number;
  /** The clients' operations and their results. */
  readonly history: readonly Operation[];
  /** Trace lines, oldest first. */
  readonly lines: readonly string[];
}

export interface Settings {
  readonly backups: number;
  /**
   * No more nodes fail at once than the replicas cover. If false, only the invariants that hold regardless
   * are checked.
   */
  readonly careful: boolean;
  readonly partitions: number;
  readonly zones: readonly string[];
  readonly nodes: number;
  readonly keys: number;
  readonly delayMs: number;
  readonly bytesPerMs: number;
  readonly splitsMax: number;
  readonly clients: number;
  /** A client's maximum think time between requests. */
  readonly thinkMs: number;
  /** Each node's memory limit for entries. */
  readonly memoryBytes: number;
  /** See `ClusterOptions`. */
  readonly memoryFactors?: readonly number[];
  readonly eviction: EvictionPolicy;
  /** Whether applications have `onOwn` and `onRelease` hooks. */
  readonly hooks: boolean;
  /** The near caches' consistency, if they are enabled. */
  readonly near?: NearConsistency;
  /** The fsync policy, if nodes have disks. */
  readonly fsync?: Fsync;
  /** Up to this many members, each one watches all member records itself. */
  readonly selfWatchingMax: number;
}

function drawSettings(random: Random, profile: RunProfile): Settings {
  const backups = random.pick(profile.replicas);
  const few = (): number => random.integer(1, 2) + random.integer(profile.extraNodesMin ?? 0, backups + 1);
  return {
    backups,
    careful: !random.chance(profile.excessFailures),
    partitions: profile.nodes === undefined ? random.integer(1, random.chance(0.2) ? 16 : 6) : 64,
    zones: random.chance(profile.zones)
      ? random.pick([
          ["a", "b"],
          ["a", "b", "c"],
          ["a", "a", ""],
        ])
      : [],
    nodes: profile.nodes === undefined ? few() : random.integer(...profile.nodes),
    keys: random.integer(4, 20),
    // From loopback to a slow network, on which a replica sync takes a while.
    delayMs: random.pick(profile.delayMs ?? [0.1, 0.5, 2]),
    bytesPerMs: random.pick([200, 2_000, 100_000]),
    splitsMax: random.pick([1, 1, 3]),
    clients: profile.clients ?? clientsDefault,
    thinkMs: random.between(...(profile.thinkMs ?? thinkMsDefault)),
    memoryBytes: random.chance(profile.lowMemory) ? random.integer(...lowMemoryBytes) : enoughBytes,
    eviction: random.pick(profile.eviction),
    hooks: random.chance(profile.hooks),
    ...(random.chance(profile.nearCaches) && { near: "linearizable" }),
    ...(random.chance(profile.disks ?? 0) && { fsync: random.pick(fsyncPolicies) }),
    selfWatchingMax: random.pick([1, 1, 1, 8]),
    ...(random.chance(profile.unequalMemory ?? 0) && {
      memoryFactors: Array.from({ length: 5 }, () => random.pick([1, 1, 2, 3, 8])),
    }),
  };
}

class Scenario {
  readonly #sim: Simulation;
  readonly #settings: Settings;
  readonly #profile: RunProfile;
  readonly #schedule: readonly Fault[];
  readonly #cluster: Cluster;
  readonly #clients: Clients;
  readonly #watchdog: Watchdog;
  readonly #health: Health;
  readonly #faults: Faults;
  readonly #violations: Violation[] = [];
  #undecided = 0;

  constructor(seed: number, { profile = everything, schedule, onLine }: ScenarioOptions) {
    this.#profile = profile;
    this.#sim = new Simulation(seed);
    this.#sim.onLine = onLine;
    this.#settings = drawSettings(this.#sim.random.fork(), profile);
    const drawn = drawSchedule(this.#sim.random.fork(), profile);
    this.#schedule = schedule ?? drawn;
    const violation = (kind: string, what: string): void => this.#violation(kind, what);
    const { careful, delayMs, bytesPerMs, splitsMax } = this.#settings;
    const hooks = this.#settings.hooks ? new Hooks(this.#sim.random.fork(), violation) : undefined;
    const { threads, timing } = this.#profile;
    const cluster = new Cluster(this.#sim, { ...this.#settings, hooks, threads, timing, violation });
    this.#cluster = cluster;
    cluster.network.profile = { delayMs, jitterMs: delayMs, bytesPerMs };
    cluster.network.splitsMax = splitsMax;
    cluster.clientNetwork.splitsMax = splitsMax;
    for (const network of [cluster.network, cluster.clientNetwork]) network.lossAtCrash = 0.5;
    const refusesWhenFull = this.#settings.eviction === "none";
    this.#watchdog = new Watchdog({ cluster, careful, hooks, refusesWhenFull, violation });
    this.#health = new Health(cluster, () => this.#watchdog.published);
    this.#watchdog.health = this.#health;
    this.#faults = new Faults({
      ...{ cluster, health: this.#health, careful, violation },
      nodesMax: profile.nodes?.[1],
    });
    this.#clients = new Clients({
      cluster,
      keyCount: this.#settings.keys,
      appends: this.#profile.appends,
      hashes: this.#profile.hashes ?? false,
      longValues: this.#profile.longValues,
      shortTtls: this.#profile.shortTtls,
      invalidations: this.#profile.invalidations,
      library: this.#profile.library,
      bursts: this.#profile.bursts,
      failed: (failure) => this.#judgeFailure(failure),
    });
  }

  async run(): Promise<Report> {
    try {
      await this.#phases();
    } catch (error) {
      this.#violation("internal", error instanceof Error ? (error.stack ?? error.message) : String(error));
    }
    const { operations: history, failures, longestWaitMs } = this.#clients;
    return {
      seed: this.#sim.seed,
      violations: this.#violations,
      schedule: this.#schedule,
      settings: this.#settings,
      hash: this.#sim.hash,
      events: this.#sim.events,
      faults: this.#faults.done,
      operations: history.length,
      history,
      failures,
      handoffs: this.#watchdog.handoffs,
      promotions: this.#watchdog.promotions,
      epochs: this.#watchdog.published?.epoch ?? 0,
      longestWaitMs,
      undecided: this.#undecided,
      lines: this.#sim.lines,
    };
  }

  async #phases(): Promise<void> {
    const sim = this.#sim;
    sim.trace("sim", `settings ${JSON.stringify(this.#settings)}`);
    this.#faults.join(this.#settings.nodes);
    await this.#waitUntilStable("at the start");
    for (let i = 1; i <= this.#settings.clients; i++) this.#clients.add(`c${i}`, this.#settings.thinkMs);

    this.#cluster.store.faults = this.#profile.store;
    for (const fault of this.#schedule) this.#plan(fault);
    const clientNodes = this.#startClientNodes();
    await sim.run(sim.nowMs + endMsOf(this.#schedule) + 500);

    sim.trace("sim", "all faults end");
    this.#cluster.store.faults = calmStore;
    this.#faults.heal();
    clientNodes?.end();
    await this.#waitUntilStable("after the faults");
    await sim.run(sim.nowMs + calmMs);
    this.#clients.stop();
    await sim.runUntil(() => this.#clients.open === 0, 2 * requestDeadlineMs);
    await this.#checkEventually("divergence", () => this.#watchdog.divergedReplica());
    await this.#checkEventually("replicas", () => this.#watchdog.surplusReplica());
    this.#clients.readAll();
    await sim.runUntil(() => this.#clients.open === 0, 2 * requestDeadlineMs);
    const { open } = this.#clients;
    if (open > 0) this.#violation("unanswered", `${open} operations were never answered`);
    this.#judgeHistory();
  }

  /**
   * Client nodes use their own random generator, so that a run without them is unaffected by this feature.
   */
  #startClientNodes(): ClientNodes | undefined {
    const random = new Random(this.#sim.seed + clientNodesSalt);
    if (!random.chance(this.#profile.clientNodes)) return undefined;
    const violation = (kind: string, what: string): void => this.#violation(kind, what);
    const published = (): PartitionMap | undefined => this.#watchdog.published;
    const clientNodes = new ClientNodes({ cluster: this.#cluster, random, published, violation });
    clientNodes.begin();
    return clientNodes;
  }

  /** Checks an invariant that may be violated briefly but must hold soon. */
  async #checkEventually(kind: string, what: () => string | undefined): Promise<void> {
    await this.#sim.runUntil(() => what() === undefined, convergesWithinMs);
    const wrong = what();
    if (wrong !== undefined) this.#violation(kind, wrong);
  }

  #plan(fault: Fault): void {
    this.#sim.schedule(fault.atMs, () => this.#faults.run(fault));
    if (!fault.kind.startsWith("store") || fault.forMs < longOutageMs) return;
    this.#sim.schedule(fault.atMs + longOutageMs, () => {
      this.#clients.slowness = fault.forMs / longOutageMs;
    });
    this.#sim.schedule(fault.atMs + fault.forMs - 500, () => {
      this.#clients.slowness = 1;
    });
  }

  async #waitUntilStable(when: string): Promise<void> {
    let checkAtMs = 0;
    const operatorAtMs = this.#sim.nowMs + operatorComesMs;
    const atRest = (): boolean => {
      if (this.#sim.nowMs < checkAtMs) return false;
      checkAtMs = this.#sim.nowMs + checkEveryMs;
      // The last node may have been in the middle of leaving.
      if (this.#cluster.nodes.length === 0) this.#faults.startOne();
      if (this.#sim.nowMs > operatorAtMs) this.#restartSilentNodes();
      if (this.#sim.nowMs > operatorAtMs) this.#addMemory();
      return this.#watchdog.whyUnstable() === undefined;
    };
    if (await this.#sim.runUntil(atRest, stableWithinMs)) return;
    this.#violation(
      "convergence",
      `the cluster did not stabilize ${when} within ${stableWithinMs} ms: ${this.#watchdog.whyUnstable()}`,
    );
  }

  /**
   * Raises the memory limit only on nodes that warn about it. Replicas may be missing for lack of room, but
   * never without a warning.
   */
  #addMemory(): void {
    for (const { cache, memory } of this.#cluster.nodes) {
      if (cache?.status().warnings.some((warning) => warning.includes("has no room for")))
        memory!.limitBytes = enoughBytes;
    }
  }

  /**
   * The others can't distinguish an unobserved crash from a node that is cut off and still serving.
   * Restarting it under the same ID proves that it has stopped.
   */
  #restartSilentNodes(): void {
    for (const { id, dead } of this.#watchdog.published?.members ?? []) {
      const isMissed = dead === "silent" || (dead !== "" && this.#cluster.disks !== undefined);
      if (isMissed && this.#cluster.nodes.every((node) => node.id !== id)) this.#cluster.start(id);
    }
  }

  /**
   * Clients of a failed node may see errors. Other clients may only if the faults exceed what the cluster
   * tolerates.
   */
  #judgeFailure({ client, node, partitions, what, why, fromMs, untilMs }: Failure): void {
    const isExcused = partitions.some((partition) => this.#health.excuses(node, partition, fromMs, untilMs));
    const isFull = why.startsWith("OOM") || why.startsWith("MEMORY_FULL");
    if (!this.#settings.careful || isExcused || (isFull && this.#settings.memoryBytes < enoughBytes)) return;
    const span = `${fromMs.toFixed(0)}..${untilMs.toFixed(0)}`;
    this.#violation(
      "error",
      `${client} at ${node}, ${span}: ${what} in partitions ${partitions} failed with ${why}`,
    );
  }

  /** Whatever has failed, a partition must have a linearizable history unless a map declared it lost. */
  #judgeHistory(): void {
    if (this.#health.overstepped) return;
    const { operations, keys } = this.#clients;
    const kept = operations.filter(({ key }) => !this.#watchdog.lost.has(keys.partitionOfObject(key)));
    const { memoryBytes, eviction } = this.#settings;
    const evicts = memoryBytes < enoughBytes && eviction !== "none";
    for (const history of historiesOf(kept, this.#watchdog.rollbacks, (key) => keys.partitionOfObject(key))) {
      const verdict = checkLinearizability(history, { evicts, slack, stepsMax: judgeStepsMax });
      if (verdict.ok) this.#undecided += verdict.undecided;
      else this.#violation("history", describeVerdict(verdict));
    }
  }

  #violation(kind: string, what: string): void {
    // The store failed together with more nodes than there are replicas, so the agreed state is lost.
    if (this.#health?.overstepped === true && agreementKinds.has(kind)) return;
    // The first few violations are enough for debugging.
    if (this.#violations.length >= violationsMax) return;
    if (this.#violations.some((known) => known.kind === kind && known.what === what)) return;
    this.#violations.push({ kind, what });
    this.#sim.trace("sim", `VIOLATION ${kind}: ${what}`);
  }
}

export function runScenario(seed: number, options: ScenarioOptions = {}): Promise<Report> {
  return new Scenario(seed, options).run();
}

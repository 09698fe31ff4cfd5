/**
 * The harness for failure scenarios: a coordination store, three node processes, continuous client load on
 * all of them, and a final check of what the clients observed.
 */
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, expect } from "vitest";
import { defaultNodeConfig } from "../../../src/config/config.ts";
import type { StatusReport } from "../../../src/reports/report.ts";
import {
  checkLinearizability,
  describeOperation,
  describeVerdict,
  type Operation,
} from "../../simulation/checks/linearizability.ts";
import { Cluster, eventually, type NodeProcess, settled, spread } from "../processes/node-process.ts";
import { startNatsStore, type TestStore } from "../servers/test-store.ts";
import { Ballast } from "./ballast.ts";
import { admissible, type Gap, longestGap } from "./judge.ts";
import { Endpoint, Load } from "./load.ts";
import type { Network } from "./network.ts";

const artefacts = fileURLToPath(new URL("../../../.artefacts", import.meta.url));
const ids = ["node-1", "node-2", "node-3"];
/** A fault-free period that measures the baseline gap on this machine. */
const undisturbedMs = 1_500;
/** The time allowed for full recovery after the last fault. */
const restoredMsMax = 40_000;
/** How long clients keep running after the recovery. */
const afterwardsMs = 500;

/** For scenarios that mostly wait, such as an outage of several leases, and can therefore run side by side. */
export const lightLoad = { partitions: 16, thinkMs: 250 } as const;

export interface StageOptions {
  readonly title: string;
  /** Each partition has one key with two clients. Default: as in the product. */
  readonly partitions?: number;
  /** How long a client thinks between two operations, on average. */
  readonly thinkMs?: number;
  /** Extra entries that clients don't touch, so that a handover or rebuild has data to transfer. */
  readonly ballast?: { readonly entries: number; readonly sizeBytes: number };
  /** No partition may go without an acknowledged operation for longer. */
  readonly gapMsMax: number;
  /** Runs each node and the nats-server in its own network namespace, apart from the clients. */
  readonly network?: Network;
  /** Starts the coordination store, which the stage stops at its end. Default: a nats-server. */
  readonly store?: () => Promise<TestStore>;
  /** The folder in `tests` that contains the scenario. Default: `chaos`. */
  readonly suite?: string;
  /** The program that the initial nodes run. Default: this tree's build. */
  readonly script?: string;
}

type ScenarioOptions = Pick<StageOptions, "title" | "thinkMs">;
type Faults = (stage: Stage) => Promise<readonly NodeProcess[]>;

const partitionsOf = (options: StageOptions): number => options.partitions ?? defaultNodeConfig.partitions;

export class Stage {
  readonly store: TestStore;
  readonly cluster: Cluster;
  readonly endpoints: readonly Endpoint[];
  /** The clients of the current scenario. */
  load: Load;
  #options: StageOptions;
  #loads = 0;
  readonly #ballast: Ballast;
  readonly #processes: NodeProcess[];

  private constructor(options: StageOptions, store: TestStore, cluster: Cluster, nodes: NodeProcess[]) {
    this.#options = options;
    this.store = store;
    this.cluster = cluster;
    this.#processes = nodes;
    this.endpoints = nodes.map((node) => new Endpoint(node));
    this.load = this.#newLoad();
    const { entries, sizeBytes } = options.ballast ?? { entries: 500, sizeBytes: 100 };
    this.#ballast = new Ballast(entries, sizeBytes);
  }

  static async open(options: StageOptions): Promise<Stage> {
    const { network, script } = options;
    const partitions = partitionsOf(options);
    const store = await (options.store?.() ??
      startNatsStore(
        network && { host: network.address("nats"), port: 4222, launcher: network.launcher("nats") },
      ));
    const cluster = new Cluster(store.url, ["--partitions", String(partitions), "--log-level", "debug"]);
    try {
      const start = (id: string): Promise<NodeProcess> =>
        cluster.spawn(id, { ...placeOf(network, id), ...(script && { script }) }).serving();
      const nodes = await Promise.all(ids.map(start));
      const stage = new Stage(options, store, cluster, nodes);
      await stage.#restored(nodes);
      await stage.#ballast.store(nodes);
      return stage;
    } catch (error) {
      await cluster.end();
      await store.stop();
      throw error;
    }
  }

  #newLoad(): Load {
    const { thinkMs = 120 } = this.#options;
    const keyPrefix = `key-${++this.#loads}`;
    return new Load(this.endpoints, {
      partitions: partitionsOf(this.#options),
      keyPrefix,
      keysPerPartition: 1,
      clientsPerKey: 2,
      thinkMs,
    });
  }

  /** Prepares the cluster for another scenario, by restarting the nodes that the last one left dead. */
  async reuse(scenario: ScenarioOptions): Promise<void> {
    this.#options = { ...this.#options, thinkMs: undefined, ...scenario };
    for (const endpoint of this.endpoints) {
      if (endpoint.state === "dead") endpoint.reopen(await this.spawn(endpoint.id).serving());
    }
    await this.#restored(this.nodes);
    this.load = this.#newLoad();
  }

  async close(): Promise<void> {
    this.load.close();
    await this.cluster.end();
    await this.store.stop();
  }

  get nodes(): NodeProcess[] {
    return this.endpoints.map((endpoint) => endpoint.node);
  }

  /** The coordinator's HTTP server. */
  async coordinator(): Promise<Endpoint> {
    const { coordinator } = await eventually(
      () => this.endpoints[0]!.node.status(),
      (status) => this.endpoints.some((endpoint) => endpoint.id === status.coordinator),
      "a coordinator is elected",
    );
    return this.endpoints.find((endpoint) => endpoint.id === coordinator)!;
  }

  async notCoordinator(): Promise<Endpoint> {
    const coordinator = await this.coordinator();
    return this.endpoints.findLast((endpoint) => endpoint !== coordinator)!;
  }

  others(endpoint: Endpoint): Endpoint[] {
    return this.endpoints.filter((other) => other !== endpoint);
  }

  /** Starts an additional node, or restarts one of the original three. */
  spawn(id: string, script?: string): NodeProcess {
    const place = placeOf(this.#options.network, id);
    const node = this.cluster.spawn(id, { ...place, ...(script && { script }) });
    this.#processes.push(node);
    return node;
  }

  /** SIGKILL; its clients go elsewhere. */
  async kill(endpoint: Endpoint): Promise<void> {
    endpoint.state = "dead";
    await endpoint.node.kill();
  }

  /**
   * Starts the clients and runs `faults`, which returns the nodes that should be alive at the end. Then waits
   * for full recovery, and checks and prints what the clients observed.
   */
  async run(faults: () => Promise<readonly NodeProcess[]>): Promise<void> {
    this.load.run();
    const startedAtMs = performance.now();
    await pause(undisturbedMs);
    const faultAtMs = performance.now();
    const { acknowledged } = this.load;
    const usual = longestGap(acknowledged, startedAtMs + undisturbedMs / 3, faultAtMs);
    const nodes = await faults();
    const overAtMs = performance.now();
    await this.#restored(nodes);
    const restoredMs = performance.now() - overAtMs;
    await pause(afterwardsMs);
    const gap = longestGap(acknowledged, faultAtMs, performance.now());
    await this.load.stop();
    await this.#judge(nodes, { usual, gap, restoredMs });
  }

  async #judge(
    nodes: readonly NodeProcess[],
    seen: { usual: Gap; gap: Gap; restoredMs: number },
  ): Promise<void> {
    const { load } = this;
    const before = [...load.history];
    const finals = await load.readAll();
    const lost = [...lostKeys(before, finals), ...(await this.#ballast.missing(nodes))];
    const verdict = checkLinearizability(load.history);
    const { suite = "chaos", title, gapMsMax } = this.#options;
    const { usual, gap, restoredMs } = seen;
    const { excused, late } = load;
    const besides = [
      ...(excused.length > 0 ? [`${excused.length} at the node that failed`] : []),
      ...(late.length > 0 ? [`${late.length} before its partitions had moved`] : []),
    ];
    console.log(
      `${suite}: ${title}: ${load.operations} operations, ${load.errors.length} errors` +
        `${besides.length > 0 ? ` (besides ${besides.join(", ")})` : ""}, ${lost.length} lost, ` +
        `${verdict.ok ? "linearizable" : "NOT LINEARIZABLE"}, longest gap ${Math.round(gap.ms)} ms ` +
        `(partition ${gap.partition}; ${Math.round(usual.ms)} ms without a fault), recovered after ${Math.round(restoredMs)} ms`,
    );
    expect(lost.slice(0, 10)).toEqual([]);
    expect(describeVerdict(verdict)).toBe("linearizable");
    expect(load.errors.slice(0, 10)).toEqual([]);
    expect(gap.ms).toBeLessThan(gapMsMax);
    for (const node of this.#processes) expect(node.events("partitions-lost")).toEqual([]);
  }

  /**
   * Waits until every node reports that all partitions are owned, fully replicated, evenly spread and not
   * moving.
   */
  async #restored(nodes: readonly NodeProcess[]): Promise<void> {
    const partitions = partitionsOf(this.#options);
    const copies = JSON.stringify({ [Math.min(2, nodes.length)]: partitions });
    const isWhole = (status: StatusReport): boolean =>
      status.under_replicated_partitions === 0 &&
      status.copying_partitions === 0 &&
      JSON.stringify(status.copies) === copies &&
      spread(status.members.map((member) => member.partitions)) <= 1 &&
      spread(status.members.map((member) => member.backups)) <= 1;
    for (const node of nodes)
      await eventually(() => node.status(), isWhole, `${node.id} reports no missing replicas`, restoredMsMax);
    await settled(nodes, restoredMsMax);
  }

  /** Saves each process's output and the client history for debugging. Returns the folder. */
  keepLogs(): string {
    const { suite = "chaos", title } = this.#options;
    const folder = join(artefacts, suite, title.replace(/\W+/g, "-"));
    rmSync(folder, { recursive: true, force: true });
    mkdirSync(folder, { recursive: true });
    this.#processes.forEach((node, i) => {
      writeFileSync(join(folder, `${i + 1}.${node.id}.log`), node.stdout + node.stderr);
    });
    writeFileSync(join(folder, "store.log"), this.store.output);
    const { errors, excused, late, history } = this.load;
    for (const [name, lines] of Object.entries({ errors, excused, late }))
      writeFileSync(join(folder, `${name}.log`), lines.join("\n"));
    writeFileSync(join(folder, "history.log"), history.map(describeOperation).join("\n"));
    return folder;
  }
}

async function play(stage: Stage, { suite = "chaos", title }: StageOptions, faults: Faults): Promise<void> {
  try {
    await stage.run(() => faults(stage));
  } catch (error) {
    console.log(`${suite}: ${title}: FAILED; the logs are in ${stage.keepLogs()}`);
    throw error;
  }
}

/** Runs one scenario and always stops its processes. */
export async function onStage(options: StageOptions, faults: Faults): Promise<void> {
  const stage = await Stage.open(options);
  await play(stage, options, faults).finally(() => stage.close());
}

/**
 * Returns a function that runs the scenarios of a suite one after another on the same cluster. They must not add nodes,
 * and the nodes' logs include earlier scenarios. After a failure, the next scenario gets a new cluster.
 */
export function shareStage(common: Omit<StageOptions, keyof ScenarioOptions>) {
  let stage: Stage | undefined;
  afterAll(() => stage?.close());
  return async (scenario: ScenarioOptions, faults: Faults): Promise<void> => {
    const options = { ...common, ...scenario };
    try {
      await stage?.reuse(scenario);
      stage ??= await Stage.open(options);
      await play(stage, options, faults);
    } catch (error) {
      await stage?.close();
      stage = undefined;
      throw error;
    }
  };
}

function lostKeys(
  history: readonly Operation[],
  finals: ReadonlyMap<string, readonly Operation[]>,
): string[] {
  const byKey = new Map<string, Operation[]>([...finals.keys()].map((key) => [key, []]));
  for (const operation of history) byKey.get(operation.key)!.push(operation);
  return [...finals].flatMap(([key, reads]) => {
    const values = admissible(byKey.get(key)!);
    const wrong = reads.filter((read) => read.kind === "get" && !values.has(read.result));
    return wrong.length === 0 ? [] : [`${key} must hold one of ${[...values]}, not ${JSON.stringify(wrong)}`];
  });
}

function placeOf(
  network: Network | undefined,
  id: string,
): { http?: string; args?: string[]; launcher?: string[] } {
  if (network === undefined) return {};
  const host = network.address(id);
  // `--insecure` is needed because the clients connect from another machine.
  return {
    http: `${host}:8080`,
    args: ["--peer-port", `${host}:0`, "--insecure"],
    launcher: network.launcher(id),
  };
}

export function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

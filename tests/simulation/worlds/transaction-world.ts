/**
 * Redis clients at different nodes run commands, pipelines, transactions and scripts across slots, in short rounds with one event
 * each. It checks the guarantee in `docs/reference/redis.md#isolation`: strict serializability, or less in a round with a failure.
 */
import { incompletePartitions } from "../../../src/ring/partition-map/partition-map.ts";
import { isStrictlySerializable, itemsOf, type State } from "../checks/serializability.ts";
import {
  counter,
  describe,
  items,
  lists,
  type Outcome,
  Round,
  sets,
  TransactionClient,
} from "../clients/transaction-client.ts";
import { Cluster, type ClusterNode, leaseMs } from "../cluster.ts";
import { type SimNode, Simulation } from "../fakes/sim-runtime.ts";
import type { Random } from "../random.ts";

/** The last one has pipelines. */
const rounds = 4;
const clientsPerRound = 5;
const actionsPerClient = 7;
const readsPerRound = 40;
const settleMsMax = 60_000;
/** Longer than a transaction waits for one lock while it holds others. */
const pauseMs = 600;
/** Much shorter than a lease, after which even a leaked lock ends. */
const unlockMs = 600;
const announcementMs = 100;
const events = [
  "join",
  "leave",
  "leave",
  "reset",
  "pause",
  "disconnect",
  "kill",
  "kill",
  "stall",
  "stall",
] as const;
type Event = (typeof events)[number];

export class TransactionWorld {
  readonly sim: Simulation;
  readonly #random: Random;
  readonly #cluster: Cluster;
  readonly #clients: SimNode;
  readonly #violations: string[] = [];

  constructor(seed: number) {
    this.sim = new Simulation(seed);
    const random = this.sim.random.fork();
    this.#random = random;
    this.#clients = this.sim.node("clients");
    this.#cluster = new Cluster(this.sim, {
      partitions: random.integer(3, 6),
      backups: random.pick([1, 1, 2]),
      zones: [],
      memoryBytes: 64 * 1024 ** 2,
      eviction: "s3-fifo",
      fsync: random.chance(0.25) ? "everysec" : undefined,
      violation: (kind, what) => this.#violations.push(`${kind}: ${what}`),
    });
    this.#cluster.network.lossAtCrash = 0.5;
  }

  /** Returns the violations. */
  async run(): Promise<readonly string[]> {
    try {
      for (let i = 0; i < 3; i++) this.#start();
      for (let i = 0; i < rounds && this.#violations.length === 0; i++)
        await this.#playRound(i === rounds - 1);
    } catch (error) {
      this.#violations.push(String(error));
    }
    return this.#violations;
  }

  async #playRound(isPipelined: boolean): Promise<void> {
    const { sim } = this;
    const cluster = this.#cluster;
    const event = cluster.nodes.length < 3 ? "join" : this.#random.pick(events);
    await this.#until("the cluster settles", () => this.#isSettled(event !== "join"));
    const round = new Round(this.#random, isPipelined);
    const connect = (i: number): TransactionClient =>
      new TransactionClient(
        cluster,
        this.#clients,
        cluster.up[i % cluster.up.length]!,
        this.#random.fork(),
        round,
      );
    const initial = await sim.settle(connect(0).reset(), settleMsMax);
    const node = event === "join" ? this.#start() : this.#random.pick(cluster.up);
    await this.#until("the node joins", () => node.state === "up");

    const clients = Array.from({ length: clientsPerRound }, (_, i) => connect(i));
    // A node with a disk announces its departure first.
    const left = event === "leave" && cluster.disks !== undefined ? cluster.leave(node, false) : undefined;
    if (left !== undefined) await sim.run(sim.nowMs + this.#random.between(0, announcementMs));

    const reader = connect(this.#random.integer(0, clientsPerRound));
    const finished = Promise.all([
      ...clients.map((client) => client.run(actionsPerClient)),
      // A replica may show the writes of a pipeline in another order.
      reader.read(isPipelined ? 0 : readsPerRound),
    ]);
    // Between the check of a WATCH and its writes is the worst moment, and a short one.
    if (event !== "leave") await sim.runUntil(() => this.#isLocked(counter), this.#random.between(0, 15));
    await sim.run(sim.nowMs + this.#random.between(0, 1));
    sim.trace("fault", `${event} ${node.id}`);
    await this.#inject(event, node, clients);
    await sim.settle(Promise.all([finished, left]), settleMsMax);
    await this.#until("transactions end", () => cluster.up.every(({ cache }) => cache!.transactions.isIdle));
    await this.#until("the cluster recovers", () => this.#isSettled(false));
    await sim.run(sim.nowMs + unlockMs);
    const leaked = Object.keys(initial).filter((key) => this.#isLocked(key));

    const final = await sim.settle(connect(0).snapshot(), settleMsMax);
    sim.trace("client", `final state ${JSON.stringify(final)}`);
    const { outcomes } = round;
    const failed = event === "kill" || event === "stall" ? node : undefined;
    const found = [
      ...leaked.map((key) => `${key} is still locked`),
      ...outcomes.filter((one) => !isAllowed(one, failed)).map((one) => `unexpected: ${describe(one)}`),
      ...miscountedWrites(outcomes, final),
      ...lostUpdates(outcomes, final),
      ...misplacedItems(outcomes, final),
    ];
    const history = outcomes.filter(({ kind, error }) => kind !== "oversized" && error === undefined);
    if (failed === undefined && !isStrictlySerializable(initial, history, final))
      found.push("no serial order explains the history");
    this.#violations.push(...found.map((what) => `${event} ${node.id}: ${what}`));
  }

  async #inject(event: Event, node: ClusterNode, clients: readonly TransactionClient[]): Promise<void> {
    const { sim } = this;
    const cluster = this.#cluster;
    if (event === "leave") await sim.settle(cluster.leave(node), settleMsMax);
    else if (event === "kill") cluster.kill(node);
    else if (event === "reset") for (const { id } of cluster.up) cluster.network.reset(node.id, id);
    else if (event === "disconnect") for (const client of clients.slice(2)) client.disconnect();
    else if (event !== "join") {
      node.process.pause();
      await sim.run(sim.nowMs + (event === "pause" ? pauseMs : leaseMs * this.#random.between(1, 2)));
      node.process.resume();
    }
  }

  /** Restarts a node that is gone, so that the cluster doesn't wait for its disk. Otherwise adds one. */
  #start(): ClusterNode {
    const isRunning = (host: number): boolean => this.#cluster.nodes.some(({ id }) => id === `n${host}`);
    let host = 1;
    while (isRunning(host)) host++;
    return this.#cluster.start(`n${host}`);
  }

  #isLocked(key: string): boolean {
    return this.#cluster.up.some(({ cache }) => cache!.transactions.isLocked(Buffer.from(key)));
  }

  #isSettled(needsReplicas: boolean): boolean {
    const { nodes } = this.#cluster;
    return nodes.every(({ state, cache }) => {
      if (state !== "up") return false;
      const { map, mayServe } = cache!.ring;
      if (
        !mayServe ||
        map.members.filter(({ dead }) => dead === "").length !== nodes.length ||
        map.assignments.length === 0
      )
        return false;
      return !needsReplicas || incompletePartitions(map).length === 0;
    });
  }

  async #until(what: string, isReached: () => boolean): Promise<void> {
    if (!isReached() && !(await this.sim.runUntil(isReached, settleMsMax)))
      throw new Error(`timed out waiting until ${what}`);
  }
}

/** Whether the client may see this success or error. */
function isAllowed(outcome: Outcome, failed: ClusterNode | undefined): boolean {
  const { kind, error, replies, node } = outcome;
  if (error === undefined) return kind !== "oversized" || replies === undefined;
  if (error === "ABORTED" || node === failed) return true;
  if (isUncertain(outcome)) return failed !== undefined && kind !== "resumable";
  return kind === "oversized" && error.includes("OPERATION_TOO_LARGE");
}

function isUncertain({ error, replies }: Outcome): boolean {
  return error === undefined ? replies === undefined : /\bmay\b/.test(error);
}

/** A success wrote exactly once, an uncertain outcome at most once, and any other error not at all. */
function* miscountedWrites(outcomes: readonly Outcome[], final: State): Generator<string> {
  for (const outcome of outcomes) {
    const allowed = isUncertain(outcome) ? [0, 1] : [outcome.error === undefined ? 1 : 0];
    for (const [, key, id] of outcome.commands.filter(([name]) => name === "APPEND")) {
      const count = String(final[key!]).split(id!).length - 1;
      if (!allowed.includes(count)) yield `${key} was written ${count} times by ${describe(outcome)}`;
    }
  }
}

function* lostUpdates(outcomes: readonly Outcome[], final: State): Generator<string> {
  const committed = outcomes
    .flatMap(({ commands, replies }) => (replies === undefined ? [] : commands))
    .filter(([name, key]) => name === "SET" && key === counter)
    .map(([, , value]) => Number(value));
  if (new Set(committed).size < committed.length || Number(final[counter]) < Math.max(...committed))
    yield `the counter is ${final[counter]} after commits of ${committed}`;
}

/** No item is lost, and only a move with an uncertain outcome may duplicate one. */
function* misplacedItems(outcomes: readonly Outcome[], final: State): Generator<string> {
  const uncertain = outcomes.filter(isUncertain).flatMap(({ commands }) => commands);
  for (const keys of [lists, sets]) {
    const found = keys.flatMap((key) => itemsOf(final, key));
    const duplicatesMax = uncertain.filter(([, , to]) => keys.includes(to!)).length;
    if (items.some((item) => !found.includes(item)) || found.length > items.length + duplicatesMax)
      yield `${keys} hold ${found}`;
  }
}

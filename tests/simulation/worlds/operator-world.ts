/**
 * A cluster in the hands of an operator, who rolls back folders and NATS, forgets volumes, resizes, pauses and kills, and follows
 * the advice of refused nodes. No action may destroy the last copy of an acknowledged write, and most may lose nothing at all.
 */
import { forgetMethod } from "../../../src/ring/coordinator/coordinator-calls.ts";
import { isAtRest, livingMembers } from "../../../src/ring/partition-map/partition-map.ts";
import { requestRecovery } from "../../../src/ring/recovery/request-recovery.ts";
import { atticFilesOf } from "../checks/disk-contents.ts";
import { Ledger } from "../checks/operator-ledger.ts";
import { Cluster } from "../cluster.ts";
import { SimCoordination } from "../fakes/sim-coordination.ts";
import type { SimDisk } from "../fakes/sim-disk.ts";
import { Simulation } from "../fakes/sim-runtime.ts";
import type { Random } from "../random.ts";

const rounds = 3;
const memoryBytes = 16 * 1024 ** 2;
const settleMsMax = 90_000;

/** `exact`: everything is served afterwards. `clean`: the attics stay as they are, too. `lossy`: data may only be on a disk. */
type Outcome = "clean" | "exact" | "lossy";
type Action = () => Outcome | Promise<Outcome>;

interface Snapshot {
  readonly folders: ReadonlyMap<string, SimDisk>;
  rollBackStore(): void;
}

export class OperatorWorld {
  readonly sim: Simulation;
  readonly #random: Random;
  readonly #cluster: Cluster;
  readonly #ledger: Ledger;
  readonly #violations: string[] = [];
  readonly #snapshots: Snapshot[] = [];
  #refusals: { id: string; message: string }[] = [];
  #ids: string[] = [];
  #hosts = 0;
  /** The last node to end may have been the only one with the latest writes. */
  #wasStaggered = false;

  constructor(seed: number) {
    this.sim = new Simulation(seed);
    const random = this.sim.random.fork();
    this.#random = random;
    const fsync = random.chance(0.15) ? undefined : random.pick(["always", "everysec"] as const);
    this.#cluster = new Cluster(this.sim, {
      partitions: 4,
      backups: random.pick(fsync ? [0, 1, 1, 1, 1, 2] : [1, 1, 2]),
      zones: [],
      memoryBytes,
      eviction: "s3-fifo",
      fsync,
      refused: (id, message) => this.#refusals.push({ id, message }),
      violation: (kind, what) => this.#violations.push(`${kind}: ${what}`),
    });
    this.#ledger = new Ledger(this.#cluster, random);
    for (let count = random.pick(fsync ? [1, 2, 3, 3, 3, 4] : [3, 4]); count > 0; count--) this.#addHost();
  }

  /** Returns the violations. */
  async run(): Promise<string[]> {
    try {
      await this.#startAndCheck("clean");
      for (let round = 0; round < rounds; round++) await this.#round();
    } catch (error) {
      this.#violations.push(String(error));
    }
    return this.#violations;
  }

  async #round(): Promise<void> {
    await this.#ledger.write();
    if (this.#cluster.disks === undefined) return this.#startAndCheck(await this.#pauseSeveral());
    this.#takeSnapshot();
    await this.#ledger.write();
    if (this.#random.chance(0.3)) return this.#startAndCheck(await this.#act(this.#whileRunning));
    const ended = await this.#endAll();
    const outcome = await this.#act(this.#duringOutage);
    const isCombined = this.#random.chance(0.25) && this.#cluster.nodes.length === 0;
    if (isCombined) await this.#act(this.#duringOutage);
    await this.#startAndCheck(isCombined || ended === "lossy" ? "lossy" : outcome);
  }

  #act(actions: Record<string, Action>): Outcome | Promise<Outcome> {
    const name = this.#random.pick(Object.keys(actions));
    this.sim.trace("operator", name);
    return actions[name]!();
  }

  readonly #whileRunning: Record<string, Action> = {
    "pauses several nodes": () => this.#pauseSeveral(),
    "adds a node": () => {
      this.#addHost();
      return "clean";
    },
    "drains a node": async (): Promise<Outcome> => {
      if (this.#ids.length === 1) return "clean";
      const node = this.#random.pick(this.#cluster.up);
      this.#ids = this.#ids.filter((id) => id !== node.id);
      await this.sim.settle(this.#cluster.leave(node), settleMsMax);
      return "clean";
    },
    "kills a node under load": async (): Promise<Outcome> => {
      await this.#beginWrites();
      this.#cluster.kill(this.#random.pick(this.#cluster.up));
      await this.#wait(0, 3_000);
      return "clean";
    },
    "restarts a node on an old or empty folder": () => {
      const node = this.#random.pick(this.#cluster.up);
      this.#cluster.kill(node);
      const old = this.#random.pick(this.#snapshots).folders.get(node.id);
      this.#cluster.disks!.replace(node.id, this.#random.chance(0.5) ? old?.snapshot() : undefined);
      return this.#isReplicated ? "exact" : "lossy";
    },
    "restarts with too little memory, then with enough": async (): Promise<Outcome> => {
      await this.sim.settle(this.#ledger.create(40, 4_000), settleMsMax);
      const used = Math.max(...this.#cluster.up.map(({ cache }) => cache!.stats().memory_bytes));
      this.#killAll();
      this.#cluster.memoryBytes = Math.floor(0.7 * used);
      await this.#startAndCheck("clean");
      this.#killAll();
      this.#cluster.memoryBytes = memoryBytes;
      return "clean";
    },
  };

  readonly #duringOutage: Record<string, Action> = {
    "changes nothing": () => "clean",
    "kills a node during its startup": () => this.#killDuringStartup(),
    "empties NATS": () => {
      this.#cluster.store.wipe();
      return "clean";
    },
    "empties NATS and starts a new node first": async (): Promise<Outcome> => {
      this.#cluster.store.wipe();
      const id = this.#addHost();
      await this.#start([id]);
      await this.#ledger.aside(() => this.#ledger.write());
      return "exact";
    },
    "rolls NATS back": () => {
      this.#random.pick(this.#snapshots).rollBackStore();
      return "exact";
    },
    "restores one folder from the latest snapshot": () => {
      this.#restore([this.#random.pick(this.#ids)], this.#snapshots.at(-1)!);
      return this.#isReplicated && !this.#wasStaggered ? "exact" : "lossy";
    },
    "restores one folder from any snapshot and starts that node long before the others":
      async (): Promise<Outcome> => {
        const id = this.#random.pick(this.#ids);
        this.#restore([id], this.#random.pick(this.#snapshots));
        const durable = await this.#ledger.durableKeys();
        this.#cluster.start(id);
        await this.#wait(5_000, 15_000);
        await this.#ledger.checkDurable(durable, false);
        return "lossy";
      },
    "restores all folders": () => {
      this.#restore(this.#ids, this.#random.pick(this.#snapshots));
      return "lossy";
    },
    "starts once without the folders": async (): Promise<Outcome> => {
      this.#cluster.usesDisks = false;
      await this.#runOnce();
      this.#cluster.usesDisks = true;
      return "lossy";
    },
    "starts once on empty volumes": async (): Promise<Outcome> => {
      const disks = this.#cluster.disks!;
      const folders = new Map(this.#ids.map((id) => [id, disks.of(id)]));
      for (const id of this.#ids) disks.replace(id, undefined);
      await this.#runOnce();
      this.#restore(this.#ids, { folders });
      return "lossy";
    },
  };

  get #isReplicated(): boolean {
    return this.#cluster.replicaCount > 0 && this.#ids.length > 1;
  }

  #addHost(): string {
    this.#ids.push(`n${++this.#hosts}`);
    return this.#ids.at(-1)!;
  }

  #wait(minMs: number, maxMs: number): Promise<void> {
    return this.sim.run(this.sim.nowMs + this.#random.between(minMs, maxMs));
  }

  #takeSnapshot(): void {
    const { disks, store } = this.#cluster;
    const folders = new Map(this.#ids.map((id) => [id, disks!.of(id).snapshot()]));
    this.#snapshots.push({ folders, rollBackStore: store.snapshot() });
  }

  #restore(ids: readonly string[], { folders }: Pick<Snapshot, "folders">): void {
    for (const id of ids) this.#cluster.disks!.replace(id, folders.get(id)?.snapshot());
  }

  /** Leaves writes in flight. */
  #beginWrites(): Promise<void> {
    this.#ledger.create(4).catch(() => undefined);
    return this.#wait(0, 2);
  }

  async #pauseSeveral(): Promise<Outcome> {
    await this.#beginWrites();
    for (const { process } of this.#cluster.up.filter(() => this.#random.chance(0.7))) {
      this.sim.schedule(this.#random.between(0, 1_500), () => process.pause());
      this.sim.schedule(this.#random.between(6_000, 14_000), () => process.resume());
    }
    await this.#wait(15_000, 15_000);
    return "exact";
  }

  #killAll(): void {
    for (const node of this.#cluster.nodes) this.#cluster.kill(node);
  }

  async #endAll(): Promise<Outcome> {
    const { disks } = this.#cluster;
    const how = this.#random.pick(["kill", "stop", "power"]);
    this.sim.trace("operator", `stops all nodes: ${how}`);
    this.#wasStaggered = this.#random.chance(0.3);
    if (this.#wasStaggered) await this.#endOneByOne(how === "stop");
    await this.#beginWrites();
    const { up } = this.#cluster;
    if (how === "stop")
      await this.sim.settle(Promise.all(up.map((node) => this.#cluster.leave(node, false))), settleMsMax);
    this.#killAll();
    if (how === "power") for (const id of this.#ids) disks!.cutPower(id);
    await this.#wait(100, 200);
    return how === "power" && disks!.fsync !== "always" ? "lossy" : "clean";
  }

  /** Ends all nodes but one, with writes and failovers in between. */
  async #endOneByOne(isGraceful: boolean): Promise<void> {
    while (this.#cluster.up.length > 1) {
      const node = this.#random.pick(this.#cluster.up);
      await this.#beginWrites();
      if (isGraceful) await this.sim.settle(this.#cluster.leave(node, false), settleMsMax);
      else this.#cluster.kill(node);
      await this.#wait(0, 2_000);
    }
  }

  /** Kills all nodes after a random disk operation during startup or just after the join. */
  async #killDuringStartup(): Promise<Outcome> {
    const durable = await this.#ledger.durableKeys();
    const disk = this.#cluster.disks!.of(this.#random.pick(this.#ids));
    const last = disk.calls + this.#random.integer(1, 200);
    for (const id of this.#ids) this.#cluster.start(id);
    await this.sim.runUntil(() => disk.calls >= last, 20_000);
    this.#killAll();
    await this.#wait(100, 200);
    await this.#ledger.checkDurable(durable, false);
    return "exact";
  }

  async #runOnce(): Promise<void> {
    await this.#start(this.#ids);
    await this.#ledger.aside(() => this.#ledger.write());
    this.#killAll();
  }

  async #startAndCheck(outcome: Outcome): Promise<void> {
    const attics = (): string => String(this.#cluster.disks?.all.flatMap(atticFilesOf));
    const [durable, atticsBefore] = [await this.#ledger.durableKeys(), attics()];
    await this.#start(this.#ids);
    // Allow time for evictions and for the removal of surplus replicas.
    await this.#wait(1_500, 1_500);
    await this.#ledger.checkServed(outcome !== "lossy");
    await this.#ledger.checkDurable(durable, true);
    if (outcome === "clean" && attics() !== atticsBefore)
      throw new Error(`a routine event filled the attic: ${attics()}`);
  }

  /** Starts those that aren't running, and follows the runbook until they serve every partition. The cluster restarts refused nodes. */
  async #start(ids: readonly string[]): Promise<void> {
    for (let attempt = 0; attempt < 5; attempt++) {
      this.#refusals = [];
      for (const id of ids) if (!this.#cluster.nodes.some((node) => node.id === id)) this.#cluster.start(id);
      const isRefused = (): boolean =>
        this.#refusals.length > new Set(this.#refusals.map(({ id }) => id)).size;
      for (const untilMs = this.sim.nowMs + settleMsMax; this.sim.nowMs < untilMs && !isRefused();) {
        await this.#wait(200, 200);
        if (this.#isSettled()) return;
      }
      await this.#followRunbook();
    }
    throw new Error("the cluster doesn't recover");
  }

  #isSettled(): boolean {
    const { nodes } = this.#cluster;
    return nodes.every(({ cache }) => {
      if (cache?.ring.isMember !== true) return false;
      const { map } = cache.ring;
      return livingMembers(map).length === nodes.length && isAtRest(map);
    });
  }

  async #followRunbook(): Promise<void> {
    const { clusterName, store, up } = this.#cluster;
    const ring = up[0]?.cache?.ring;
    const refusal = this.#refusals[0]?.message;
    if (ring !== undefined && refusal === undefined) {
      this.sim.trace("operator", "recover --accept-loss");
      const dead = ring.map.members.filter((member) => member.dead !== "");
      for (const member of dead)
        await this.sim.settle(ring.call(ring.coordinator, forgetMethod, member), settleMsMax);
      return;
    }
    const advice = refusal ?? this.sim.lines.findLast((line) => line.includes("restore-waits")) ?? "";
    const cluster = /cluster ([0-9a-f]{16})/.exec(advice)?.[1];
    if (cluster === undefined) throw new Error("no node starts, and none prints a recovery command");
    this.sim.trace("operator", `recover --cluster ${cluster}`);
    this.#killAll();
    await this.#wait(100, 200);
    const coordination = new SimCoordination(this.sim.node("operator"), store, { requestTimeoutMs: 600 });
    await this.sim.settle(requestRecovery(coordination, clusterName, cluster), settleMsMax);
  }
}

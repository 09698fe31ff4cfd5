/**
 * Reads under a lease, and at replicas, while exactly those nodes are cut off or slow that a rule is about. Random faults
 * rarely hit a reader together with its sponsors. The seed selects the race.
 */
import type { Cache } from "../../../src/library/cache.ts";
import { isAtRest, livingMembers } from "../../../src/ring/partition-map/partition-map.ts";
import { PeerKind } from "../../../src/ring/rpc/peer-kinds.ts";
import { Cluster, type ClusterNode } from "../cluster.ts";
import { Simulation } from "../fakes/sim-runtime.ts";

const members = 7;
const timeoutMs = 60_000;
const key = "key";

/** One partition, and a reader that holds no copy of it. */
class Race {
  readonly sim: Simulation;
  readonly cluster: Cluster;
  readonly violations: string[] = [];
  owner!: ClusterNode;
  replica!: ClusterNode;
  reader!: ClusterNode;
  /** A member that holds no copy either. */
  writer!: ClusterNode;
  readonly #sponsors = new Set<string>();
  #acknowledged = 0;

  constructor(seed: number, threads: boolean) {
    this.sim = new Simulation(seed);
    this.cluster = new Cluster(this.sim, {
      ...{ partitions: 1, backups: 1, zones: [], memoryBytes: 2 ** 24, eviction: "s3-fifo" },
      ...{ near: "linearizable", threads, blockedChance: 0 },
      violation: (kind, what) => this.violations.push(`${kind}: ${what}`),
    });
  }

  /** The members that the reader has asked for its lease. */
  get sponsors(): ClusterNode[] {
    return this.cluster.up.filter(({ id }) => this.#sponsors.has(id));
  }

  async start(): Promise<void> {
    const nodes = Array.from({ length: members }, (_, i) => this.cluster.start(`n${i + 1}`));
    const isSettled = ({ cache }: ClusterNode): boolean =>
      cache !== undefined && isAtRest(cache.ring.map) && livingMembers(cache.ring.map).length === members;
    await this.sim.runUntil(() => nodes.every(isSettled), timeoutMs);
    const { owner, replicas } = nodes[0]!.cache!.ring.map.assignments[0]!;
    this.owner = nodes.find(({ id }) => id === owner)!;
    this.replica = nodes.find(({ id }) => id === replicas[0])!;
    const others = nodes.filter((node) => node !== this.owner && node !== this.replica);
    this.reader = others.pop()!;
    const { peers } = this.reader.cache!.ring;
    const call = peers.call.bind(peers);
    peers.call = (...args) => {
      if (args[1] === PeerKind.renewal) this.#sponsors.add(args[0].id);
      call(...args);
    };
    await this.settle(this.owner.library!.set(key, "0", { tags: ["tag"] }));
    await this.read(this.reader.library!, 2_000 + this.sim.random.between(0, 400));
    this.writer = others.find((node) => !this.sponsors.includes(node))!;
  }

  settle<T>(work: Promise<T>): Promise<T> {
    return this.sim.settle(work, timeoutMs);
  }

  wait(ms: number): Promise<void> {
    return this.sim.run(this.sim.nowMs + ms);
  }

  cut(a: ClusterNode, b: ClusterNode): void {
    this.cluster.network.cutOneWay(a.id, b.id);
    this.cluster.network.cutOneWay(b.id, a.id);
  }

  expect(found: unknown, wanted: unknown, what: string): void {
    if (found !== wanted) this.violations.push(`${what}: ${found} instead of ${wanted}`);
  }

  /** Reads the key every 10 ms. No read may miss a write that was acknowledged before it began. */
  async read(cache: Cache, forMs: number): Promise<void> {
    for (let ms = 0; ms < forMs; ms += 10) {
      const floor = this.#acknowledged;
      const check = (value: unknown): void => this.expect(Number(value) >= floor, true, "stale-read");
      cache.get(key).then(check, () => {});
      await this.wait(10);
    }
  }

  async writeWhileReading(cache: Cache = this.reader.library!, forMs = 2_000): Promise<void> {
    const value = this.#acknowledged + 1;
    const acknowledged = (): number => (this.#acknowledged = value);
    this.writer.library!.set(key, String(value)).then(acknowledged, () => {});
    await this.read(cache, forMs);
  }

  /** Pauses the owner for a while. Returns a cache that has nothing in its near cache. */
  besidePausedOwner(): Cache {
    this.owner.process.pause();
    this.sim.schedule(600, () => this.owner.process.resume());
    return this.writer.library!;
  }
}

const races: Record<string, (race: Race) => Promise<void>> = {
  async "the owner can't reach the reader"(race) {
    race.cut(race.owner, race.reader);
    await race.writeWhileReading();
  },
  async "the reader hears only one of its sponsors"(race) {
    race.cut(race.owner, race.reader);
    race.cut(race.reader, race.sim.random.pick(race.sponsors));
    await race.writeWhileReading();
  },
  async "the reader changes its sponsors, and can't tell the owner"(race) {
    race.cut(race.owner, race.reader);
    const leaving = race.sponsors.filter((node) => node !== race.owner && node !== race.replica);
    await race.settle(Promise.all(leaving.map((node) => race.cluster.leave(node))));
    await race.wait(700);
    await race.writeWhileReading();
  },
  async "the sponsors crash just before their note"(race) {
    race.cluster.cutFromStore(race.reader.id);
    race.cut(race.owner, race.reader);
    const crashing = race.sponsors.filter((node) => node !== race.owner && node !== race.replica);
    for (const node of crashing) race.sim.schedule(145, () => race.cluster.kill(node));
    await race.writeWhileReading();
  },
  async "the owner crashes, and the reader hears only its sponsors"(race) {
    race.cluster.cutFromStore(race.reader.id);
    race.cut(race.replica, race.reader);
    race.cluster.kill(race.owner);
    await race.writeWhileReading();
  },
  async "a replica doesn't learn that it was dropped"(race) {
    const { cluster, owner, replica } = race;
    await race.read(replica.library!, 500);
    race.cut(owner, replica);
    // Its lease in the store must outlast the drop.
    race.sim.schedule(race.sim.random.between(1_500, 3_000), () => cluster.cutFromStore(replica.id));
    await race.writeWhileReading(replica.library!, 7_000);
  },
  async "a late read follows the caller's write"(race) {
    const cache = race.besidePausedOwner();
    const [, value] = await race.settle(Promise.all([cache.set(key, "1"), cache.get(key)]));
    race.expect(value, "1", "order");
  },
  async "a late read follows the caller's invalidation"(race) {
    const cache = race.besidePausedOwner();
    const [, value] = await race.settle(Promise.all([cache.invalidateTag("tag"), cache.get(key)]));
    race.expect(value, undefined, "order");
  },
  async "a late read precedes the caller's write"(race) {
    const { cluster, owner, writer } = race;
    await race.settle(writer.library!.set("unread", "0"));
    cluster.network.cutOneWay(owner.id, writer.id);
    race.sim.schedule(300, () => cluster.network.heal());
    const calls = [writer.library!.get("unread"), writer.library!.set("unread", "1")];
    race.expect((await race.settle(Promise.all(calls)))[0], "0", "order");
  },
  async "the owner grants a load that a replica has answered"(race) {
    await race.settle(race.writer.library!.set("brief", "0", { ttl: "400ms" }));
    const cache = race.besidePausedOwner();
    race.expect(await race.settle(cache.getOrSet("brief", () => "1")), "0", "hit");
    await race.wait(1_000);
    let value: unknown;
    void race.reader.library!.getOrSet("brief", () => "2").then((loaded) => (value = loaded));
    await race.wait(500);
    race.expect(value, "2", "load");
  },
  async "a hit waits for its lease, and precedes the caller's write"(race) {
    const cache = race.reader.library!;
    race.reader.process.pause();
    await race.wait(700);
    const calls = [cache.get(key), cache.set(key, "1")];
    race.reader.process.resume();
    race.expect((await race.settle(Promise.all(calls)))[0], "0", "order");
  },
  async "a marker hasn't reached the replica"(race) {
    const { cluster, owner, replica } = race;
    await race.settle(owner.library!.set("unread", "0"));
    cluster.network.cutOneWay(owner.id, replica.id);
    void owner.library!.clear().catch(() => {});
    await race.wait(race.sim.random.pick([0, 1, 20]));
    let isGone = false;
    void owner.library!.has("unread").then(
      (has) => (isGone = !has),
      () => {},
    );
    await race.wait(100);
    cluster.kill(owner);
    if (isGone) race.expect(await race.settle(race.writer.library!.get("unread")), undefined, "revived");
  },
  async "the owner crashes, and a client hasn't seen the new map"(race) {
    const client = race.cluster.start("c1", "client");
    await race.sim.runUntil(() => client.state === "up", timeoutMs);
    await race.read(client.library!, 1_000);
    race.cluster.cutFromStore(client.id);
    race.cluster.kill(race.owner);
    await race.writeWhileReading(client.library!);
  },
  async "the owner hands over, and the reader hasn't seen the new map"(race) {
    const { cluster, owner, reader, writer } = race;
    cluster.cutFromStore(reader.id);
    void owner.cache!.evacuate();
    await race.sim.runUntil(() => writer.cache!.ring.nodeForPartition(0) !== owner.id, timeoutMs);
    await race.writeWhileReading();
  },
  async "the owner hands over, and its successor is paused"(race) {
    const { cluster, owner, writer } = race;
    const assignment = () => owner.cache!.ring.map.assignments[0]!;
    await race.settle(writer.library!.set("unread", "0"));
    void owner.cache!.evacuate();
    await race.sim.runUntil(() => assignment().owner !== owner.id, timeoutMs);
    const successor = cluster.up.find(({ id }) => id === assignment().owner)!;
    successor.process.pause();
    for (const id of assignment().replicas)
      if (id !== owner.id) race.cut(owner, cluster.up.find((node) => node.id === id)!);
    let value: unknown;
    void owner.library!.get("unread").then((found) => (value = found));
    await race.wait(400);
    race.expect(value, "0", "read");
    successor.process.resume();
    await race.writeWhileReading(owner.library!);
  },
  async "a replica is cut off from all members"(race) {
    const { cluster, replica } = race;
    cluster.cutFromStore(replica.id);
    for (const node of cluster.up) if (node !== replica) race.cut(node, replica);
    await race.writeWhileReading(replica.library!, 7_000);
  },
};

export const leaseRaceCount: number = Object.keys(races).length;

/** Resolves with the violations found. Successive rounds of all races alternate the placement of the nodes. */
export async function leaseRaces(seed: number): Promise<string[]> {
  const [name, run] = Object.entries(races)[(seed - 1) % leaseRaceCount]!;
  const race = new Race(seed, Math.floor((seed - 1) / leaseRaceCount) % 2 === 1);
  await race.start();
  await run(race);
  return race.violations.map((violation) => `${name}: ${violation}`);
}

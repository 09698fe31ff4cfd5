/** Tests of map restoration in a running ring, where some nodes know newer maps than others or are unreachable. */
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { FaultyBucket } from "../../../tests/support/ring/faulty-bucket.ts";
import { defaultNodeConfig } from "../../config/config.ts";
import type { Bucket, Coordination } from "../../coordination/coordination.ts";
import { MemoryCoordination, MemoryStore } from "../../coordination/memory.ts";
import { MemoryTransport } from "../../peers/memory-transport.ts";
import type { ByteStream, Listener, StreamHandlers, Transport } from "../../peers/transport.ts";
import type { Log } from "../../telemetry/log.ts";
import { Membership } from "../membership/membership.ts";
import { encodeMap } from "../partition-map/map-wire.ts";
import type { PartitionMap } from "../partition-map/partition-map.ts";
import { Ring } from "../ring.ts";

const { leaseMs } = defaultNodeConfig;
const partitions = 8;

let runtime: ManualRuntime;
let store: MemoryStore;
let network: MemoryTransport;
let nodes: Node[];

/** One node's network. While it is cut, traffic is silently dropped. */
class Cable implements Transport {
  cut = false;

  listen(host: string, port: number, accept: (stream: ByteStream) => StreamHandlers): Promise<Listener> {
    return network.listen(host, port, (stream) => this.#over(accept(this.#under(stream))));
  }

  connect(host: string, port: number, handlers: StreamHandlers): ByteStream {
    return this.#under(network.connect(host, port, this.#over(handlers)));
  }

  #over(handlers: StreamHandlers): StreamHandlers {
    return {
      open: () => this.cut || handlers.open?.(),
      data: (bytes) => {
        if (!this.cut) handlers.data(bytes);
      },
      close: (reason) => handlers.close(reason),
    };
  }

  #under(stream: ByteStream): ByteStream {
    return {
      write: (parts, written) => {
        if (!this.cut) stream.write(parts, written);
      },
      pause: () => stream.pause(),
      resume: () => stream.resume(),
      end: () => stream.end(),
      destroy: () => stream.destroy(),
      get queuedBytes() {
        return stream.queuedBytes;
      },
      remote: stream.remote,
    };
  }
}

class FaultyCoordination implements Coordination {
  readonly name = "the faulty store";
  readonly watchFailure = "";
  readonly location = "memory";
  readonly buckets: FaultyBucket[] = [];
  status: Coordination["status"] = "connected";
  readonly #inner = new MemoryCoordination(store);

  async openBucket(name: string): Promise<Bucket> {
    const bucket = new FaultyBucket(await this.#inner.openBucket(name));
    this.buckets.push(bucket);
    return bucket;
  }

  readonly endpoint: Coordination["endpoint"] = { server: "memory", isOnly: true };
  answerAs: Coordination["answerAs"] = (name) => this.#inner.answerAs(name);
  seek: Coordination["seek"] = (name) => this.#inner.seek(name);
  localHost: Coordination["localHost"] = () => this.#inner.localHost();

  onStatus(): () => void {
    return () => {};
  }

  close(): Promise<void> {
    return this.#inner.close();
  }
}

class Node {
  readonly id: string;
  readonly cable = new Cable();
  readonly coordination = new FaultyCoordination();
  readonly events: string[] = [];
  ring!: Ring;

  constructor(id: string) {
    this.id = id;
  }

  join(): Promise<Ring> {
    const note = (fields: object): void => {
      if ("event" in fields) this.events.push(String(fields.event));
    };
    const log: Log = { debug: () => {}, info: () => {}, warn: note, error: note };
    return Ring.join({
      config: {
        ...defaultNodeConfig,
        node: this.id,
        partitions,
        backups: 0,
        peerHost: "h",
        advertiseHost: "h",
      },
      coordination: this.coordination,
      runtime,
      transport: this.cable,
      log,
    }).then((ring) => {
      this.ring = ring;
      return ring;
    });
  }

  get map(): PartitionMap {
    return this.ring.map;
  }

  /** Blocks both the store's watch updates and its replies. */
  set storeCut(cut: boolean) {
    for (const bucket of this.coordination.buckets) {
      bucket.cutOff = cut;
      bucket.deaf = cut;
    }
    this.coordination.status = cut ? "disconnected" : "connected";
  }

  /** Blocks the store's watch updates. */
  set deaf(deaf: boolean) {
    for (const bucket of this.coordination.buckets) bucket.deaf = deaf;
  }
}

beforeEach(() => {
  runtime = new ManualRuntime();
  store = new MemoryStore(runtime);
  network = new MemoryTransport(runtime);
  nodes = [];
});

afterEach(async () => {
  const stopped = Promise.all(nodes.map(({ ring }) => ring?.stop()));
  await runtime.advance(5_000);
  await stopped;
});

async function start(id: string, withinMs = 500): Promise<Node> {
  const node = new Node(id);
  nodes.push(node);
  const joined = node.join();
  await runtime.advance(withinMs);
  await joined;
  return node;
}

async function threeNodes(): Promise<[Node, Node, Node]> {
  const three: [Node, Node, Node] = [await start("a"), await start("b"), await start("c")];
  await until(() => isSettled(...three), 5_000, "the ring is settled");
  return three;
}

function isSettled(...some: Node[]): boolean {
  const owned = some.flatMap(({ ring }) => ring.ownedPartitions()).sort((x, y) => x - y);
  return (
    some.every(({ map }) => map.epoch === some[0]!.map.epoch && map.members.length === some.length) &&
    owned.join() === Array.from({ length: partitions }, (_, i) => i).join()
  );
}

/** Returns the elapsed milliseconds. */
async function until(condition: () => boolean, timeoutMs: number, what: string): Promise<number> {
  const sinceMs = runtime.nowMs;
  while (!condition()) {
    if (runtime.nowMs - sinceMs > timeoutMs) throw new Error(`not within ${timeoutMs} ms: ${what}`);
    await runtime.advance(20);
  }
  return runtime.nowMs - sinceMs;
}

const isBack = (node: Node): boolean => node.map.history!.restoredFrom > 0;
const owners = (map: PartitionMap): string =>
  map.assignments.map((assignment) => `${assignment.owner}@${assignment.ownershipEpoch}`).join(" ");
const has = (node: Node, event: string): boolean => node.events.includes(event);

/** Publishes a map in which every assignment has a new term, as a planner would. Only `by` receives it. */
async function publishUnheard(by: Node, ...others: Node[]): Promise<void> {
  for (const node of others) node.deaf = true;
  const bucket = by.coordination.buckets.find(({ name }) => name.endsWith("-ring"))!;
  const entry = (await bucket.get("table"))!;
  const { map } = by;
  const epoch = map.epoch + 1;
  const assignments = map.assignments.map((assignment) => ({
    ...assignment,
    owner: by.id,
    term: epoch,
    ownershipEpoch: epoch,
  }));
  await bucket.update("table", encodeMap({ ...map, epoch, assignments }), entry.revision);
  await until(() => by.map.epoch === epoch, 1_000, "one member has the new map");
  for (const node of others) expect(node.map.epoch).toBe(epoch - 1);
}

test("if all members notice a store wipe, the map is restored immediately, with no moves and no downtime", async () => {
  const three = await threeNodes();
  const before = three[0].map;
  store.wipe();
  const tookMs = await until(() => three.every(isBack), leaseMs, "the map is restored");
  expect(tookMs).toBeLessThan(leaseMs / 4);
  for (const { map, events } of three) {
    expect(map.history?.restoredFrom).toBe(before.epoch);
    expect(owners(map)).toBe(owners(before));
    expect(map.members).toEqual(before.members);
    expect(events.filter((event) => event !== "table-lost" && event !== "table-restored")).toEqual([]);
  }
  expect(isSettled(...three)).toBe(true);
  for (let i = 0; i < 50; i++) {
    await runtime.advance(100);
    expect(isSettled(...three)).toBe(true);
    expect(three.every(({ ring }) => ring.isMember)).toBe(true);
  }
});

test("a member that hasn't noticed the wipe delays the restoration by one lease", async () => {
  const [a, b, c] = await threeNodes();
  c.deaf = true;
  store.wipe();
  const tookMs = await until(() => isBack(a) && isBack(b), 2 * leaseMs, "the map is restored");
  expect(tookMs).toBeGreaterThanOrEqual(leaseMs);
  expect(tookMs).toBeLessThan(1.3 * leaseMs);
});

test("a member that is cut off from the store answers directly, and doesn't delay the restoration", async () => {
  const [a, b, c] = await threeNodes();
  c.storeCut = true;
  store.wipe();
  const tookMs = await until(() => isBack(a) && isBack(b), 2 * leaseMs, "the map is restored");
  expect(tookMs).toBeLessThan(leaseMs / 4);
  c.storeCut = false;
  await until(() => isBack(c), 2_000, "c has the restored map");
  expect(has(c, "fenced")).toBe(false);
});

test("a crashed member doesn't delay the restoration", async () => {
  const [a, b, c] = await threeNodes();
  store.wipe();
  await c.ring.stop();
  nodes.pop();
  const tookMs = await until(() => isBack(a) && isBack(b), 2 * leaseMs, "the map is restored");
  expect(tookMs).toBeLessThan(leaseMs / 2);
  await until(() => isSettled(a, b), 3_000, "a and b serve all partitions");
});

test("members that can't reach each other restore the map by way of their records", async () => {
  const [a, b, c] = await threeNodes();
  for (const node of [a, b, c]) node.cable.cut = true;
  store.wipe();
  const tookMs = await until(() => [a, b, c].every(isBack), 2 * leaseMs, "the map is restored");
  expect(tookMs).toBeLessThan(leaseMs / 2);
});

test.each(["alone", "that nobody reaches directly", "that is cut off from the store"])(
  "a newer map known to one member %s is restored, and no node is fenced",
  async (how) => {
    const [a, b, c] = await threeNodes();
    await publishUnheard(a, b, c);
    const { epoch } = a.map;
    if (how.includes("nobody")) a.cable.cut = true;
    if (how.includes("store")) a.storeCut = true;
    store.wipe();
    for (const node of [b, c]) node.deaf = false;
    await until(() => isBack(b) && isBack(c), leaseMs / 2, "the map is restored");
    a.cable.cut = false;
    a.storeCut = false;
    await until(() => isBack(a), leaseMs / 2, "a has the restored map");
    for (const { map, events } of [a, b, c]) {
      expect(map.history?.restoredFrom).toBe(epoch);
      expect(events).not.toContain("table-undone");
      expect(events).not.toContain("fenced");
    }
  },
);

test("the newer map of a member unknown to the others is found through its record", async () => {
  const [a, b, c] = await threeNodes();
  for (const node of [b, c]) node.deaf = true;
  const d = await start("d");
  expect(b.map.members.map(({ id }) => id)).not.toContain("d");
  await a.ring.stop(); // The only other member that knew of d.
  nodes.splice(nodes.indexOf(a), 1);
  const { epoch } = d.map;
  expect(epoch).toBeGreaterThan(b.map.epoch);
  store.wipe();
  for (const node of [b, c]) node.deaf = false;
  await until(() => [b, c, d].every(isBack), 2 * leaseMs, "the map is restored");
  for (const { map } of [b, c, d]) expect(map.history?.restoredFrom).toBeGreaterThanOrEqual(epoch);
  expect(d.events).not.toContain("table-undone");
});

test("an unreachable member whose newer map was rolled back fences itself and rejoins", async () => {
  const [a, b, c] = await threeNodes();
  await publishUnheard(a, b, c);
  const { incarnation } = a.ring;
  a.storeCut = true;
  a.cable.cut = true;
  store.wipe();
  for (const node of [b, c]) node.deaf = false;
  const tookMs = await until(() => isBack(b) && isBack(c), 2 * leaseMs, "the map is restored");
  expect(tookMs).toBeGreaterThanOrEqual(leaseMs);
  expect(b.map.history?.restoredFrom).toBe(a.map.epoch - 1);
  // By then it serves nothing, because its store lease and peer leases have expired.
  expect(a.map.assignments.some((_, partition) => a.ring.serves(partition))).toBe(false);
  a.storeCut = false;
  await until(() => a.ring.incarnation !== incarnation, 2_000, "a fences itself");
  expect(a.events).toContain("table-undone");
  a.cable.cut = false;
  await until(() => isSettled(a, b, c), 20_000, "the node has rejoined");
});

test("after a long store outage, a minority waits for the majority before restoring the map", async () => {
  const [a, b, c] = await threeNodes();
  for (const node of [a, b, c]) node.storeCut = true;
  await runtime.advance(2 * leaseMs);
  for (const node of [b, c]) node.cable.cut = true;
  store.wipe();
  a.storeCut = false;
  await runtime.advance(5 * leaseMs);
  expect(isBack(a)).toBe(false);
  expect(has(a, "restore-waits")).toBe(true);
  expect(a.ring.isMember).toBe(false);
  for (const node of [b, c]) {
    node.cable.cut = false;
    node.storeCut = false;
  }
  await until(() => [a, b, c].every(isBack), 2 * leaseMs, "the map is restored");
  await until(() => isSettled(a, b, c), 5_000, "all partitions are served");
  expect([a, b, c].flatMap(({ events }) => events)).not.toContain("fenced");
});

test("after a long store outage, a majority waits only one lease for the minority", async () => {
  const [a, b, c] = await threeNodes();
  for (const node of [a, b, c]) node.storeCut = true;
  await runtime.advance(2 * leaseMs);
  c.cable.cut = true;
  store.wipe();
  for (const node of [a, b]) node.storeCut = false;
  const tookMs = await until(() => isBack(a) && isBack(b), 2 * leaseMs, "the map is restored");
  expect(tookMs).toBeGreaterThanOrEqual(leaseMs);
  expect([a, b].every(({ ring }) => ring.isMember)).toBe(true);
});

test("a node declared dead before a store wipe doesn't resume serving its old partitions", async () => {
  const [a, b, c] = await threeNodes();
  const { incarnation } = c.ring;
  c.storeCut = true;
  c.cable.cut = true;
  await until(() => isSettled(a, b), 5 * leaseMs, "a and b have taken over");
  store.wipe();
  c.storeCut = false;
  c.cable.cut = false;
  for (let i = 0; i < 200 && c.ring.incarnation === incarnation; i++) {
    expect(c.ring.ownedPartitions().some((partition) => c.ring.serves(partition))).toBe(false);
    await runtime.advance(20);
  }
  expect(c.events).toContain("fenced");
  await until(() => isSettled(a, b, c), 20_000, "the node has rejoined");
});

test("a node that starts on the empty store founds its own cluster, and joins the original once that is restored", async () => {
  const [a, b, c] = await threeNodes();
  const before = a.map;
  for (const node of [a, b, c]) node.storeCut = true;
  store.wipe();
  const stranger = await start("s");
  await until(() => isSettled(stranger), 3_000, "the new node serves all partitions alone");
  for (const node of [a, b, c]) node.storeCut = false;
  await until(() => [a, b, c, stranger].every(isBack), leaseMs, "the map is restored");
  // It may have got its share by now.
  const isIts = stranger.map.assignments.map(({ owner }) => owner === "s");
  const others = (map: PartitionMap): string[] =>
    owners(map)
      .split(" ")
      .filter((_, partition) => !isIts[partition]);
  expect(others(stranger.map)).toEqual(others(before));
  expect(stranger.events).toEqual(expect.arrayContaining(["secret-replaced", "platform-replaced"]));
  expect([a, b, c].flatMap(({ events }) => events)).toContain("settings-overwritten");
  await until(() => isSettled(a, b, c, stranger), 10_000, "the new node has joined the restored cluster");
  const answers = stranger.ring.broadcast("nothing");
  await runtime.advance(100);
  expect((await answers).map((answer) => ("error" in answer ? answer.error.message : ""))).toEqual(
    ["a", "b", "c", "s"].map((id) => `node "${id}" has no handler for "nothing"`),
  );
});

test("a cluster founded on the empty store doesn't block the restoration, even with a higher epoch", async () => {
  const [a, b] = [await start("a"), await start("b")];
  const before = a.map;
  for (const node of [a, b]) node.storeCut = true;
  b.cable.cut = true;
  store.wipe();
  const strangers = [await start("s"), await start("t"), await start("u")];
  await until(() => isSettled(...strangers), 5_000, "the new nodes serve all partitions");
  expect(strangers[0]!.map.epoch).toBeGreaterThan(before.epoch);
  a.storeCut = false;
  await until(() => [a, ...strangers].every(isBack), 2 * leaseMs, "the map is restored");
  expect(a.map.history?.id).toBe(before.history?.id);
  b.cable.cut = false;
  b.storeCut = false;
  await until(() => isSettled(a, b, ...strangers), 20_000, "all nodes are in one cluster");
});

test("a cluster founded with the restored settings is still a different one, and is replaced when the map is restored", async () => {
  const [a, b] = [await start("a"), await start("b")];
  await until(() => isSettled(a, b), 5_000, "the ring is settled");
  const before = a.map;
  a.storeCut = true;
  a.cable.cut = true;
  store.wipe();
  await runtime.advance(leaseMs / 2);
  expect(isBack(b)).toBe(false);
  // b is cut off too, after restoring the settings but before restoring the map.
  b.storeCut = true;
  b.cable.cut = true;
  // Until its lease expires, b's record shows that a map existed.
  const strangers = [await start("s", 2 * leaseMs), await start("t"), await start("u")];
  await until(() => isSettled(...strangers), 5_000, "the new nodes serve all partitions");
  expect(strangers[0]!.map.epoch).toBeGreaterThan(before.epoch);
  expect(strangers.flatMap(({ events }) => events)).not.toContain("secret-replaced");
  const incarnations = strangers.map(({ ring }) => ring.incarnation);
  for (const node of [a, b]) {
    node.cable.cut = false;
    node.storeCut = false;
  }
  await until(() => [a, b, ...strangers].every(isBack), 3 * leaseMs, "the map is restored");
  expect(a.map.history?.id).toBe(before.history?.id);
  await until(() => isSettled(a, b, ...strangers), 20_000, "all nodes are in one cluster");
  // The interim cluster's state ends with its members' incarnations.
  for (const [i, { events, ring }] of strangers.entries()) {
    expect(events).toContain("platform-replaced");
    expect(ring.incarnation).not.toBe(incarnations[i]);
  }
});

test("the map survives a second wipe during the restoration, and a third after it", async () => {
  const three = await threeNodes();
  const before = owners(three[0].map);
  three[2].deaf = true;
  store.wipe();
  await runtime.advance(leaseMs / 2);
  store.wipe();
  await runtime.advance(100);
  three[2].deaf = false;
  await until(() => three.every(isBack), 2 * leaseMs, "the map is restored");
  const { epoch } = three[0].map;
  store.wipe();
  await until(() => three.every(({ map }) => map.epoch > epoch), leaseMs, "the map is restored again");
  for (const { map, events } of three) {
    expect(owners(map)).toBe(before);
    expect(events).not.toContain("fenced");
  }
});

/** Overwrites or deletes a key externally, as an operator or another application might. */
async function spoil(
  bucket: "ring" | "members",
  key: string,
  value: string | Uint8Array | undefined,
): Promise<void> {
  const store = nodes[0]!.coordination.buckets.find(({ name }) => name.endsWith(`-${bucket}`))!;
  const { revision } = (await store.get(key))!;
  if (value === undefined) await store.remove(key, revision);
  else await store.update(key, typeof value === "string" ? Buffer.from(value) : value, revision);
}

const allEvents = (): string[] => nodes.flatMap(({ events }) => events).sort();

test.each([
  ["is not JSON", () => "colour=red"],
  ["is another application's JSON", () => "{}"],
  ["refers to a nonexistent member", () => '{"epoch":99,"members":[],"rows":[[0,[],1,1,0,0,-1,[]]]}'],
  ["is removed", () => undefined],
  ["is an older one", (map: PartitionMap) => encodeMap({ ...map, epoch: 1 })],
  [
    "belongs to another cluster",
    (map: PartitionMap) => encodeMap({ ...map, epoch: 99, assignments: map.assignments.slice(1) }),
  ],
])("if the stored map %s, the last valid one is restored immediately", async (how, spoilt) => {
  const three = await threeNodes();
  const before = three[0].map;
  await spoil("ring", "table", spoilt(before));
  const tookMs = await until(() => three.every(isBack), leaseMs, "the map is restored");
  expect(tookMs).toBeLessThan(leaseMs / 4);
  for (const { map } of three) expect(owners(map)).toBe(owners(before));
  const refused = how === "is an older one" ? three.map(() => "table-refused") : [];
  expect(allEvents()).toEqual(["table-lost", "table-lost", "table-lost", ...refused, "table-restored"]);
  await start("d");
  await until(() => isSettled(...three, nodes[3]!), 5_000, "the ring is settled again");
});

test("a map that is corrupted repeatedly is eventually restored", async () => {
  const three = await threeNodes();
  const before = three[0].map;
  three[1].deaf = true;
  await spoil("ring", "table", "once");
  await spoil("ring", "table", "twice");
  three[1].deaf = false;
  await until(() => three.every(isBack), 2 * leaseMs, "the map is restored");
  await spoil("ring", "table", "thrice");
  await until(() => three.every(({ map }) => map.epoch > 2_000), leaseMs, "the map is restored again");
  for (const { map } of three) expect(owners(map)).toBe(owners(before));
});

test("a corrupted map is restored even if only one member had seen it", async () => {
  const [a, b, c] = await threeNodes();
  await publishUnheard(c, a, b);
  const latest = c.map;
  await spoil("ring", "table", "colour=red");
  for (const node of [a, b]) node.deaf = false;
  await until(() => [a, b, c].every(isBack), 2 * leaseMs, "the map is restored");
  for (const { map } of [a, b, c]) expect(map.history?.restoredFrom).toBe(latest.epoch);
  expect(allEvents()).not.toContain("table-undone");
});

test("if no live node knows an unreadable map, a new cluster overwrites it", async () => {
  const a = await start("a");
  await a.ring.stop();
  await spoil("ring", "table", "colour=red");
  const b = await start("b", 2 * leaseMs);
  await until(() => isSettled(b), 2 * leaseMs, "b serves all partitions");
  expect(b.events).toContain("table-unreadable");
});

test.each([["colour=red"], ['{"version":1,"partitions":8}'], [undefined]])(
  "corrupted settings are restored, and nodes can join (%s)",
  async (spoilt) => {
    const three = await threeNodes();
    await spoil("ring", "settings", spoilt);
    await runtime.advance(500);
    await start("d");
    await until(() => isSettled(...three, nodes[3]!), 5_000, "the new node is a member");
    expect(allEvents()).toEqual(spoilt === undefined ? [] : ["settings-overwritten"]);
  },
);

test.each(["colour=red", "{}", '{"id":"b","incarnation":"b1","unreachable":7}'])(
  "a member survives the corruption of its record, and can still be declared dead (%s)",
  async (spoilt) => {
    const three = await threeNodes();
    const [a, b, c] = three;
    for (let i = 0; i < 3; i++) {
      await spoil("members", "b", spoilt);
      await runtime.advance(leaseMs / 2);
    }
    expect(isSettled(...three)).toBe(true);
    expect(new Set(allEvents())).toEqual(new Set(["member-unreadable"]));
    b.cable.cut = true;
    b.storeCut = true;
    await spoil("members", "b", spoilt);
    await until(() => isSettled(a, c), 3 * leaseMs, "a and c have taken over");
  },
);

test("a member that answers but uses another store is waited for, and never declared dead", async () => {
  const [a, b, c] = await threeNodes();
  c.deaf = true;
  // As if its renewals succeeded there.
  const leaseHolds = Object.getOwnPropertyDescriptor(Membership.prototype, "leaseHolds")!.get!;
  const spy = vi.spyOn(Membership.prototype, "leaseHolds", "get").mockImplementation(function (
    this: Membership,
  ) {
    return this.self.id === "c" || leaseHolds.call(this);
  });
  onTestFinished(() => spy.mockRestore());
  store.wipe();
  await runtime.advance(10 * leaseMs);
  expect([a, b].map(isBack)).toEqual([false, false]);
  expect(a.ring.inside().warnings.join()).toContain("c still answers at");
  await Promise.all([c.ring.stop(), runtime.advance(100)]);
  await until(() => isBack(a) && isSettled(a, b), 20_000, "a and b recover after the node stops");
  expect(a.ring.inside().warnings).toEqual([]);
});

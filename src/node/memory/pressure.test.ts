/**
 * Tests nodes with small memory limits: how eviction is divided among them, and which writes are refused when
 * eviction is off.
 */
import { afterEach, describe, expect, test } from "vitest";
import { ManualRuntime } from "../../../tests/support/manual-runtime.ts";
import { plain } from "../../../tests/support/node/ask.ts";
import { orphansIn } from "../../../tests/support/node/orphans.ts";
import { testHost } from "../../../tests/support/ring/owner-host.ts";
import { type EvictionPolicy, evictionPolicies } from "../../config/config.ts";
import { noBytes } from "../../engine/keyspace/limits.ts";
import {
  Code,
  type Operation,
  ofKey,
  operation,
  type PlainCode,
  setOf,
} from "../../engine/keyspace/operation.ts";
import type { IncomingRequest, RequestHandler } from "../../peers/messages.ts";
import type { Peers } from "../../peers/peers.ts";
import type { Member } from "../../ring/partition-map/partition-map.ts";
import { PeerKind } from "../../ring/rpc/peer-kinds.ts";
import type { PartitionStore } from "../../storage/partition-store.ts";
import { DedupRecords } from "../partition/deduplication.ts";
import { ReplicaStream } from "../partition/followers/replica-stream.ts";
import { OwnedPartition } from "../partition/owned-partition.ts";
import { Partitions } from "../partition/partitions.ts";
import { Stores } from "../partition/stores.ts";
import type { OneWrite } from "../protocol/write-wire.ts";
import { type ReplicaLink, unconfirmedBytesMax } from "../replication/replica-link.ts";
import { MemoryPressure } from "./pressure.ts";

const limitBytes = 1024 * 1024;
/** 1/64 of the limit is kept free. */
const shortFromBytes = limitBytes - limitBytes / 64;
const valueBytes = 1_000;
/** Includes the key and the header. */
const entryBytesMax = valueBytes + 40;

/** Synchronously delivers one owner's writes to its replicas on one node. */
class Link {
  unconfirmedBytes = 0;
  readonly replicas = new Map<number, PartitionStore>();

  add(
    stream: ReplicaStream,
    partition: number,
    lsn: number,
    _committedLsn: number,
    { key, value, expiresAtMs }: OneWrite,
  ): void {
    const replicaStore = this.replicas.get(partition);
    if (value.length > 0) replicaStore?.set(key.buffer, value.buffer, expiresAtMs, lsn);
    else replicaStore?.delete(key.buffer, 0);
    stream.confirmed(lsn);
  }
}

interface Asked {
  readonly to: string;
  readonly isFull: boolean;
  readonly sizeBytes: number;
}

class Node {
  readonly member: Member;
  readonly stores: Stores;
  readonly partitions: Partitions;
  readonly pressure: MemoryPressure;
  readonly replicas: { store: PartitionStore; owner: Member | undefined }[] = [];
  readonly asked: Asked[] = [];
  isDiskFull = false;
  readonly #network: Network;
  #serve: RequestHandler = () => {};
  #keys = 0;

  constructor(network: Network, id: string, maxMemoryBytes: number, eviction: EvictionPolicy) {
    const { runtime } = network;
    this.#network = network;
    this.member = {
      id,
      incarnation: `${id}-1`,
      host: "h",
      port: 1,
      http: "",
      zone: "",
      leaving: false,
      dead: "",
    };
    this.stores = new Stores({ runtime, maxMemoryBytes, eviction });
    this.partitions = new Partitions(runtime, 64);
    this.pressure = new MemoryPressure({
      peers: this.#peers(),
      runtime,
      stores: this.stores,
      partitions: this.partitions,
      isDiskFull: () => this.isDiskFull,
      replicas: () => this.replicas,
      member: (incarnation) => network.memberOf(incarnation),
    });
  }

  get usedBytes(): number {
    return this.stores.memory.costBytes;
  }

  /** Creates a partition that this node owns and serves, with a replica on each given node. */
  own(partition: number, ...replicas: readonly Node[]): OwnedPartition {
    const store = this.stores.create();
    const host = testHost(this.member.id, {
      written: (sizeBytes) => this.pressure.written(sizeBytes),
      isMemoryFull: (owned) => this.pressure.isFull(owned),
      isDiskFull: (owned) => this.pressure.isDiskFull(owned),
    });
    const owned = new OwnedPartition(host, partition, 1, {
      store,
      dedupRecords: new DedupRecords(),
      lsn: 0,
      clockOffsetMs: 0,
    });
    for (const replica of replicas) {
      const link = this.#network.link(this, replica);
      const replicaStore = replica.stores.create(store.seed);
      link.replicas.set(partition, replicaStore);
      replica.replicas.push({ store: replicaStore, owner: this.member });
      const stream = new ReplicaStream(owned, partition + 1, replica.member, link as unknown as ReplicaLink);
      stream.startAt(0);
      stream.becomeCandidate();
      owned.follow(stream);
    }
    owned.serving = true;
    this.partitions.open(owned);
    return owned;
  }

  /** Stores new entries of `valueBytes` until the partition holds `liveBytes`. */
  fill(owned: OwnedPartition, liveBytes: number): void {
    while (owned.data.store.liveBytes < liveBytes) this.add(owned);
  }

  add(owned: OwnedPartition, sizeBytes = valueBytes): unknown {
    return set(owned, `${this.member.id}:${this.#keys++}`, sizeBytes);
  }

  /** Delivers a pressure request from another node. */
  hear(from: Node, isFull: boolean, sizeBytes: number): void {
    const payload = Buffer.alloc(7);
    payload[0] = isFull ? 1 : 0;
    payload.writeUIntBE(sizeBytes, 1, 6);
    this.receive({ from: from.member, payload, hasRoom: () => true, reply: () => {} });
  }

  receive(request: IncomingRequest): void {
    this.#serve(request);
  }

  #peers(): Peers {
    const peers = {
      handle: (kind: number, serve: RequestHandler) => {
        expect(kind).toBe(PeerKind.pressure);
        this.#serve = serve;
      },
      requestPromise: (to: Member, _kind: number, payload: Buffer) => {
        const asked = { to: to.id, isFull: payload[0] === 1, sizeBytes: payload.readUIntBE(1, 6) };
        this.asked.push(asked);
        const request = { from: this.member, payload, hasRoom: () => true, reply: () => {} };
        if (this.#network.delivers) this.#network.nodes.get(to.id)?.receive(request);
        return Promise.resolve(noBytes);
      },
    };
    return peers as unknown as Peers;
  }
}

class Network {
  readonly runtime = new ManualRuntime();
  readonly nodes = new Map<string, Node>();
  /** If false, requests between nodes are only recorded. */
  delivers = true;
  readonly #links = new Map<string, Link>();

  add(id: string, { maxMemoryBytes = limitBytes, eviction = "s3-fifo" as EvictionPolicy } = {}): Node {
    const node = new Node(this, id, maxMemoryBytes, eviction);
    this.nodes.set(id, node);
    return node;
  }

  memberOf(incarnation: string): Member | undefined {
    for (const { member } of this.nodes.values()) if (member.incarnation === incarnation) return member;
    return undefined;
  }

  link(from: Node, to: Node): Link {
    const name = `${from.member.id} ${to.member.id}`;
    const link = this.#links.get(name) ?? new Link();
    this.#links.set(name, link);
    return link;
  }

  close(): void {
    for (const { partitions, pressure } of this.nodes.values()) {
      pressure.close();
      partitions.close();
    }
  }
}

/** Returns the request's result, or its error code. */
function submit(owned: OwnedPartition, request: Operation): unknown {
  let reported: unknown;
  owned.submit(
    request,
    {
      waits: () => 0,
      done: (_, result) => {
        reported = plain(result);
      },
      failed: (_, { code }) => {
        reported = code;
      },
    },
    0,
    1,
  );
  return reported;
}

function set(owned: OwnedPartition, key: string, sizeBytes = valueBytes, expected?: Buffer): unknown {
  const value = Buffer.alloc(sizeBytes, "v");
  if (expected === undefined) return submit(owned, setOf(Buffer.from(key), value));
  return submit(owned, operation(Code.compareAndSet, [Buffer.from(key)], { expiry: 0, value, expected }));
}

function ask(owned: OwnedPartition, code: PlainCode, key: string): unknown {
  return submit(owned, ofKey(code, Buffer.from(key)));
}

const live = ({ data }: OwnedPartition): number => data.store.liveBytes;

let network: Network;

function begin(options?: Parameters<Network["add"]>[1]): Node {
  network = new Network();
  return network.add("a", options);
}

afterEach(() => network.close());

describe("eviction from a node's own partitions", () => {
  test("shrinks the largest partition first, until it is the size of the others", () => {
    const a = begin();
    const [large, ...others] = [0, 1, 2, 3].map((partition) => a.own(partition));
    a.fill(large!, 500_000);
    for (const other of others) a.fill(other, 100_000);
    while (live(others[0]!) < 200_000) for (const other of others) a.add(other);
    expect(large!.evicted).toBeGreaterThan(0);
    expect(others.map(({ evicted }) => evicted)).toEqual([0, 0, 0]);
    for (let i = 0; i < 700; i++) for (const other of others) a.add(other);
    const sizes = [large!, ...others].map(live);
    expect(Math.min(...sizes)).toBeGreaterThan(0.7 * Math.max(...sizes));
    for (const other of others) expect(other.evicted).toBeGreaterThan(0);
    expect(a.usedBytes).toBeLessThan(limitBytes);
  });

  test("skips partitions that are sealed or whose replicas are lagging", () => {
    const a = begin();
    const b = network.add("b", { maxMemoryBytes: 4 * limitBytes });
    const sealed = a.own(0);
    const congested = a.own(1, b);
    const small = a.own(2);
    a.fill(sealed, 400_000);
    a.fill(congested, 300_000);
    sealed.serving = false;
    Object.assign(network.link(a, b), {
      unconfirmedBytes: unconfirmedBytesMax,
      congestedBytes: unconfirmedBytesMax,
    });
    for (let i = 0; i < 500; i++) a.add(small);
    expect([sealed.evicted, congested.evicted]).toEqual([0, 0]);
    expect(small.evicted).toBeGreaterThan(0);
    expect(a.usedBytes).toBeLessThan(limitBytes);

    network.link(a, b).unconfirmedBytes = 0;
    for (let i = 0; i < 300; i++) a.add(small);
    expect([sealed.evicted, congested.evicted > 0]).toEqual([0, true]);
    sealed.serving = true;
    for (let i = 0; i < 300; i++) a.add(small);
    expect(sealed.evicted).toBeGreaterThan(0);
  });

  test("frees about as much as is written, also with large entries", () => {
    const a = begin();
    const owned = [0, 1, 2, 3].map((partition) => a.own(partition));
    const evicted = (): number => owned.reduce((sum, one) => sum + one.evicted, 0);
    for (const sizeBytes of [3_000, 20_000]) {
      for (let i = 0; i < 400; i++) a.add(owned[i % 4]!, sizeBytes);
      const before = evicted();
      for (let i = 0; i < 100; i++) {
        a.add(owned[i % 4]!, sizeBytes);
        expect(a.usedBytes).toBeGreaterThan(0.9 * limitBytes);
        // A split block counts in full until all of its quarters are free.
        expect(a.usedBytes).toBeLessThan(limitBytes + 65_536 + 2 * sizeBytes);
      }
      expect(evicted() - before).toBeGreaterThan(80);
      expect(evicted() - before).toBeLessThan(130);
    }
  });

  test("removes a whole hash that fills the memory, even though it is the hottest key", () => {
    const a = begin();
    const owned = a.own(0);
    const key = Buffer.from("hash");
    let most = 0;
    for (let i = 0; i < 20_000; i++) {
      const values = [Buffer.from(`field ${i}`), Buffer.alloc(200)];
      submit(owned, operation(Code.hashSet, [key], { pairs: values }));
      most = Math.max(most, a.usedBytes);
    }
    expect(most).toBeLessThan(1.2 * limitBytes);
    expect(owned.evicted).toBeGreaterThan(2);
    expect(orphansIn(owned.data.store)).toBe(0);
    submit(owned, operation(Code.expire, [key], { expiry: 5 }));
    for (let wallMs = 10; owned.data.store.size > 0 && wallMs < 10_000; wallMs += 300)
      owned.sweep(wallMs, 1_000);
    expect(owned.data.store.size).toBe(0);
  });

  test("brings usage back under the limit without further writes", async () => {
    const a = begin();
    const owned = [0, 1].map((partition) => a.own(partition));
    // Bypass the write path, as with a promoted replica.
    for (const { data } of owned) {
      for (let i = 0; data.store.liveBytes < 800_000; i++)
        data.store.set(Buffer.from(`k${i}`), Buffer.alloc(valueBytes), 0);
    }
    expect(a.usedBytes).toBeGreaterThan(1.4 * limitBytes);
    a.pressure.check();
    await network.runtime.advance(500);
    expect(a.usedBytes).toBeLessThanOrEqual(shortFromBytes);
    expect(a.usedBytes).toBeGreaterThan(0.85 * limitBytes);
  });
});

describe("a node under pressure that holds replicas", () => {
  test("makes the owner evict only from partitions replicated to it, and only the requested amount", async () => {
    const a = begin();
    const b = network.add("b");
    const c = network.add("c");
    const [onB, onC, alone] = [a.own(0, b), a.own(1, c), a.own(2)];
    a.fill(onB, 100_000);
    a.fill(onC, 200_000);
    a.fill(alone, 300_000);
    const before = live(onB);
    a.hear(b, false, 30_000);
    await network.runtime.advance(100);
    expect(onC.evicted + alone.evicted).toBe(0);
    expect(before - live(onB)).toBeGreaterThanOrEqual(30_000);
    expect(before - live(onB)).toBeLessThan(30_000 + entryBytesMax);
    expect(network.link(a, b).replicas.get(0)!.size).toBe(onB.data.store.size);
  });

  test("causes no eviction and leaves no timer on an owner that replicates nothing to it", async () => {
    const a = begin();
    const b = network.add("b");
    const owned = a.own(0);
    a.fill(owned, 100_000);
    const { timers } = network.runtime;
    a.hear(b, false, 1_000_000);
    await network.runtime.advance(100);
    expect(owned.evicted).toBe(0);
    expect(network.runtime.timers).toBe(timers);
  });

  test("stays within its limit through the owner's evictions, although the owner has plenty of memory", async () => {
    const a = begin({ maxMemoryBytes: 16 * limitBytes });
    const b = network.add("b");
    const owned = [0, 1, 2, 3].map((partition) => a.own(partition, b));
    const own = b.own(4);
    b.fill(own, 150_000);
    for (let i = 0; i < 80; i++) {
      for (const one of owned) for (let j = 0; j < 3; j++) a.add(one);
      b.pressure.check();
      await network.runtime.advance(5);
      expect(b.usedBytes).toBeLessThan(limitBytes + 100_000);
    }
    await network.runtime.advance(500);
    expect(b.usedBytes).toBeLessThanOrEqual(shortFromBytes);
    expect(b.usedBytes).toBeGreaterThan(0.8 * limitBytes);
    expect(own.evicted).toBe(0);
    for (const [i, { data }] of owned.entries()) {
      expect(network.link(a, b).replicas.get(i)!.digest()).toBe(data.store.digest());
    }
  });

  test("spares its own small partitions, and asks more of owners that use more of its memory", async () => {
    const a = begin({ maxMemoryBytes: 16 * limitBytes });
    const c = network.add("c", { maxMemoryBytes: 16 * limitBytes });
    const b = network.add("b");
    network.delivers = false;
    const own = b.own(9);
    b.fill(own, 100_000);
    a.fill(a.own(0, b), 500_000);
    c.fill(c.own(1, b), 350_000);
    while (!b.stores.memory.isShort) c.add(c.partitions.get(1));
    const tooMuchBytes = (): number => b.usedBytes - shortFromBytes;
    b.pressure.check();
    await network.runtime.advance(25);
    for (let i = 0; i < 50; i++) b.add(own);
    b.asked.length = 0;
    const before = own.evicted;
    const expected = tooMuchBytes();
    await network.runtime.advance(20);
    expect([before, own.evicted]).toEqual([0, 0]);
    expect(b.asked.map(({ to }) => to).sort()).toEqual(["a", "c"]);
    const [fromA, fromC] = ["a", "c"].map((id) => b.asked.find(({ to }) => to === id)!.sizeBytes);
    expect(fromA! + fromC! - expected).toBeLessThanOrEqual(2);
    expect(fromA).toBeGreaterThan(fromC!);

    // Once its own partitions reach their share, it evicts from them too.
    for (let i = 0; i < 300; i++) b.add(own);
    await network.runtime.advance(25);
    for (let i = 0; i < 50; i++) b.add(own);
    expect(own.evicted).toBeGreaterThan(0);
  });

  test("sends no request for replicas without an owner, and stops its timer when closed", async () => {
    const a = begin();
    const lost = a.stores.create();
    a.replicas.push({ store: lost, owner: undefined });
    for (let i = 0; !a.stores.memory.isShort; i++)
      lost.set(Buffer.from(`k${i}`), Buffer.alloc(valueBytes), 0);
    a.pressure.check();
    await network.runtime.advance(100);
    expect(a.asked).toEqual([]);
    const { timers } = network.runtime;
    a.pressure.close();
    expect(network.runtime.timers).toBe(timers - 1);
    a.pressure.check();
    expect(network.runtime.timers).toBe(timers - 1);
  });
});

describe("with eviction off", () => {
  test("a full node refuses writes that add data, serves reads and deletes, and recovers when there is room", () => {
    const a = begin({ eviction: "none" });
    const owned = a.own(0);
    let stored = 0;
    while (set(owned, `k${stored}`) === "OK") stored++;
    expect(a.usedBytes).toBeLessThan(limitBytes + 70_000);
    expect(stored).toBeGreaterThan(900);
    const { lsn } = owned.data;
    expect(set(owned, "k0", valueBytes, Buffer.alloc(valueBytes, "v"))).toBe("MEMORY_FULL");
    expect(set(owned, "k0", 10)).toBe("MEMORY_FULL");
    expect(owned.data.lsn).toBe(lsn);
    expect(ask(owned, Code.get, "k0")).toBe("v".repeat(valueBytes));
    for (let i = 0; i < 200; i++) expect(ask(owned, Code.delete, `k${i}`)).toBe(1);
    expect(set(owned, "new")).toBe("OK");
    expect([owned.evicted, owned.data.store.size]).toEqual([0, stored - 199]);
  });

  test("a full replica keeps notifying its owners until it has room again", async () => {
    const a = begin({ eviction: "none", maxMemoryBytes: 16 * limitBytes });
    const b = network.add("b", { eviction: "none" });
    network.add("c", { eviction: "none" });
    const owned = a.own(0, b);
    const elsewhere = a.own(1);
    while (b.stores.memory.excessBytes <= 0) a.add(owned);
    b.pressure.check();
    await network.runtime.advance(25);
    expect(b.asked).toEqual([{ to: "a", isFull: true, sizeBytes: expect.any(Number) }]);
    expect(a.add(owned)).toBe("MEMORY_FULL");
    expect(a.add(elsewhere)).toBe("OK");
    // The replica still counts as full much later.
    await network.runtime.advance(5_000);
    expect(a.add(owned)).toBe("MEMORY_FULL");
    expect(ask(owned, Code.get, "a:0")).not.toBeNull();
    for (let i = 0; i < 200; i++) expect(ask(owned, Code.delete, `a:${i}`)).toBe(1);
    expect(b.stores.memory.excessBytes).toBeLessThan(0);
    await network.runtime.advance(1_020);
    expect(a.add(owned)).toBe("OK");
    expect(owned.evicted).toBe(0);
  });

  test("an owner that may evict makes room on a full replica that may not", async () => {
    const a = begin({ maxMemoryBytes: 16 * limitBytes });
    const b = network.add("b", { eviction: "none" });
    const owned = a.own(0, b);
    for (let round = 0; round < 200; round++) {
      for (let i = 0; i < 20; i++) expect(a.add(owned)).toBe("OK");
      b.pressure.check();
      await network.runtime.advance(25);
      expect(b.usedBytes).toBeLessThan(1.1 * limitBytes);
    }
    expect(owned.evicted).toBeGreaterThan(1_000);
  });

  test.each(evictionPolicies)(
    "an owner with policy %s refuses writes if its replica's node is full of its own entries",
    async (eviction) => {
      const a = begin({ eviction, maxMemoryBytes: 16 * limitBytes });
      const b = network.add("b", { eviction: "none" });
      const replicated = a.own(0, b);
      a.fill(replicated, limitBytes / 20);
      const full = b.own(1);
      while (b.add(full) === "OK");
      b.pressure.check();
      await network.runtime.advance(25);
      expect(a.add(replicated)).toBe("MEMORY_FULL");
      expect([replicated.evicted, full.evicted]).toEqual([0, 0]);
    },
  );

  test("a report that a replica is full expires after a second, and is ignored while the replica is not required", async () => {
    const a = begin({ eviction: "none" });
    const b = network.add("b");
    const owned = a.own(0, b);
    const syncing = a.own(1, b);
    const synced = syncing.streams[0]!;
    const learner = new ReplicaStream(syncing, synced.session, synced.to, synced.link);
    learner.startAt(0);
    syncing.unfollow(synced);
    syncing.follow(learner);
    a.hear(b, true, 0);
    expect([a.add(owned), a.add(syncing)]).toEqual(["MEMORY_FULL", "OK"]);
    await network.runtime.advance(999);
    expect(a.add(owned)).toBe("MEMORY_FULL");
    await network.runtime.advance(1);
    expect(a.add(owned)).toBe("OK");
  });
});

test("a malformed pressure request is acknowledged and ignored", () => {
  const a = begin({ eviction: "none" });
  const b = network.add("b");
  const owned = a.own(0, b);
  let answers = 0;
  a.receive({ from: b.member, payload: Buffer.from([1]), hasRoom: () => true, reply: () => answers++ });
  expect([answers, a.add(owned)]).toEqual([1, "OK"]);
});

test("a full disk refuses only writes that add data to partitions that its node owns or replicates", async () => {
  const [a, b] = [begin(), network.add("b")];
  const [shared, alone, own] = [a.own(0, b), a.own(1), b.own(2)];
  for (const owned of [shared, alone, own]) expect(set(owned, "k")).toBe("OK");
  b.isDiskFull = true;
  b.pressure.check();
  // Writes are refused for as long as the disk is full.
  for (let i = 0; i < 5; i++) {
    await network.runtime.advance(1_000);
    expect([set(shared, "new"), set(own, "new"), set(alone, "new")]).toEqual([
      "DISK_FULL",
      "DISK_FULL",
      "OK",
    ]);
  }
  expect(submit(shared, ofKey(Code.delete, Buffer.from("k")))).toBe(1);
  b.isDiskFull = false;
  await network.runtime.advance(1_100);
  expect([set(shared, "new"), set(own, "new")]).toEqual(["OK", "OK"]);
  expect([a.asked, b.asked.every(({ sizeBytes }) => sizeBytes === 0)]).toEqual([[], true]);
});

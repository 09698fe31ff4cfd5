/** Tests an owner and its replicas over unreliable links. Every acknowledged write must be on all replicas. */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { plain } from "../../../tests/support/node/ask.ts";
import { contentsOf, testStores } from "../../../tests/support/node/stores.ts";
import { testHost } from "../../../tests/support/ring/owner-host.ts";
import { RingcacheError } from "../../base/errors.ts";
import { type Runtime, systemRuntime } from "../../base/runtime.ts";
import { thisRelease } from "../../config/release.ts";
import {
  atomicBatchOf,
  Code,
  type Operation,
  ofKey,
  operation,
  type Request,
  setOf,
} from "../../engine/keyspace/operation.ts";
import { putOf } from "../../engine/operations/types/entries.ts";
import type { Result } from "../../engine/results/result.ts";
import type { CallHandler, PeerAddress } from "../../peers/messages.ts";
import type { Peers } from "../../peers/peers.ts";
import type { Member } from "../../ring/partition-map/partition-map.ts";
import { PeerKind } from "../../ring/rpc/peer-kinds.ts";
import { Invalidation } from "../../storage/invalidations.ts";
import { PartitionStore } from "../../storage/partition-store.ts";
import { keyOf, spanOf } from "../../storage/span.ts";
import { silentLog } from "../../telemetry/log.ts";
import { DedupRecords } from "../partition/deduplication.ts";
import { ReplicaStream } from "../partition/followers/replica-stream.ts";
import { OwnedPartition } from "../partition/owned-partition.ts";
import type { Partition } from "../partition/partition.ts";
import type { DedupRecord } from "../protocol/write-wire.ts";
import { formerOwnerReplicaOf, type Replica } from "./replica.ts";
import { ReplicaLink } from "./replica-link.ts";
import { Replicas } from "./replicas.ts";
import { SyncScheduler } from "./sync-scheduler.ts";
import { resume, SyncTraffic, syncReplica, type TransferOptions } from "./transfer.ts";
import { encodeBegin, encodeMessage, no, TransferStage } from "./transfer-wire.ts";

const partition = 3;
const stores = testStores();

function memberOf(id: string): Member {
  return {
    id,
    incarnation: `${id}-1`,
    host: "h",
    port: 1,
    http: "",
    zone: "",
    leaving: false,
    dead: "",
    about: thisRelease,
  };
}

class ReplicaNode {
  readonly member: Member;
  readonly replicas: Replicas;
  /** The write completions reported to this node's router. */
  readonly completed: [sequence: number, found: boolean | string][] = [];
  /** The ownership epoch in this node's map. */
  ownershipEpoch = 0;
  /** By how much the owner's clock is ahead, as measured. */
  ownerAheadMs: number | undefined;
  /** Called after every message. */
  served: () => void = () => {};

  constructor(id: string) {
    this.member = memberOf(id);
    this.replicas = new Replicas({
      ancestry: () => undefined,
      log: silentLog,
      stores,
      refuses: () => false,
      runtime: systemRuntime,
      aheadMs: () => this.ownerAheadMs,
      ownershipEpoch: () => this.ownershipEpoch,
      needs: () => false,
      self: () => this.member.incarnation,
      completed: (sequence, found) =>
        void this.completed.push([sequence, typeof found === "boolean" ? found : String(found)]),
    });
  }

  get replica(): Replica | undefined {
    return this.replicas.get(partition);
  }

  serve(from: string, kind: number, payload: Buffer): Buffer {
    let answer: Buffer | undefined;
    const request = {
      from: { id: from, incarnation: `${from}-1` },
      payload,
      hasRoom: () => true,
      reply: (bytes: Uint8Array) => {
        expect(answer).toBeUndefined();
        answer = Buffer.from(bytes);
      },
    };
    if (kind === PeerKind.replica) this.replicas.serveWrites(request);
    else this.replicas.serveTransfer(request);
    this.served();
    return answer!;
  }
}

/**
 * `trouble` decides whether the next message or its reply is lost. A loss also fails all other messages in
 * flight on that connection.
 */
class Network {
  readonly nodes = new Map<string, ReplicaNode>();
  trouble: () => "none" | "lost" | "unanswered" = () => "none";
  /** No message gets through. */
  cut = false;
  /** No message reaches the node with this ID. */
  cutFrom = "";
  /** If set, messages with writes are held here instead of being delivered. */
  held: (() => void)[] | undefined;
  messages = 0;
  /** The total size of all messages. */
  bytes = 0;

  add(id: string): ReplicaNode {
    const node = new ReplicaNode(id);
    this.nodes.set(id, node);
    return node;
  }

  peersOf(from: string): Peers {
    const connections = new Map<string, number>();
    const call = (
      peer: PeerAddress,
      kind: number,
      payload: Uint8Array,
      _timeoutMs: number,
      handler: CallHandler,
    ) => {
      this.messages++;
      this.bytes += payload.length;
      const bytes = Buffer.from(payload);
      const connection = connections.get(peer.id) ?? 0;
      const fails = (): void => {
        connections.set(peer.id, connection + 1);
        handler.failed(new RingcacheError("LINK_LOST", "broken", { outcome: "unknown" }));
      };
      const isOpen = (): boolean =>
        (connections.get(peer.id) ?? 0) === connection && !this.cut && this.cutFrom !== peer.id;
      const trouble = this.trouble();
      const deliver = (): void => {
        setImmediate(() => {
          if (!isOpen() || trouble === "lost") return setImmediate(fails);
          const answer = this.nodes.get(peer.id)!.serve(from, kind, bytes);
          setImmediate(() => (trouble === "unanswered" || !isOpen() ? fails() : handler.reply(answer)));
        });
      };
      if (kind === PeerKind.replica && this.held !== undefined) this.held.push(deliver);
      else deliver();
    };
    const requestPromise = (peer: PeerAddress, kind: number, payload: Uint8Array, timeoutMs: number) =>
      new Promise<Buffer>((resolve, failed) =>
        call(peer, kind, payload, timeoutMs, { reply: resolve, failed }),
      );
    const atTickEnd = (_peer: PeerAddress, fn: () => void): void => void setImmediate(fn);
    return { call, requestPromise, atTickEnd } as unknown as Peers;
  }
}

const runtime: Runtime = {
  ...systemRuntime,
  // Pauses before a retry are not what is tested.
  after: (delayMs, fn) => systemRuntime.after(Math.min(delayMs, 1), fn),
};

/** The state that all syncs of a node share. */
function shared(): Pick<TransferOptions, "scheduler" | "traffic"> {
  return { scheduler: new SyncScheduler(runtime, () => false), traffic: new SyncTraffic() };
}

class Owner {
  readonly internalErrors: unknown[] = [];
  readonly owned: OwnedPartition;
  readonly peers: Peers;
  readonly #links = new Map<string, ReplicaLink>();
  #sessions = 0;

  constructor(
    network: Network,
    id: string,
    ownershipEpoch: number,
    data: Partition = empty(),
    tail: readonly Buffer[] = [],
  ) {
    this.owned = new OwnedPartition(
      testHost(id, { internalError: (thrown) => void this.internalErrors.push(thrown) }),
      partition,
      ownershipEpoch,
      data,
      tail,
    );
    this.peers = network.peersOf(id);
  }

  stream(to: Member): ReplicaStream {
    const link = this.#links.get(to.id) ?? new ReplicaLink({ peers: this.peers, runtime, to });
    this.#links.set(to.id, link);
    const stream = new ReplicaStream(this.owned, ++this.#sessions, to, link);
    this.owned.follow(stream);
    return stream;
  }

  transfer(stream: ReplicaStream) {
    const link = this.#links.get(stream.to.id)!;
    return { peers: this.peers, runtime, owned: this.owned, stream, link, ...shared() };
  }

  drop(stream: ReplicaStream): void {
    this.owned.unfollow(stream);
  }

  /** Syncs a replica, retrying until it succeeds. */
  async syncReplica(to: Member): Promise<ReplicaStream> {
    for (let attempt = 0; ; attempt++) {
      const stream = this.stream(to);
      try {
        await syncReplica(this.transfer(stream));
        return stream;
      } catch (error) {
        if (attempt > 200) throw error;
        this.drop(stream);
      }
    }
  }

  async resume(to: Member): Promise<ReplicaStream> {
    const stream = this.stream(to);
    stream.becomeAssigned();
    await resume(this.transfer(stream));
    return stream;
  }

  /** Executes a request, and resolves to its result or error. */
  run(request: Request, deadlineMs = 60_000, dedupRecord?: DedupRecord): Promise<unknown> {
    return new Promise((resolve) => {
      const answer = {
        waits: () => performance.now() + deadlineMs,
        done: (_: number, result: Result) => resolve(plain(result)),
        failed: (_: number, error: RingcacheError) => resolve(error),
      };
      this.owned.submit(request, answer, 0, Date.now(), { dedupRecord });
    });
  }
}

function empty(): Partition {
  return { store: stores.create(), dedupRecords: new DedupRecords(), lsn: 0, clockOffsetMs: 0 };
}

const set = (key: string, value: string): Operation => setOf(Buffer.from(key), Buffer.from(value));
const get = (key: string): Operation => ofKey(Code.get, Buffer.from(key));
const append = (key: string, value: string): Operation =>
  operation(Code.append, [Buffer.from(key)], { value: Buffer.from(value) });
const del = (key: string): Operation => ofKey(Code.delete, Buffer.from(key));

function contents({ store }: Partition): string[] {
  return contentsOf(store);
}

/** A partition's entries and deduplication records. */
function stateOf(data: Partition): { entries: string[]; dedupRecords: string[] } {
  const dedupRecords = data.dedupRecords.encode().map((origin) => origin.toString("hex"));
  return { entries: contents(data), dedupRecords: dedupRecords.sort() };
}

const tick = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

test("a replica uses the owner's expiry clock, corrected by the measured clock difference", async () => {
  const network = new Network();
  const [node, other] = [network.add("b"), network.add("c")];
  const owner = new Owner(network, "a", 1);
  owner.owned.data.clockOffsetMs = -5_000;
  node.ownerAheadMs = 300.4;
  await Promise.all([owner.syncReplica(node.member), owner.syncReplica(other.member)]);
  expect(node.replica!.clockOffsetMs).toBe(-4_700);
  // Without a measurement, the offset includes the message's delay.
  expect(Math.abs(other.replica!.clockOffsetMs + 5_000)).toBeLessThan(5_000);
  other.ownerAheadMs = -360;
  await expect.poll(() => other.replica!.clockOffsetMs).toBe(-5_360);
});

test("a replica that takes over uses a clock measurement that arrived after its sync", async () => {
  const network = new Network();
  const node = network.add("b");
  await new Owner(network, "a", 1).syncReplica(node.member);
  node.ownerAheadMs = -360;
  expect(node.replicas.take(partition)!.clockOffsetMs).toBe(-360);
});

describe("replication of a partition", () => {
  test("a write and the reads that depend on it are not answered before the replica has the write", async () => {
    const network = new Network();
    const node = network.add("b");
    const owner = new Owner(network, "a", 1);
    await owner.syncReplica(node.member);
    network.cut = true;
    const answers: string[] = [];
    const note = (name: string) => (): void => void answers.push(name);
    void owner.run(set("k", "v")).then(note("set k"));
    void owner.run(get("k")).then(note("get k"));
    void owner.run(get("other")).then(note("get other"));
    void owner.run(del("k")).then(note("delete k"));
    for (let i = 0; i < 20; i++) await tick();
    expect(answers).toEqual(["get other"]);
    network.cut = false;
    await owner.owned.until(() => owner.owned.isCommitted);
    await tick();
    expect(answers).toEqual(["get other", "set k", "get k", "delete k"]);
    expect(contents(node.replica!)).toEqual([]);
    expect(node.replica!.lsn).toBe(2);
  });

  test("a write kind from a later release makes the replica request a new sync instead of deleting the key", async () => {
    const network = new Network();
    const node = network.add("b");
    const owner = new Owner(network, "a", 1);
    await owner.run(set("k", "v"));
    const stream = await owner.syncReplica(node.member);
    const { lsn } = owner.owned.data;
    const [key, value] = [keyOf(Buffer.from("k")), spanOf(Buffer.alloc(0))];
    const write = { kind: 9, completes: false, key, value, expiresAtMs: 0, dedupRecord: undefined };
    stream.write(partition, lsn + 1, lsn, write);
    while (stream.state !== "refused") await tick();
    expect(contents(node.replica!)).toEqual(["k=v@0"]);
    expect(node.replica!.lsn).toBe(lsn);
  });

  test("a patch for a missing entry is refused instead of being stored as the whole value", async () => {
    const network = new Network();
    const node = network.add("b");
    const owner = new Owner(network, "a", 1);
    await owner.run(set("k", "0123456789"));
    const stream = await owner.syncReplica(node.member);
    node.replica!.store.delete(Buffer.from("k"), 0);
    void owner.run(append("k", "+"));
    while (stream.state !== "refused") await tick();
    expect(contents(node.replica!)).toEqual([]);
  });

  test("an internal error fails only its operation, and the replica stays identical", async () => {
    const network = new Network();
    const node = network.add("b");
    const store = new PartitionStore({ seed: { low: 1, high: 2 }, segmentBytesMax: 1_024 });
    const owner = new Owner(network, "a", 1, { ...empty(), store });
    await owner.syncReplica(node.member);
    const { internalErrors } = owner;
    await owner.run(set("k", "v"));
    // The value needs more segments than an entry can have. Production code never creates such a store.
    expect(await owner.run(set("k", "v".repeat(17 * 1024 * 1024)))).toMatchObject({
      code: "INTERNAL",
      outcome: "none",
    });
    expect(internalErrors).toEqual([expect.any(RangeError)]);
    expect(await owner.run(set("other", "v"))).toBe("OK");
    expect([contents(owner.owned.data), contents(node.replica!)]).toEqual([
      ["k=v@0", "other=v@0"],
      ["k=v@0", "other=v@0"],
    ]);
  });

  test("a replicated write completes early only on the node that routed it and holds the only replica", async () => {
    const network = new Network();
    const [b, c] = [network.add("b"), network.add("c")];
    const owner = new Owner(network, "a", 1);
    let sequence = 0;
    const write = async (key: string, origin: string): Promise<void> => {
      sequence++;
      await owner.run(set(key, "v"), 60_000, { origin, sequence, oldest: sequence });
    };
    const toB = await owner.syncReplica(b.member);
    await write("router not yet in the map", "b-1");
    toB.becomeAssigned();
    await write("complete", "b-1");
    await write("from another router", "c-1");
    await write("from an earlier incarnation", "b-0");
    await owner.run(set("local write", "v"));
    expect(b.completed).toEqual([[2, true]]);
    const gone = del("complete");
    await owner.run(gone, 60_000, { origin: "b-1", sequence: 5, oldest: 5 });
    expect(b.completed).toEqual([
      [2, true],
      [5, true],
    ]);
    const toC = await owner.syncReplica(c.member);
    toC.becomeAssigned();
    sequence = 5;
    await write("waits for two", "b-1");
    await write("waits for two", "c-1");
    owner.drop(toB);
    await write("waits for one", "c-1");
    expect(b.completed).toEqual([
      [2, true],
      [5, true],
    ]);
    expect(c.completed).toEqual([[8, true]]);
  });

  test("a refused or duplicate write completes nothing on the replica", async () => {
    const network = new Network();
    const b = network.add("b");
    const owner = new Owner(network, "a", 1);
    (await owner.syncReplica(b.member)).becomeAssigned();
    let lost = 0;
    // The acknowledgement is lost, so the write is resent.
    network.trouble = () => (lost++ === 0 ? "unanswered" : "none");
    await owner.run(set("k", "v"), 60_000, { origin: "b-1", sequence: 1, oldest: 1 });
    expect(lost).toBeGreaterThan(1);
    expect(b.completed).toEqual([[1, true]]);
    // The replica knows of a later owner.
    b.ownershipEpoch = 2;
    void owner.run(set("k", "w"), 60_000, { origin: "b-1", sequence: 2, oldest: 2 });
    for (let i = 0; i < 20; i++) await tick();
    expect(b.completed).toEqual([[1, true]]);
  });

  test("a sync finishes only when the other replicas also have the writes in its snapshot", async () => {
    const network = new Network();
    const [b, c] = [network.add("b"), network.add("c")];
    const owner = new Owner(network, "a", 1);
    await owner.syncReplica(b.member);
    await owner.run(set("k", "v"));
    network.cutFrom = "b";
    void owner.run(del("k"));
    let synced = false;
    const syncing = owner.syncReplica(c.member).then(() => {
      synced = true;
    });
    while (c.replica?.isComplete !== true) await tick();
    for (let i = 0; i < 20; i++) await tick();
    expect([synced, contents(b.replica!)]).toEqual([false, ["k=v@0"]]);
    network.cutFrom = "";
    await syncing;
    expect(contents(b.replica!)).toEqual([]);
  });

  test("a sync finishes only when the replica has the in-flight writes that were acknowledged without it", async () => {
    const network = new Network();
    const node = network.add("b");
    const owner = new Owner(network, "a", 1);
    const stream = owner.stream(node.member);
    const synced = syncReplica(owner.transfer(stream));
    while (node.replica?.isComplete !== true) await tick();
    // The final reply is still in flight. Until it arrives, writes don't wait for this replica.
    expect(stream.required).toBe(false);
    const held: (() => void)[] = [];
    network.held = held;
    expect(await owner.run(set("k", "v"))).toBe("OK");
    while (!stream.required || held.length === 0) await tick();
    expect(owner.owned.isCommitted).toBe(false);
    let isSynced = false;
    void synced.then(() => {
      isSynced = true;
    });
    for (let i = 0; i < 20; i++) await tick();
    expect([isSynced, contents(node.replica!)]).toEqual([false, []]);
    network.held = undefined;
    for (const deliver of held) deliver();
    await synced;
    expect(contents(node.replica!)).toEqual(["k=v@0"]);
  });

  test("a dropped replica no longer delays writes", async () => {
    const network = new Network();
    const owner = new Owner(network, "a", 1);
    const stream = await owner.syncReplica(network.add("b").member);
    network.cut = true;
    const answer = owner.run(set("k", "v"));
    await tick();
    owner.drop(stream);
    expect(await answer).toBe("OK");
  });

  test("a waiting write has an unknown outcome if it times out or the ownership ends", async () => {
    const network = new Network();
    const owner = new Owner(network, "a", 1);
    await owner.syncReplica(network.add("b").member);
    network.cut = true;
    const late = owner.run(set("k", "v"), -1);
    const lost = owner.run(set("k", "w"));
    owner.owned.expire(performance.now());
    expect(await late).toMatchObject({ code: "DEADLINE_EXCEEDED", outcome: "unknown" });
    owner.owned.close(new RingcacheError("LINK_LOST", "gone", { outcome: "unknown" }));
    expect(await lost).toMatchObject({ code: "LINK_LOST", outcome: "unknown" });
  });

  test("a replica accepts nothing from an owner of an earlier epoch", async () => {
    const network = new Network();
    const node = network.add("b");
    const owner = new Owner(network, "a", 1);
    const stream = await owner.syncReplica(node.member);
    node.ownershipEpoch = 2;
    let settled = false;
    void owner.run(set("k", "v")).then(() => (settled = true));
    while (stream.state !== "refused") await tick();
    expect(settled).toBe(false);
    expect(contents(node.replica!)).toEqual([]);
    const begin = {
      step: TransferStage.begin,
      partition,
      ownershipEpoch: 1,
      session: 9,
      body: encodeBegin({ lsn: 0, seed: { low: 1, high: 2 }, nowMs: 0, entries: 0, clockOffsetMs: 0 }),
    };
    expect(node.serve("a", PeerKind.handoff, encodeMessage(begin))).toEqual(no);
  });

  test("late messages from an earlier sync session are refused", async () => {
    const network = new Network();
    const node = network.add("b");
    const begin = (session: number) =>
      node.serve(
        "a",
        PeerKind.handoff,
        encodeMessage({
          step: TransferStage.begin,
          partition,
          ownershipEpoch: 1,
          session,
          body: encodeBegin({ lsn: 0, seed: { low: 1, high: 2 }, nowMs: 0, entries: 0, clockOffsetMs: 0 }),
        }),
      );
    begin(2);
    expect(begin(1)).toEqual(no);
    const final = {
      step: TransferStage.final,
      partition,
      ownershipEpoch: 1,
      session: 1,
      body: Buffer.alloc(16),
    };
    expect(node.serve("a", PeerKind.handoff, encodeMessage(final))).toEqual(no);
    expect(node.replica!.isComplete).toBe(false);
  });
});

const key = fc.integer({ min: 0, max: 12 }).map((n) => `k${n}`);
const step = fc.oneof(
  { weight: 6, arbitrary: fc.tuple(fc.constant("set" as const), key) },
  { weight: 3, arbitrary: fc.tuple(fc.constant("append" as const), key) },
  { weight: 2, arbitrary: fc.tuple(fc.constant("delete" as const), key) },
  { weight: 2, arbitrary: fc.tuple(fc.constant("tick" as const), key) },
);

function command([kind, name]: readonly ["set" | "append" | "delete", string], i: number): Operation {
  if (kind === "append") return append(name, `+${i}`);
  return kind === "delete" ? del(name) : set(name, `the value of step ${i}`);
}

test("a delta sync makes a restarted node's replica identical, whatever was written meanwhile", async () => {
  await fc.assert(
    fc.property(
      fc.array(step, { maxLength: 60 }),
      fc.array(step, { maxLength: 60 }),
      fc.array(step, { maxLength: 20 }),
      async (before, meanwhile, during) => {
        const network = new Network();
        const node = network.add("b");
        const member = { ...node.member, about: { ...thisRelease, disk: "1" } };
        const owner = new Owner(network, "a", 1, { ...empty(), history: stores.history(0) });
        for (let i = 0; i < 400; i++) await owner.run(set(`k${i}`, "x".repeat(100)));
        const stream = await owner.syncReplica(member);
        const play = async (steps: typeof before): Promise<void> => {
          for (const [i, [kind, name]] of steps.entries()) {
            if (kind === "tick") await tick();
            else void owner.run(command([kind, name], i));
          }
        };
        await play(before);
        await tick();
        // Simulate loading the replica from disk.
        const replica = node.replicas.take(partition)!;
        owner.drop(stream);
        node.replicas.keep(partition, Object.assign(replica, { isRetained: true }));
        await play(meanwhile);
        network.bytes = 0;
        const synced = owner.syncReplica(member);
        await play(during);
        await synced;
        await owner.run(set("last", "v"));
        expect(contents(node.replica!)).toEqual(contents(owner.owned.data));
        expect(network.bytes).toBeLessThan(20_000);
      },
    ),
    { numRuns: 60 },
  );
});

test("a sync produces an identical replica despite concurrent writes and broken links", async () => {
  await fc.assert(
    fc.property(
      fc.array(step, { maxLength: 120 }),
      fc.integer({ min: 0, max: 300 }),
      fc.nat(),
      async (steps, before, seed) => {
        const network = new Network();
        const node = network.add("b");
        const owner = new Owner(network, "a", 1);
        for (let i = 0; i < before; i++)
          await owner.run(set(`k${i % 40}`, "x".repeat(i % 7 === 0 ? 30_000 : i)));
        let random = seed;
        network.trouble = () => {
          random = (random * 1_103_515_245 + 12_345) % 2 ** 31;
          return random % 11 === 0 ? "lost" : random % 13 === 0 ? "unanswered" : "none";
        };
        const synced = owner.syncReplica(node.member);
        const answers: Promise<unknown>[] = [];
        for (const [i, [kind, name]] of steps.entries()) {
          if (kind === "tick") await tick();
          else answers.push(owner.run(command([kind, name], i)));
        }
        await synced;
        answers.push(owner.run(set("last", "v")));
        await Promise.all(answers);
        expect(contents(node.replica!)).toEqual(contents(owner.owned.data));
        expect(node.replica!.lsn).toBe(owner.owned.data.lsn);
        expect(owner.owned.waiting).toBe(0);
      },
    ),
    { numRuns: 60 },
  );
});

test("a failover loses no acknowledged write and leaves the other replica identical", async () => {
  await fc.assert(
    fc.property(
      fc.array(step, { minLength: 1, maxLength: 80 }),
      fc.nat(),
      fc.boolean(),
      async (steps, seed, first) => {
        const network = new Network();
        const nodes = [network.add("b"), network.add("c")];
        const owner = new Owner(network, "a", 1);
        for (const node of nodes) await owner.syncReplica(node.member);
        let random = seed;
        network.trouble = () => {
          random = (random * 1_103_515_245 + 12_345) % 2 ** 31;
          return random % 4 === 0 ? "lost" : random % 5 === 0 ? "unanswered" : "none";
        };
        /** By key, the possible values: those of the last acknowledged write and all later ones. */
        const possible = new Map<string, { step: number; value: string | undefined }[]>();
        for (const [i, [kind, name]] of steps.entries()) {
          if (kind === "tick") await tick();
          else {
            const now = command([kind, name], i);
            const before = possible.get(name) ?? [{ step: -1, value: undefined }];
            const given = now.values[0]?.buffer.toString();
            const value = kind === "append" ? (before.at(-1)!.value ?? "") + given : given;
            possible.set(name, [...before, { step: i, value }]);
            // One of the routers has only ever written once.
            const dedupRecord = { origin: i === 3 ? "r" : `r${i % 2}`, sequence: i + 1, oldest: 0 };
            void owner.run(now, undefined, dedupRecord).then((answer) => {
              if (answer instanceof RingcacheError) return;
              possible.set(
                name,
                possible.get(name)!.filter((one) => one.step >= i),
              );
            });
          }
        }
        owner.owned.close(new RingcacheError("CLOSED", "dead", { outcome: "unknown" }));
        network.trouble = () => "none";
        await tick();
        network.trouble = () => {
          random = (random * 1_103_515_245 + 12_345) % 2 ** 31;
          return random % 5 === 0 ? "lost" : random % 7 === 0 ? "unanswered" : "none";
        };
        const [next, other] = first ? [nodes[0]!, nodes[1]!] : [nodes[1]!, nodes[0]!];
        const replica = next.replicas.take(partition)!;
        const successor = new Owner(network, next.member.id, 2, replica, replica.tail);
        other.ownershipEpoch = 2;
        const before = stateOf(other.replica!);
        const after = stateOf(replica);
        other.served = () => expect([before, after]).toContainEqual(stateOf(other.replica!));
        await successor.resume(other.member);
        other.served = () => {};
        network.trouble = () => "none";
        expect(stateOf(other.replica!)).toEqual(after);
        expect(successor.owned.isCommitted).toBe(true);
        for (const [name, values] of possible) {
          const entry = successor.owned.data.store.get(Buffer.from(name), 0);
          expect(values.map(({ value }) => value)).toContain(entry?.value.toString());
        }
        await successor.run(set("last", "v"));
        expect(contents(other.replica!)).toEqual(contents(successor.owned.data));
      },
    ),
    { numRuns: 150 },
  );
});

test("an owner that handed its partition over continues as a replica of the next owner", async () => {
  const network = new Network();
  const a = network.add("a");
  const b = network.add("b");
  const owner = new Owner(network, "a", 1);
  await owner.syncReplica(b.member);
  for (let i = 0; i < 50; i++) void owner.run(set(`k${i % 7}`, `v${i}`));
  await owner.owned.until(() => owner.owned.isCommitted);
  a.replicas.keep(partition, formerOwnerReplicaOf(owner.owned.data, 1));
  const replica = b.replicas.take(partition)!;
  const next = new Owner(network, "b", 2, replica, replica.tail);
  await next.resume(a.member);
  await next.run(set("k1", "new"));
  expect(contents(a.replica!)).toEqual(contents(next.owned.data));
});

const tagged = (key: string): Operation =>
  putOf(Buffer.from(key), Buffer.from("v"), { tags: [Buffer.from("t")] });
const invalidate = atomicBatchOf([
  operation(Code.invalidate, [], { flags: Invalidation.deleteTag, name: Buffer.from("t") }),
]);
const isThere = ({ store }: Partition, key: string): boolean => store.has(Buffer.from(key), 1);

test("a replica that is synced after a tag invalidation hides the invalidated entries", async () => {
  const network = new Network();
  const node = network.add("b");
  const owner = new Owner(network, "a", 1);
  await owner.run(tagged("old"));
  await owner.run(invalidate);
  await owner.run(tagged("new"));
  await owner.syncReplica(node.member);
  expect([isThere(node.replica!, "old"), isThere(node.replica!, "new")]).toEqual([false, true]);
  expect(node.replica!.store.digest()).toBe(owner.owned.data.store.digest());
  owner.owned.sweep(Date.now(), 100);
  await owner.owned.until(() => owner.owned.isCommitted);
  expect([node.replica!.store.size, node.replica!.store.invalidations.last]).toEqual([1, 0]);
});

test.each(["received the invalidation", "missed the invalidation"])(
  "after a failover during an invalidation, a new owner that has %s makes the other replica identical",
  async (what) => {
    const network = new Network();
    const [b, c] = [network.add("b"), network.add("c")];
    const owner = new Owner(network, "a", 1);
    for (const node of [b, c]) await owner.syncReplica(node.member);
    await owner.run(tagged("k"));
    network.cutFrom = "c";
    const answers: unknown[] = [];
    void owner.run(invalidate).then((answer) => answers.push(answer));
    void owner.run(get("k")).then((answer) => answers.push(answer));
    while (isThere(b.replica!, "k")) await tick();
    expect([isThere(c.replica!, "k"), answers]).toEqual([true, []]);
    owner.owned.close(new RingcacheError("CLOSED", "dead", { outcome: "unknown" }));
    network.cutFrom = "";
    const [next, other] = what === "received the invalidation" ? [b, c] : [c, b];
    const replica = next.replicas.take(partition)!;
    const successor = new Owner(network, next.member.id, 2, replica, replica.tail);
    other.ownershipEpoch = 2;
    await successor.resume(other.member);
    expect(isThere(other.replica!, "k")).toBe(next === c);
    expect(other.replica!.store.digest()).toBe(replica.store.digest());
  },
);

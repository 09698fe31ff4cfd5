/** Requests between real nodes: they share frames, and keep their order on each key. */
import { getEventListeners, once } from "node:events";
import { connect } from "node:net";
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";
import { ask } from "../../../tests/support/node/ask.ts";
import { byPosition } from "../../../tests/support/node/by-position.ts";
import { RecordedSpans } from "../../../tests/support/recorded-spans.ts";
import { MemoryCluster } from "../../../tests/support/redis/memory-cluster.ts";
import { RingcacheError } from "../../base/errors.ts";
import { systemRuntime } from "../../base/runtime.ts";
import {
  atomicBatchCode,
  Code,
  type Operation,
  ofKey,
  operation,
  setOf,
} from "../../engine/keyspace/operation.ts";
import { operationTable } from "../../engine/operations/table.ts";
import { ok } from "../../engine/results/result.ts";
import { Offers } from "../../peers/framing/offers.ts";
import { PeerKind } from "../../ring/rpc/peer-kinds.ts";
import { storedKey } from "../../storage/databases.ts";
import { Span } from "../../storage/span.ts";
import { silentLog } from "../../telemetry/log.ts";
import { Via } from "../../telemetry/metrics/operations.ts";
import { findSpans } from "../../telemetry/tracing.ts";
import type { CacheNode } from "../node.ts";
import { decodeRequest } from "../protocol/wire.ts";
import { PartitionOrder } from "./key-order.ts";

let cluster: MemoryCluster;

beforeAll(async () => {
  cluster = await MemoryCluster.start();
});
afterAll(() => cluster.close());

const execute = (request: Operation) =>
  new Promise((resolve) =>
    cluster.nodes[0]!.execute(request, (error, result) =>
      resolve(error ?? (result instanceof Span ? result.text : result)),
    ),
  );
const add = (key: Buffer, amount = 1) => execute(operation(Code.add, [key], { delta: amount }));
const keysOf = (prefix: string) => Array.from({ length: 100 }, (_, i) => Buffer.from(`${prefix}:${i}`));

function spyOnCalls({ nodes }: MemoryCluster = cluster) {
  const { peers } = nodes[0]!.ring;
  const original = peers.call.bind(peers);
  const spy = vi.spyOn(peers, "call");
  onTestFinished(() => spy.mockRestore());
  const isRequest = (kind: number) => kind === PeerKind.operations || kind === PeerKind.command;
  return { spy, original, sent: () => spy.mock.calls.map(([, kind]) => kind).filter(isRequest) };
}

/** Freezes the clock. Otherwise, on a slow machine, an owner would refuse the rest of a frame that takes too long. */
function stopClock() {
  const spy = vi.spyOn(systemRuntime, "monotonicMs").mockReturnValue(systemRuntime.monotonicMs());
  onTestFinished(() => spy.mockRestore());
}

/** An operation with the arguments that its form requires. Some of these fail, which also counts as a reply. */
function sampleOf(code: Code, key: Buffer): Operation {
  const letters = [...operationTable[code]!.form];
  const numbers = letters.filter((letter) => letter === "n" || letter === "i").map(() => 0);
  const isScript = code === Code.evaluate || code === Code.evaluateWithoutAdding;
  const values = isScript ? ["0".repeat(40), "return 1"] : letters.includes("v") ? ["1"] : [];
  return byPosition(code, [key], { numbers, values: values.map((value) => Buffer.from(value)) });
}

describe.each([
  ["by default", {}],
  ["with a timeout", { deadlineMs: 60_000 }],
  ["in database 1", { database: 1 }],
  ["with OpenTelemetry", { isTraced: true }],
])(
  "%s",
  (_, {
    deadlineMs,
    database = 0,
    isTraced,
  }: { deadlineMs?: number; database?: number; isTraced?: boolean }) => {
    let own: MemoryCluster;
    let spans: RecordedSpans | undefined;
    beforeAll(async () => {
      spans = isTraced ? new RecordedSpans() : undefined;
      own = await MemoryCluster.start({}, 3, { spans: spans && (await findSpans(silentLog)) });
      // A request that meets a handover is sent again.
      const isStable = ({ ring }: CacheNode): boolean =>
        ring.map.assignments.every(
          ({ owner, incoming }, partition) =>
            incoming === "" && own.nodes.find(({ nodeId }) => nodeId === owner)!.ring.serves(partition),
        );
      await vi.waitUntil(() => own.nodes.every(isStable), 30_000);
    });
    afterAll(async () => {
      await own.close();
      spans?.end();
    });

    test.each(Object.entries(Code))(
      "100 concurrent calls of %s take one frame per owner",
      async (name, code) => {
        const { sent } = spyOnCalls(own);
        stopClock();
        spans?.reset();
        const calls = keysOf(name).map((key) =>
          ask(own.nodes[0]!, sampleOf(code, storedKey(database, key)), deadlineMs, Via.http),
        );
        const errors = (await Promise.allSettled(calls)).flatMap((call) =>
          call.status === "rejected" ? [call.reason.code] : [],
        );
        expect(errors.filter((error) => error !== "INTERNAL")).toEqual([]);
        expect(sent()).toEqual([PeerKind.operations, PeerKind.operations]);
        if (spans !== undefined) expect(spans.getFinishedSpans().length).toBeGreaterThan(100);
      },
    );
  },
);

test("reads and writes of the library share a frame, whatever their options", async () => {
  const cache = cluster.cache();
  const { sent } = spyOnCalls();
  stopClock();
  const calls = keysOf("mixed").flatMap((key) => [
    cache.set(`${key}:a`, 1, { timeout: 60 }),
    cache.increment(`${key}:b`, 1, { ttl: 60, signal: new AbortController().signal }),
  ]);
  await Promise.all([...calls, cache.getMany(keysOf("many").slice(0, 50).map(String))]);
  expect(sent()).toEqual([PeerKind.operations, PeerKind.operations]);
});

test.each([0, 1])(
  "200 pipelined pairs of HSET and EXPIRE in database %i take a few frames",
  async (database) => {
    const client = cluster.client();
    await client.select(database);
    const { sent } = spyOnCalls();
    stopClock();
    const pipeline = client.pipeline();
    for (let i = 0; i < 200; i++) pipeline.hset(`pair:${i}`, "a", 1, "b", 2).expire(`pair:${i}`, 60);
    const replies = (await pipeline.exec())!;
    expect(replies.map(([error, reply]) => error ?? reply)).toEqual(Array(200).fill([2, 1]).flat());
    expect(sent().length).toBeLessThanOrEqual(8);
  },
);

test("a pipeline that takes many ticks still takes a few round trips, in order", async () => {
  const own = await MemoryCluster.start();
  onTestFinished(() => own.close());
  const client = own.client();
  await client.ping();
  const { spy, original } = spyOnCalls(own);
  const held: (() => void)[] = [];
  spy.mockImplementation((peer, kind, payload, ...rest) => {
    const copy = Buffer.from(payload);
    if (kind !== PeerKind.operations && kind !== PeerKind.command) original(peer, kind, copy, ...rest);
    else held.push(() => original(peer, kind, copy, ...rest));
  });
  // A connection's share of a tick is used up after a few commands.
  let nowMs = systemRuntime.monotonicMs();
  const clock = vi.spyOn(systemRuntime, "monotonicMs").mockImplementation(() => (nowMs += 0.02));
  onTestFinished(() => clock.mockRestore());
  const pipeline = client.pipeline();
  for (let i = 0; i < 200; i++) pipeline.hset(`pair:${i}`, "a", 1).expire(`pair:${i}`, 60);
  let replies: unknown[] | undefined;
  void pipeline.exec().then((all) => (replies = all!.map(([error, reply]) => error ?? reply)));
  let roundTrips = 0;
  while (replies === undefined) {
    for (let tick = 0; tick < 100; tick++) await new Promise(setImmediate);
    if (held.length > 0) roundTrips++;
    for (const send of held.splice(0)) send();
  }
  expect(replies).toEqual(Array(400).fill(1));
  expect(roundTrips).toBeLessThanOrEqual(8);
});

test("a request that waits at the owner holds up no other in its frame", async () => {
  const [first, second] = [cluster.cache(0), cluster.cache(1)];
  const { ring } = first.node;
  const [slow, quick] = keysOf("slow")
    .map(String)
    .filter((key) => ring.nodeFor(key) === "node-2");
  const lease = (await second.lock(slow!, { ttl: 600 }))!;
  const waiting = first.lock(slow!, { ttl: 600, wait: 600 });
  for (let i = 0; i < 20; i++) expect(await first.increment(quick!)).toBe(i + 1);
  await lease.release();
  expect(await waiting).toBeDefined();
});

test("concurrent reads of large and small values succeed although a frame's results are limited to 1 MiB", async () => {
  const keys = keysOf("sizes").slice(0, 30);
  const values = keys.map((_, i) => String(i % 10).repeat([1, 40_000, 200_000, 2_000_000][i % 4]!));
  await Promise.all(keys.map((key, i) => execute(setOf(key, Buffer.from(values[i]!)))));
  const { sent } = spyOnCalls();
  const found = await Promise.all(
    keys.map((key) => ask(cluster.nodes[0]!, ofKey(Code.get, key), undefined, Via.http)),
  );
  expect(found.map((value, i) => value === values[i])).toEqual(keys.map(() => true));
  expect(sent()).toContain(PeerKind.command);
});

test("calls of the library take effect in their order, also around an invalidation", async () => {
  const cache = cluster.cache();
  const keys = keysOf("tagged").map(String);
  const set = (value: number) => keys.map((key) => cache.set(key, value, { tags: ["tag"] }));
  const get = () => Promise.all(keys.map((key) => cache.get(key)));
  const writes = set(1);
  await new Promise(setImmediate);
  writes.push(...set(2));
  const before = get();
  writes.push(cache.invalidateTag("tag"));
  const after = get();
  writes.push(...set(3));
  const last = get();
  await Promise.all(writes);
  expect((await Promise.all([before, after, last])).map((values) => [...new Set(values)])).toEqual([
    [2],
    [undefined],
    [3],
  ]);
});

test("neither a read nor a write overtakes an earlier write", async () => {
  for (const key of keysOf("order").slice(0, 20)) {
    const append = operation(Code.append, [key], { value: Buffer.from("0") });
    const results = [
      execute(setOf(key, Buffer.from("1"))),
      execute(append),
      add(key),
      execute(ofKey(Code.get, key)),
    ];
    expect(await Promise.all(results)).toEqual([ok, 2, 11, "11"]);
  }
});

test("when the reply is lost, each request is retried, executed once, and has its first result", async () => {
  const { spy, original } = spyOnCalls();
  let losses = 0;
  spy.mockImplementation((peer, kind, payload, timeoutMs, handler) => {
    const lose = () => handler.failed(new RingcacheError("LINK_LOST", "cut", { outcome: "unknown" }));
    const isLost = kind === PeerKind.operations && losses-- > 0;
    original(peer, kind, payload, timeoutMs, isLost ? { reply: lose, failed: lose } : handler);
  });
  const keys = keysOf("lost");
  for (const sum of [1, 2]) {
    losses = 4;
    const results = keys.map((key) => Promise.all([execute(ofKey(Code.get, key)), add(key)]));
    expect(await Promise.all(results)).toEqual(keys.map(() => [sum === 1 ? null : "1", sum]));
    expect(losses).toBeLessThan(0);
  }
});

test("a read that is retried alone after a later write has its first result", async () => {
  const { ring } = cluster.nodes[0]!;
  const key = keysOf("alone").find((one) => {
    const { owner, replicas } = ring.map.assignments[ring.partitionFor(one)]!;
    return ![owner, ...replicas].includes(ring.nodeId);
  })!;
  await add(key);
  const { spy, original } = spyOnCalls();
  const codes: number[] = [];
  spy.mockImplementation((peer, kind, payload, timeoutMs, handler) => {
    const lose = () => {
      // A request that must be relayed travels alone. It then takes the direct link after all.
      const spies = [
        vi.spyOn(ring.relay, "reaches").mockReturnValue(false),
        vi.spyOn(ring.relay, "call").mockImplementation((...args) => ring.peers.call(...args)),
      ];
      for (const one of spies) onTestFinished(() => one.mockRestore());
      handler.failed(new RingcacheError("LINK_LOST", "cut", { outcome: "unknown" }));
    };
    if (kind === PeerKind.command) codes.push(decodeRequest(Buffer.from(payload)).request.code);
    original(
      peer,
      kind,
      payload,
      timeoutMs,
      kind === PeerKind.operations ? { reply: lose, failed: lose } : handler,
    );
  });
  expect(await Promise.all([execute(ofKey(Code.get, key)), add(key)])).toEqual(["1", 2]);
  expect(codes).toEqual([atomicBatchCode, atomicBatchCode]);
});

test("the replies to a short pipeline leave in one write, although the first is ready earlier", async () => {
  const { ring } = cluster.nodes[0]!;
  const keyOn = (id: string) => keysOf("one-write").find((key) => ring.nodeFor(key) === id)!;
  const socket = connect(cluster.servers[0]!.port, "127.0.0.1");
  onTestFinished(() => void socket.destroy());
  const get = (key: Buffer) => `*2\r\n$3\r\nGET\r\n$${key.length}\r\n${key}\r\n`;
  socket.write(get(keyOn("node-1")) + get(keyOn("node-2")));
  expect(String((await once(socket, "data"))[0])).toBe("$-1\r\n$-1\r\n");
});

test("a lone write doesn't wait for the answer to the one before it", async () => {
  const keys = keysOf("lone").filter((key) => cluster.nodes[0]!.ring.nodeFor(key) === "node-2");
  const { spy, original, sent } = spyOnCalls();
  const held: (() => void)[] = [];
  spy.mockImplementation((peer, kind, payload, ...rest) => {
    const copy = Buffer.from(payload);
    if (kind === PeerKind.operations) held.push(() => original(peer, kind, copy, ...rest));
    else original(peer, kind, payload, ...rest);
  });
  const writes = [];
  for (const key of keys.slice(0, 2)) {
    writes.push(add(key));
    await new Promise(setImmediate);
    expect(sent()).toHaveLength(writes.length);
  }
  for (const send of held) send();
  expect(await Promise.all(writes)).toEqual([1, 1]);
});

test("getMany adds one listener to its signal, however many keys are remote", async () => {
  const { signal } = new AbortController();
  const reading = cluster.cache().getMany(keysOf("signal").map(String), { signal });
  const listeners = getEventListeners(signal, "abort").length;
  expect([listeners, (await reading).errors.size]).toEqual([1, 0]);
});

test("a write that times out while it waits for a grant doesn't overwrite a later one", async () => {
  const [first, second] = [cluster.nodes[0]!, cluster.nodes[1]!];
  const key = keysOf("grant").find((one) => first.ring.nodeFor(one) === "node-2")!;
  const { spy: calls } = spyOnCalls();
  const granted = vi.spyOn(Offers.prototype, "granted").mockImplementationOnce(() => {});
  onTestFinished(() => granted.mockRestore());
  await expect(ask(first, setOf(key, Buffer.alloc(3_000_000)), 50)).rejects.toMatchObject({
    outcome: "unknown",
  });
  await ask(second, setOf(key, Buffer.from("later")));
  const reply = vi.spyOn(calls.mock.calls.find(([, kind]) => kind === PeerKind.command)![4], "reply");
  await expect.poll(() => granted.mock.calls.length, { timeout: 10_000 }).toBe(1);
  (granted.mock.contexts[0] as Offers).granted(...granted.mock.calls[0]!);
  await expect.poll(() => reply.mock.calls.length, { timeout: 10_000 }).toBe(1);
  expect(await ask(second, ofKey(Code.length, key))).toBe("later".length);
});

test("a frame that would break the order of a key fails instead of being sent", async () => {
  const key = keysOf("broken").find((one) => cluster.nodes[0]!.ring.nodeFor(one) === "node-2")!;
  const spy = vi.spyOn(PartitionOrder.prototype, "hasWrites").mockReturnValue(false);
  const writes = [execute(setOf(key, Buffer.alloc(40_000))), execute(setOf(key, Buffer.from("overtakes")))];
  spy.mockRestore();
  expect(await Promise.all(writes)).toMatchObject([ok, { code: "INTERNAL", outcome: "none" }]);
  expect(await execute(ofKey(Code.length, key))).toBe(40_000);
});

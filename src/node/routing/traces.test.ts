/** Operations on two nodes of this process, with the real OpenTelemetry. */
import { context, SpanKind, SpanStatusCode, trace } from "@opentelemetry/api";
import type { ReadableSpan } from "@opentelemetry/sdk-trace-node";
import { afterAll, beforeAll, beforeEach, expect, test, vi } from "vitest";
import { ask } from "../../../tests/support/node/ask.ts";
import { RecordedSpans } from "../../../tests/support/recorded-spans.ts";
import { systemRuntime as runtime } from "../../base/runtime.ts";
import { defaultNodeConfig } from "../../config/config.ts";
import { MemoryCoordination, MemoryStore } from "../../coordination/memory.ts";
import { atomicBatchOf, Code, ofKey, operation } from "../../engine/keyspace/operation.ts";
import { Cache } from "../../library/cache.ts";
import { Codec } from "../../library/encoding/codec.ts";
import { bytesSerializer } from "../../library/encoding/serializers.ts";
import { DirectNode } from "../../library/node/direct-node.ts";
import { Host } from "../../library/requests/host.ts";
import { MemoryTransport } from "../../peers/memory-transport.ts";
import { silentLog } from "../../telemetry/log.ts";
import { findSpans } from "../../telemetry/tracing.ts";
import { CacheNode } from "../node.ts";
import { ReplicaReader } from "../replica-reads/replica-reader.ts";

let exporter: RecordedSpans;
const nodes: CacheNode[] = [];
let cache: Cache<Uint8Array>;

let stopMocking: () => void;
afterAll(() => stopMocking());

beforeAll(async () => {
  // OpenTelemetry is not set up yet.
  expect(await findSpans(silentLog)).toBeUndefined();
  exporter = new RecordedSpans();
  const spans = await findSpans(silentLog);
  expect(spans).toBeDefined();
  // Without reads at replicas, every operation on a key of b is routed.
  const withoutLeases = vi.spyOn(ReplicaReader.prototype, "leased").mockReturnValue(undefined);
  stopMocking = () => withoutLeases.mockRestore();
  const store = new MemoryStore(runtime);
  const transport = new MemoryTransport(runtime);
  const start = (node: string): Promise<CacheNode> =>
    CacheNode.start({
      config: { ...defaultNodeConfig, node, partitions: 4, peerHost: "h", advertiseHost: "h" },
      coordination: new MemoryCoordination(store),
      runtime,
      transport,
      log: silentLog,
      spans,
    });
  nodes.push(...(await Promise.all([start("a"), start("b")])));
  for (const { ring } of nodes) {
    await ring.waitForNodes(2);
    await ring.waitForPartitions();
  }
  cache = new Cache(new Host(new DirectNode({ node: nodes[0]!, runtime, release: async () => {} })), {
    codec: new Codec({ serializer: bytesSerializer }),
  });
});
afterAll(async () => {
  for (const node of nodes) await node.close();
  exporter.end();
});
beforeEach(async () => {
  // The previous test's spans may still be ending. Requests are answered in order, so one more request
  // flushes them.
  await cache.has(keyOf("b"));
  await byName("EXISTS cache-platform", SpanKind.SERVER);
  exporter.reset();
});

/** A key that this node owns. */
function keyOf(node: string): string {
  for (let i = 0; ; i++) if (nodes[0]!.ring.nodeFor(`secret ${i}`) === node) return `secret ${i}`;
}

const value = Buffer.from("classified");

/** Long enough to distinguish a span that never ends from a busy machine. */
const spanMsMax = 20_000;

/**
 * Waits for the span to end. The owner's span may outlast the operation, which completes as soon as all
 * replicas have the write.
 */
function byName(name: string, kind?: SpanKind): Promise<ReadableSpan> {
  return vi.waitFor(() => {
    const spans = exporter.getFinishedSpans().filter((span) => span.name === name);
    const found = spans.filter((span) => kind === undefined || span.kind === kind);
    expect(found).toHaveLength(1);
    return found[0]!;
  }, spanMsMax);
}

const idOf = (span: ReadableSpan): string => span.spanContext().spanId;
const traceOf = (span: ReadableSpan): string => span.spanContext().traceId;

test("a local write has a span under the active span, with a child for replication", async () => {
  const key = keyOf("a");
  const application = trace.getTracer("application").startSpan("checkout");
  await context.with(trace.setSpan(context.active(), application), () => cache.set(key, value));
  application.end();
  const set = await byName("SET cache-platform");
  expect(set.kind).toBe(SpanKind.CLIENT);
  expect(set.parentSpanContext?.spanId).toBe(application.spanContext().spanId);
  expect(traceOf(set)).toBe(application.spanContext().traceId);
  expect(set.attributes).toEqual({
    "db.system.name": "ringcache",
    "db.namespace": "cache-platform",
    "db.operation.name": "SET",
    "ringcache.node": "a",
    "ringcache.owner": "a",
    "ringcache.partition": nodes[0]!.ring.partitionFor(key),
    "ringcache.door": "library",
    "ringcache.route": "local",
    "ringcache.outcome": "stored",
  });
  expect(set.status.code).toBe(SpanStatusCode.UNSET);
  const replicate = await byName("replicate");
  expect(replicate.parentSpanContext?.spanId).toBe(idOf(set));
  expect(replicate.attributes).toEqual({ "ringcache.backups": ["b"] });
});

test("the owner's span of a routed operation is a child of the origin's", async () => {
  const key = keyOf("b");
  await cache.set(key, value);
  const origin = await byName("SET cache-platform", SpanKind.CLIENT);
  const owner = await byName("SET cache-platform", SpanKind.SERVER);
  expect(origin.attributes).toMatchObject({ "ringcache.route": "routed", "ringcache.owner": "b" });
  expect(traceOf(owner)).toBe(traceOf(origin));
  expect(owner.parentSpanContext).toMatchObject({ spanId: idOf(origin), isRemote: true });
  expect(owner.attributes).toEqual({
    "db.system.name": "ringcache",
    "db.namespace": "cache-platform",
    "db.operation.name": "SET",
    "ringcache.node": "b",
    "ringcache.origin": "a",
    "ringcache.partition": nodes[0]!.ring.partitionFor(key),
    "ringcache.outcome": "stored",
  });
  expect((await byName("replicate")).parentSpanContext?.spanId).toBe(idOf(owner));

  exporter.reset();
  expect(await cache.get(key)).toEqual(value);
  expect((await byName("GET cache-platform", SpanKind.SERVER)).attributes["ringcache.outcome"]).toBe("found");
  expect(await cache.get("absent")).toBeUndefined();
  expect(await cache.delete(key)).toBe(true);
  expect(await cache.compareAndSet(key, value, value)).toBe(false);
  const outcomes = exporter
    .getFinishedSpans()
    .filter((span) => span.kind === SpanKind.CLIENT)
    .map((span) => [span.attributes["db.operation.name"], span.attributes["ringcache.outcome"]]);
  expect(outcomes).toEqual([
    ["GET", "found"],
    ["GET", "absent"],
    ["DELETE", "found"],
    ["COMPARE_AND_SET", "not_stored"],
  ]);
});

test("the span of an atomic batch records its size and operation names", async () => {
  const key = Buffer.from(keyOf("b"));
  const add = operation(Code.add, [key], { delta: 1 });
  expect(await ask(nodes[0]!, atomicBatchOf([add, add]))).toEqual([1, 2]);
  expect((await byName("RUN cache-platform", SpanKind.CLIENT)).attributes).toMatchObject({
    "db.operation.batch.size": 2,
    "ringcache.steps": ["add"],
    "ringcache.outcome": "done",
  });
});

test("the span of a failed operation records its error code and outcome", async () => {
  const late = ask(nodes[0]!, ofKey(Code.get, Buffer.from(keyOf("b"))), 0);
  await expect(late).rejects.toMatchObject({ code: "DEADLINE_EXCEEDED" });
  const span = await byName("GET cache-platform", SpanKind.CLIENT);
  expect(span.status.code).toBe(SpanStatusCode.ERROR);
  expect(span.attributes).toMatchObject({ "error.type": "DEADLINE_EXCEEDED", "ringcache.outcome": "none" });
});

test("no span has a key or a value", async () => {
  for (const node of ["a", "b"]) {
    await cache.set(keyOf(node), value);
    await cache.get(keyOf(node));
    await cache.delete(keyOf(node));
  }
  const spans = exporter.getFinishedSpans();
  expect(spans.length).toBeGreaterThan(8);
  for (const { name, attributes, events, status } of spans) {
    expect(JSON.stringify({ name, attributes, events, status })).not.toMatch(/secret|classified/);
  }
});

test("an unsampled trace isn't recorded on any node", async () => {
  const unsampled = { traceId: "1".repeat(32), spanId: "2".repeat(16), traceFlags: 0 };
  const within = trace.setSpanContext(context.active(), unsampled);
  await context.with(within, () => cache.set(keyOf("b"), value));
  // Requests are answered in order, so this flushes the earlier spans.
  await cache.delete(keyOf("b"));
  await byName("DELETE cache-platform", SpanKind.SERVER);
  expect(exporter.getFinishedSpans().filter((span) => traceOf(span) === unsampled.traceId)).toEqual([]);
});

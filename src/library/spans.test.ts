import { SpanStatusCode, trace } from "@opentelemetry/api";
import { afterAll, beforeAll, expect, test } from "vitest";
import { RecordedSpans } from "../../tests/support/recorded-spans.ts";
import { type Cache, createCache, Embedded } from "../index.ts";

let exporter: RecordedSpans;
let cache: Cache;
beforeAll(async () => {
  exporter = new RecordedSpans();
  cache = await createCache({ coordination: new Embedded(), platform: "traced" });
});
afterAll(async () => {
  await cache.close();
  exporter.end();
});

/** Simulates an instrumented database client that a factory calls. */
function query<T>(answer: T): T {
  trace.getTracer("db").startSpan("query").end();
  return answer;
}

test("each factory call has a span, which is the parent of the spans that the factory starts", async () => {
  const users = cache.namespace("users");
  await users.getOrSet("secret", () => query("v"));
  await users.getOrSetMany(["a", "b"], ({ keys }) => query(keys.map((key) => [key, "v"])));
  await users.getOrSet("secret", () => query("v"));
  const fails = (): never => {
    throw query(new TypeError("secret"));
  };
  await users.getOrSet("c", fails).catch(() => {});
  const spans = exporter.getFinishedSpans();
  const loads = spans.filter(({ name }) => name === "LOAD traced");
  const queries = spans.filter(({ name }) => name === "query");
  expect(queries.map(({ parentSpanContext }) => parentSpanContext?.spanId)).toEqual(
    loads.map((span) => span.spanContext().spanId),
  );
  expect(loads.map(({ status }) => status.code)).toEqual([0, 0, SpanStatusCode.ERROR]);
  expect(loads[2]!.attributes).toMatchObject({ "ringcache.namespace": "users", "error.type": "TypeError" });
  expect(JSON.stringify(loads.map(({ attributes, events }) => [attributes, events]))).not.toContain("secret");
});

test("the read of getOrSet has the outcome absent for a miss, and found for a hit", async () => {
  const before = exporter.getFinishedSpans().length;
  for (let i = 0; i < 2; i++) await cache.getOrSet("outcome", () => "v", { ttl: 600, eager: 0.9 });
  const reads = exporter
    .getFinishedSpans()
    .slice(before)
    .filter(({ name }) => name === "GET traced");
  expect(reads.map(({ attributes }) => attributes["ringcache.outcome"])).toEqual(["absent", "found"]);
});

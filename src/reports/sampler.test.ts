import { afterEach, beforeEach, expect, test } from "vitest";
import { ManualRuntime } from "../../tests/support/manual-runtime.ts";
import { Kind, OperationCounters, Via } from "../telemetry/metrics/operations.ts";
import { Sampler } from "./sampler.ts";

let runtime: ManualRuntime;
let counters: OperationCounters;
let sampler: Sampler;
let measured: number;

beforeEach(() => {
  runtime = new ManualRuntime();
  counters = new OperationCounters(runtime);
  measured = 0;
  sampler = new Sampler({
    runtime,
    measure: () => {
      measured++;
      return {
        ...{ incarnation: "1", atMs: runtime.nowMs, operations: counters.read(), hits: 0, misses: 0 },
        ...{ executed: 0, entries: 0, replicaEntries: 0, evicted: 0, memoryBytes: 0, memoryMaxBytes: 0 },
        ...{ namespaces: [], hotKeys: [], coordination: "connected", warnings: [], disk: undefined },
      };
    },
    sampled: () => {},
  });
});
afterEach(() => sampler.close());

async function restFor(seconds: number): Promise<number> {
  const before = measured;
  await runtime.advance(seconds * 1_000);
  return measured - before;
}

test("a busy node is sampled every second, and an idle one every five seconds", async () => {
  for (let second = 0; second < 20; second++) {
    counters.answered(Via.http, Kind.get);
    expect(await restFor(1)).toBeGreaterThanOrEqual(1);
  }
  await restFor(15);
  expect(await restFor(20)).toBe(4);
});

test("an idle node's history still has a value for every second, and counts every operation", async () => {
  await restFor(20);
  for (let i = 0; i < 50; i++) counters.answered(Via.http, Kind.get);
  await restFor(5);
  const { operations_per_second: history } = sampler.history();
  expect(history.length).toBeGreaterThanOrEqual(24);
  expect(history.reduce((sum: number, value) => sum + (value ?? 0), 0)).toBe(50);
});

test("the latest sample of an idle node is less than a second old", async () => {
  await restFor(20);
  for (let i = 0; i < 10; i++) {
    await runtime.advance(1_000);
    expect(runtime.wallMs() - sampler.latest()!.at_ms).toBeLessThan(1_000);
  }
});

import { readFileSync } from "node:fs";
import { describe, expect, it } from "vitest";
import { ManualRuntime } from "../../tests/support/manual-runtime.ts";
import { StoreService } from "../../tests/support/node/store-service.ts";
import { type ErrorCode, errorTable } from "../base/errors.ts";
import { systemRuntime } from "../base/runtime.ts";
import { eventKinds } from "../reports/report.ts";
import { type Measures, Sampler } from "../reports/sampler.ts";
import { Histogram } from "../telemetry/metrics/histogram.ts";
import { NamespaceCounts } from "../telemetry/metrics/namespaces.ts";
import { OperationCounters } from "../telemetry/metrics/operations.ts";
import { defaultHttpLimits } from "./connection/limits.ts";

const measures: Measures = {
  ...{ entries: 0, replicaEntries: 0, memoryBytes: 0, memoryMaxBytes: 0, evicted: 0, executed: 0 },
  ...{ incarnation: "a", atMs: 0, hits: 0, misses: 0, coordination: "connected", warnings: [] },
  operations: new OperationCounters(new ManualRuntime()).read(),
  namespaces: [{ ...new NamespaceCounts("users").reading(), hits: 1 }],
  hotKeys: [{ key: "user:1", operationsPerSecond: 100 }],
  disk: {
    ...{
      lagMs: 0,
      syncs: new Histogram([1]).read(),
      checkpointAgeMs: 0,
      journalBytes: 0,
      checkpointBytes: 0,
    },
    ...{ freeBytes: 0, isFull: false, hasFailed: false, atticBytes: 0 },
  },
};

describe("docs/reference/http.md", () => {
  const page = readFileSync(new URL("../../docs/reference/http.md", import.meta.url), "utf8");

  it("lists the correct HTTP status for every error code", () => {
    const rows = [...page.matchAll(/^\| (\d{3}) \| (.*) \|$/gm)].flatMap(([, status, codes]) =>
      [...codes!.matchAll(/`([A-Z_]+)`/g)].map(([, code]) => [status, code]),
    );
    expect(rows.length).toBeGreaterThan(15);
    for (const [status, code] of rows) expect(errorTable[code as ErrorCode]?.status).toBe(Number(status));
  });

  it("explains every field of /stats and /status", () => {
    const service = new StoreService(systemRuntime);
    const explained = new Set([...page.matchAll(/`([a-z_]+)`/g)].map(([, name]) => name));
    const status = service.status();
    const fields = [service.stats(), service.stats().ring, status, status.members[0]!].flatMap(Object.keys);
    expect(fields.filter((field) => !explained.has(field))).toEqual([]);
  });

  it("explains every field of /cluster and /lookup, and every kind of event", async () => {
    const explained = new Set([...page.matchAll(/`(?:table\.)?([a-z0-9_-]+)`/g)].map(([, name]) => name));
    const cluster = await new StoreService(systemRuntime).cluster();
    const sampler = new Sampler({ runtime: new ManualRuntime(), measure: () => measures, sampled: () => {} });
    const { table, ...rest } = cluster;
    const sample = sampler.take();
    const parts = [
      rest,
      table,
      table.members[0]!,
      sample,
      sample.disk!,
      sample.namespaces![0]!,
      sample.hot_keys![0]!,
    ];
    const fields = [
      ...[...parts, sampler.history()].flatMap(Object.keys),
      ...eventKinds,
      "histories",
      "previous",
    ];
    expect(fields.filter((field) => !explained.has(field))).toEqual([]);
    sampler.close();
  });

  it("states the body size limit", () => {
    expect(page).toContain(`${defaultHttpLimits.bodySizeBytesMax.toLocaleString("en")} bytes`);
  });
});

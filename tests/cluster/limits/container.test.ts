/** Applications and servers with default memory options, in real memory cgroups. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { Cluster, type NodeProcess, Program, settled } from "../../support/processes/node-process.ts";
import { redisPort } from "../../support/redis/subject.ts";
import { MemoryCgroup } from "./memory-cgroup.ts";
import { BulkRedisClient, type Command } from "./overload.ts";

const script = fileURLToPath(new URL("container-app.mjs", import.meta.url));
/** A burst blocks the event loop, which must not cost a lease or a deadline on a slow machine. */
const patience = { leaseMs: 120_000, requestDeadlineMs: 120_000 };
vi.setConfig({ testTimeout: 300_000 });

interface Burst {
  readonly call: string;
  readonly count?: number;
  readonly rowCount?: number;
  readonly valueBytes?: number;
  readonly options?: object;
  /** The calls are made before the node has joined. */
  readonly isEarly?: boolean;
  readonly hasPeer?: boolean;
  readonly limitMb?: number;
}

let folder: string;
let cluster: Cluster;
const groups: MemoryCgroup[] = [];

beforeEach(({ skip }) => {
  if (!MemoryCgroup.isAvailable()) skip("no memory cgroup is writable");
  folder = mkdtempSync(join(tmpdir(), "ringcache-container-"));
  cluster = new Cluster(folder);
  return () => rmSync(folder, { recursive: true, maxRetries: 5 });
});
afterEach(async () => {
  await cluster?.end();
  for (const group of groups.splice(0)) group.remove();
});

function container(limitMb: number): readonly string[] {
  groups.push(new MemoryCgroup(limitMb));
  return groups.at(-1)!.launcher;
}

/** Returns the number of calls by outcome, and checks that the cache works afterwards. */
async function outcomesOf(entry: string, burst: Burst): Promise<Record<string, number>> {
  const start = (given: Burst, launcher?: readonly string[]): Program => {
    const options = { ...patience, ...given.options };
    return cluster.add(new Program([folder, JSON.stringify({ entry, ...given, options })], script, launcher));
  };
  if (burst.hasPeer) {
    const peer = start({ call: "idle" });
    await peer.until(() => peer.stdout || undefined, "the peer joins", 60_000);
  }
  const application = start(burst, container(burst.limitMb ?? 512));
  expect(await application.exited, application.stderr).toEqual({ code: 0, signal: null });
  const { outcomes, after } = JSON.parse(application.stdout);
  expect(after).toBe(1);
  return outcomes;
}

describe.each(["sharedCache", "createCache"])("%s", (entry) => {
  const large = { count: 20_000, valueBytes: 10_000 };

  test.each<[string, Burst]>([
    ["20,000 sets of 10 KB", { call: "set", ...large }],
    ["a million small sets", { call: "set", count: 1_000_000 }],
    ["20,000 sets of 10 KB in 256 MB", { call: "set", ...large, limitMb: 256 }],
    ["20,000 sets of 10 KB in a cluster", { call: "set", ...large, hasPeer: true }],
    ["20,000 sets of 10 KB before the join", { call: "set", ...large, isEarly: true }],
    ["20,000 compressed sets", { call: "set", ...large, options: { compress: { aboveBytes: 100 } } }],
    ["300,000 gets in a cluster", { call: "get", count: 300_000, hasPeer: true }],
    ["300,000 increments", { call: "increment", count: 300_000 }],
    ["300,000 updates", { call: "update", count: 300_000 }],
  ])("in a container, each of %s succeeds or gets OVERLOADED", async (_, burst) => {
    const { ok, OVERLOADED: _refused, ...others } = await outcomesOf(entry, burst);
    expect(others).toEqual({});
    expect(ok).toBeGreaterThan(1_000);
  });

  test("in 512 MB, writes that a full node refuses don't pile up", async () => {
    const burst = { call: "set", count: 100, valueBytes: 15e6, options: { eviction: "none" } };
    const { ok, OVERLOADED: _refused, MEMORY_FULL: _full, ...others } = await outcomesOf(entry, burst);
    expect(others).toEqual({});
    expect(ok).toBeGreaterThan(0);
  });

  test("in 512 MB, each of 50,000 calls of getOrSet gets its value", async () => {
    expect(await outcomesOf(entry, { call: "getOrSet", count: 50_000 })).toEqual({ ok: 50_000 });
  });

  test.each([
    [7_000, 10_000, "ok"],
    [150_000, 10, "ok"],
    [60_000, 10_000, "OVERLOADED"],
  ])(
    "in 512 MB, one setMany of %i objects with %i bytes ends with %s",
    async (rowCount, valueBytes, outcome) => {
      expect(await outcomesOf(entry, { call: "setRows", rowCount, valueBytes })).toEqual({ [outcome]: 1 });
    },
  );

  test("in 2 GB, 20,000 sets of 10 KB all succeed", async () => {
    expect(await outcomesOf(entry, { call: "set", ...large, limitMb: 2_048 })).toEqual({ ok: 20_000 });
  });

  test("in 512 MB, values, keys and tags of 160 MB are refused, and a factory's result is returned", async () => {
    const outcomes = await outcomesOf(entry, { call: "oversized" });
    expect(outcomes).toEqual({ VALUE_TOO_LARGE: 17, KEY_TOO_LONG: 2, OPTION_INVALID: 1, ok: 1 });
  });
});

function startServer(id: string, limitMb: number): NodeProcess {
  const args = ["--redis", "127.0.0.1:0", "--lease", "2m", "--request-deadline", "2m"];
  return cluster.spawn(id, { launcher: container(limitMb), args });
}

test.each([256, 512])(
  "two servers of %i MB survive 50 connections that pipeline values of 20 KB",
  async (mb) => {
    const nodes = [await startServer("node-1", mb).serving(), await startServer("node-2", mb).serving()];
    await settled(nodes, 60_000);
    const value = Buffer.alloc(20_000, "v");
    const pipeline = async (_: unknown, i: number): Promise<void> => {
      const client = new BulkRedisClient(redisPort(nodes[i % 2]!));
      for (let round = 0; round < 6; round++)
        await client.send(
          ...Array.from({ length: 50 }, (_, n): Command => ["SET", `${i}:${round}:${n}`, value]),
        );
      client.close();
    };
    await Promise.all(Array.from({ length: 50 }, pipeline));
    for (const node of nodes) expect((await node.stats()).total_evicted).toBeGreaterThan(0);
  },
);

test("a server refuses to start in a container that is too small for its defaults", async () => {
  const node = startServer("node-1", 192);
  expect((await node.exited).code).toBe(2);
  expect(node.stderr).toContain("needs at least 240 MiB of memory, but its container or machine has 192 MiB");
});

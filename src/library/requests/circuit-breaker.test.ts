/** Tests loads during an outage and during a failover. */
import { expect, onTestFinished, test, vi } from "vitest";
import {
  type Cache,
  type CreateCacheOptions,
  createCache,
  Embedded,
  type ErrorHandler,
} from "../../index.ts";

const keys = Array.from({ length: 32 }, (_, i) => `key ${i}`);

async function cluster(size: number, clientOptions: CreateCacheOptions<unknown> = {}, partitions = 8) {
  const coordination = new Embedded();
  const open = async (options: CreateCacheOptions<unknown>): Promise<Cache> => {
    const cache = await createCache({ coordination, partitions, ...options });
    onTestFinished(() => kill(cache));
    return cache;
  };
  const members = await Promise.all(Array.from({ length: size }, (_, i) => open({ node: `n${i}` })));
  for (const member of members) await member.node.whenReady();
  const onError = vi.fn<ErrorHandler>();
  // By default, a call that waited for the deadline would outlast the test.
  const client = await open({ role: "client", onError, requestDeadlineMs: 600_000, ...clientOptions });
  return { members, client, onError, open };
}

async function kill(cache: Cache): Promise<void> {
  await cache.node.close();
  await cache.close();
}

function gate(): { opened: Promise<void>; open(): void } {
  let open!: () => void;
  return { opened: new Promise((resolve) => (open = resolve)), open };
}

const nextTick = (): Promise<string> => new Promise((resolve) => setImmediate(resolve, "waited"));

test("with all members dead, loads fall back to the factory, stop waiting once the circuit opens, and are cached again after recovery", async () => {
  const { members, client, onError, open } = await cluster(1);
  const timeout = "500ms";
  const interrupted = client.getOrSet("interrupted", () => kill(members[0]!).then(() => 0));
  await expect.poll(() => members[0]!.node.ring.state).toBe("closed");
  const batch = client.getOrSetMany(["b"], () => [["b", 2]], { timeout });
  expect(await client.getOrSet("a", () => 1, { timeout })).toBe(1);
  expect([...(await batch)]).toEqual([["b", 2]]);
  expect(await interrupted).toBe(0);
  const reported = Object.fromEntries(onError.mock.calls.map(([, { key, reason }]) => [key, reason]));
  expect(reported).toEqual({ a: "unavailable", b: "unavailable", interrupted: "store" });

  for (const key of keys) expect(await Promise.race([client.getOrSet(key, () => key), nextTick()])).toBe(key);
  const loadAll = vi.fn(() => keys.map((key) => [key, 1] as const));
  expect([(await client.getOrSetMany(keys, loadAll)).size, loadAll.mock.calls.length]).toEqual([
    keys.length,
    1,
  ]);
  await expect(client.getOrSet("a", () => 1, { whenUnavailable: "throw" })).rejects.toThrow(
    /circuit breaker/,
  );

  // Callers that arrive during a load share the next one.
  const slow = gate();
  let loads = 0;
  const callers: Promise<unknown>[] = [];
  for (let i = 0; i < 5; i++) {
    callers.push(client.getOrSet("hot", () => slow.opened.then(() => ++loads)));
    await nextTick();
  }
  slow.open();
  expect(await Promise.all(callers)).toEqual([1, 2, 2, 2, 2]);

  const member = await open({ node: "replacement" });
  await expect.poll(() => client.getOrSet("a", () => 3).then(() => member.get("a"))).toBe(3);
});

test.each([1, 8])("a failover with %i partitions does not open the circuit", async (partitions) => {
  const { members, client, onError } = await cluster(3, { requestDeadlineMs: 30_000 }, partitions);
  await client.setMany(keys.map((key) => [key, "stored"]));
  // Longer than the cluster-wide outage threshold.
  for (const { node } of members) node.ring.onOwn(() => new Promise((resolve) => setTimeout(resolve, 1_600)));
  await kill(members.find(({ node }) => node.nodeId === client.node.ring.nodeForPartition(0))!);
  const values = await Promise.all(keys.map((key) => client.getOrSet(key, () => "loaded")));
  expect([new Set(values), onError.mock.calls]).toEqual([new Set(["stored"]), []]);
});

test("unavailable partitions open only their own circuits", async () => {
  const { members, client } = await cluster(2, { requestDeadlineMs: 2_000 });
  await client.setMany(keys.map((key) => [key, "stored"]));
  const keyOf = (node: string): string => keys.find((key) => client.node.ring.nodeFor(key) === node)!;
  const [healthy, stuck] = [keyOf("n0"), keyOf("n1")];
  const takeover = gate();
  onTestFinished(takeover.open);
  members[0]!.node.ring.onOwn(() => takeover.opened);
  await kill(members[1]!);
  await expect.poll(() => Promise.race([client.getOrSet(stuck, () => "loaded"), nextTick()])).toBe("loaded");
  expect(await client.getOrSet(healthy, () => "loaded")).toBe("stored");
  takeover.open();
  await expect.poll(() => client.getOrSet(stuck, () => "loaded")).toBe("stored");
});

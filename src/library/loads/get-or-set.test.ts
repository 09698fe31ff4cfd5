import { AsyncLocalStorage } from "node:async_hooks";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { Code } from "../../engine/keyspace/operation.ts";
import { readCodeOf } from "../../engine/operations/types/loads.ts";
import { detached } from "../../engine/results/result.ts";
import { type Cache, createCache, Embedded } from "../../index.ts";

let member: Cache;
let client: Cache;

beforeAll(async () => {
  const coordination = new Embedded();
  member = await createCache({ coordination, node: "member" });
  client = await createCache({ coordination, node: "client", role: "client", requestDeadlineMs: 600_000 });
});
afterAll(async () => {
  await client.close();
  await member.close();
});

test.each([
  [{}, Code.get],
  [{ ttl: 600, timeout: 600, signal: new AbortController().signal }, Code.get],
  [{ ttl: 600, tags: ["tag"] }, Code.find],
  [{ ttl: 600, eager: 0.9 }, Code.find],
])("a remote getOrSet hit with %o is one read", async (options, code) => {
  await member.getOrSet("hit", () => "value", options);
  const spy = vi.spyOn(client.node, "execute");
  onTestFinished(() => spy.mockRestore());
  expect(await client.getOrSet("hit", () => "loaded", options)).toBe("value");
  expect(keyedReads(spy.mock.calls)).toEqual([code]);
});

/** Leaves out the circuit breaker's probes. */
function keyedReads(calls: Parameters<Cache["node"]["execute"]>[]): number[] {
  return calls.filter(([{ keys }]) => keys.length > 0).map(([request]) => readCodeOf(request));
}

/** The owner executes the client's next request, but its reply is held until `deliver` is called. */
function holdNextReply() {
  const { node } = client;
  const [executed, delivered] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const execute = node.execute.bind(node);
  const spy = vi.spyOn(node, "execute").mockImplementationOnce((request, done) => {
    execute(request, (error, result, from) => {
      const kept = detached(result);
      executed.resolve();
      void delivered.promise.then(() => done(error, kept, from));
    });
  });
  onTestFinished(() => spy.mockRestore());
  return { calls: spy.mock.calls, executed: executed.promise, deliver: delivered.resolve };
}

test("a slow first read is awaited, and not repeated", async () => {
  await member.set("slow", "value");
  const { calls, deliver } = holdNextReply();
  const reading = client.getOrSet("slow", () => "loaded");
  // The probes show that the read counts as slow.
  await expect.poll(() => calls.length).toBeGreaterThan(1);
  deliver();
  expect(await reading).toBe("value");
  expect(keyedReads(calls)).toEqual([Code.get]);
});

const impatient = { timeout: 0.05, hardTimeout: "1h" } as const;

test.each([
  ["getOrSet", (key: string) => client.getOrSet(key, () => 1, impatient)],
  ["getOrSetMany", (key: string) => client.getOrSetMany([key], () => [[key, 1]], impatient)],
])("%s returns a token that arrives after its timeout", async (key, load) => {
  const { executed, deliver } = holdNextReply();
  await Promise.allSettled([load(key), executed]);
  deliver();
  await member.getOrSet(key, () => 2, { hardTimeout: "1h" });
  expect(await member.get(key)).toBe(2);
});

test("a getOrSet that runs no factory returns its token", async () => {
  const failed = client.getOrSet("released", () => 1, { ttl: -1, hardTimeout: "1h" });
  await expect(failed).rejects.toMatchObject({ code: "TTL_INVALID" });
  await member.getOrSet("released", () => 2, { hardTimeout: "1h" });
  expect(await member.get("released")).toBe(2);
});

test("after a remote miss the factory runs in its caller's async context", async () => {
  const storage = new AsyncLocalStorage<string>();
  const load = (name: string) => storage.run(name, () => client.getOrSet(name, () => storage.getStore()));
  expect(await Promise.all(["first", "second"].map(load))).toEqual(["first", "second"]);
  storage.disable();
});

test("modifying a buffer after calling set does not change the stored value", async () => {
  const bytes = client.namespace<Uint8Array>("bytes", { serializer: "bytes" });
  const buffer = Buffer.from("before");
  const stored = bytes.set("key", buffer);
  buffer.fill(0);
  await stored;
  expect(String(await bytes.get("key"))).toBe("before");
});

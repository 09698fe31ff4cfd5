import { AsyncLocalStorage } from "node:async_hooks";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { RingcacheError } from "../../base/errors.ts";
import { Code } from "../../engine/keyspace/operation.ts";
import { readCodeOf } from "../../engine/operations/types/loads.ts";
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
  [{ ttl: 600, timeout: 600, tags: ["tag"], signal: new AbortController().signal }, Code.get],
  [{ ttl: 600, eager: 0.9 }, Code.find],
])("a remote getOrSet hit with %o is one read", async (options, code) => {
  await member.getOrSet("hit", () => "value", options);
  const [reads, others] = [vi.spyOn(client.node, "tryRead"), vi.spyOn(client.node, "execute")];
  onTestFinished(() => void vi.restoreAllMocks());
  // A read that a busy machine delays is repeated as a load.
  await expect
    .poll(async () => {
      vi.clearAllMocks();
      const value = await client.getOrSet("hit", () => "loaded", options);
      return [value, reads.mock.calls.map(([request]) => readCodeOf(request)), others.mock.calls.length];
    })
    .toEqual(["value", [code], 0]);
});

/** The owner executes the client's next first read, but its reply doesn't arrive in time. */
function loseNextReply(): void {
  const { node } = client;
  const spy = vi.spyOn(node, "tryRead").mockImplementationOnce((request, done) => {
    node.execute(request, () => done(new RingcacheError("DEADLINE_EXCEEDED", "no reply"), null, ""));
  });
  onTestFinished(() => spy.mockRestore());
}

test("getOrSet and getOrSetMany recover a token whose reply was lost", async () => {
  loseNextReply();
  expect(await client.getOrSet("lost", () => 1, { hardTimeout: "1h" })).toBe(1);
  loseNextReply();
  await client.getOrSetMany(["lost-many"], () => [["lost-many", 2]], { hardTimeout: "1h" });
  expect([await member.get("lost"), await member.get("lost-many")]).toEqual([1, 2]);
});

test("a getOrSet that runs no factory releases a token whose reply was lost", async () => {
  loseNextReply();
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

import { AsyncLocalStorage } from "node:async_hooks";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { Code } from "../../cache/keyspace/operation.ts";
import { type Cache, createCache, Embedded } from "../../index.ts";

let member: Cache;
let client: Cache;

beforeAll(async () => {
  const nats = new Embedded();
  member = await createCache({ nats, node: "member" });
  client = await createCache({ nats, node: "client", role: "client", requestDeadlineMs: 600_000 });
});
afterAll(async () => {
  await client.close();
  await member.close();
});

test.each([
  [{}, Code.get],
  [{ ttl: 600, timeout: 600, tags: ["tag"], signal: new AbortController().signal }, Code.get],
  [{ ttl: 600, eager: 0.9 }, Code.find],
])("a remote getOrSet hit with %o is one plain read", async (options, code) => {
  await member.getOrSet("hit", () => "value", options);
  const [reads, others] = [vi.spyOn(client.node, "tryRead"), vi.spyOn(client.node, "execute")];
  onTestFinished(() => void vi.restoreAllMocks());
  // A read that a busy machine delays is repeated as a load.
  await expect
    .poll(async () => {
      vi.clearAllMocks();
      const value = await client.getOrSet("hit", () => "loaded", options);
      return [value, reads.mock.calls.map(([request]) => request.code), others.mock.calls.length];
    })
    .toEqual(["value", [code], 0]);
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

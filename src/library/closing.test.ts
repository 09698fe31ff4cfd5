import { expect, onTestFinished, test, vi } from "vitest";
import { RingcacheError } from "../base/errors.ts";
import { createCache, Embedded } from "../index.ts";
import { PeerKind } from "../ring/rpc/peer-kinds.ts";

test.each([
  ["plain", {}],
  ["compressed", { compress: { aboveBytes: 10 } }],
])("close() finishes a %s write that has to be retried", async (_, options) => {
  const coordination = new Embedded();
  const member = await createCache({ coordination, node: "member" });
  onTestFinished(() => member.close());
  const client = await createCache({ coordination, node: "client", role: "client", ...options });
  const { peers } = client.node.ring;
  const call = peers.call.bind(peers);
  let failures = 5;
  vi.spyOn(peers, "call").mockImplementation((peer, kind, payload, timeoutMs, handler) => {
    const isLost = kind === PeerKind.operations && failures-- > 0;
    if (isLost) setImmediate(() => handler.failed(new RingcacheError("LINK_LOST", "cut")));
    else call(peer, kind, payload, timeoutMs, handler);
  });
  const value = "v".repeat(1_000);
  await Promise.all([client.set("key", value), client.close()]);
  expect(await member.get("key")).toBe(value);
  expect(failures).toBeLessThan(0);
});

test("close() finishes a setMany of several chunks", async () => {
  const coordination = new Embedded();
  const member = await createCache({ coordination, node: "member" });
  onTestFinished(() => member.close());
  const client = await createCache({ coordination, node: "client", role: "client" });
  const keys = Array.from({ length: 600 }, (_, i) => `key ${i}`);
  const [{ errors }] = await Promise.all([client.setMany(keys.map((key) => [key, 1])), client.close()]);
  expect([errors.size, (await member.getMany(keys)).size]).toEqual([0, 600]);
});

test("a node that was drained while alone hands over to a node that joins before it closes", async () => {
  const options = { coordination: new Embedded(), backups: 0 };
  const keys = Array.from({ length: 200 }, (_, i) => `key ${i}`);
  const old = await createCache(options);
  await old.setMany(keys.map((key) => [key, 1]));
  await old.node.drain();
  const successor = await createCache(options);
  onTestFinished(() => successor.close());
  await old.close();
  expect((await successor.getMany(keys)).size).toBe(200);
});

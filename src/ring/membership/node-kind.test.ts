import { expect, test } from "vitest";
import { createCache, Embedded } from "../../index.ts";
import { joinRing } from "../index.ts";

const refusal = { code: "JOIN_REFUSED", message: expect.stringMatching(/joinRing.*its own platform/) };

test("a ring is refused in a cache's cluster, unless it is a client", async () => {
  const coordination = new Embedded();
  const cache = await createCache({ coordination });
  await expect(joinRing({ coordination })).rejects.toMatchObject(refusal);
  expect(cache.node.ring.stats()).toMatchObject({ num_nodes: 1, is_rebalancing: false });
  cache.node.ring.handle("ping", () => "pong");
  const client = await joinRing({ coordination, role: "client" });
  expect(await client.callOwner("k", "ping")).toBe("pong");
  await client.close();
  await cache.close();
});

test("a cache is refused in a ring's cluster until the ring has died", async () => {
  const options = { coordination: new Embedded(), heartbeatMs: 200, leaseMs: 1_000 };
  const ring = await joinRing({ ...options, node: "worker" });
  for (const role of ["member", "client"] as const) {
    await expect(createCache({ ...options, role })).rejects.toMatchObject(refusal);
  }
  await ring.stop();
  const cache = await createCache(options);
  expect(await cache.increment("k")).toBe(1);
  await cache.close();
});

test("of a ring and a cache that start together, exactly one is refused", async () => {
  const coordination = new Embedded();
  const starts = await Promise.allSettled([
    joinRing({ coordination, node: "ring" }),
    createCache({ coordination, node: "cache" }),
  ]);
  for (const start of starts) if (start.status === "fulfilled") await start.value.close();
  expect(starts.filter(({ status }) => status === "rejected")).toMatchObject([{ reason: refusal }]);
});

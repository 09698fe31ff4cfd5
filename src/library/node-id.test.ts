import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { type Cache, type CreateCacheOptions, createCache, Embedded } from "../index.ts";
import { joinRing } from "../ring/index.ts";

async function open(options: CreateCacheOptions<unknown>): Promise<Cache> {
  const cache = await createCache({ partitions: 4, ...options });
  onTestFinished(() => cache.close());
  return cache;
}

test("unnamed caches that start together get distinct ids, and an explicit id that is taken fails", async () => {
  const coordination = new Embedded();
  const caches = await Promise.all([open({ coordination }), open({ coordination }), open({ coordination })]);
  const ids = new Set(caches.map(({ node }) => node.nodeId));
  expect([ids.size, ids.has("node-1")]).toEqual([3, true]);
  await caches[0].set("k", 1);
  await expect(open({ coordination, node: "node-1" })).rejects.toMatchObject({ code: "NODE_ID_IN_USE" });
  for (const cache of caches) expect(await cache.get("k")).toBe(1);
});

test("a second unnamed ring gets a generated id", async () => {
  const coordination = new Embedded();
  const rings = [await joinRing({ coordination }), await joinRing({ coordination })];
  expect(rings.map(({ nodeId }) => nodeId)).toEqual(["node-1", expect.stringMatching(/-[0-9a-f]{8}$/)]);
  for (const ring of rings) await ring.close();
});

test("a data folder keeps its generated id and its entries, and accepts no other id", async () => {
  const data = { dir: mkdtempSync(join(tmpdir(), "ringcache-id-")) };
  onTestFinished(() => rmSync(data.dir, { recursive: true }));
  const coordination = new Embedded();
  const first = await open({ coordination });
  const second = await open({ coordination, data });
  await second.set("k", 1);
  await first.close();
  await second.close();
  await expect(open({ coordination, data, node: "other" })).rejects.toMatchObject({
    code: "DATA_DIR_FOREIGN",
  });
  const restarted = await open({ coordination, data });
  expect([restarted.node.nodeId, await restarted.get("k")]).toEqual([second.node.nodeId, 1]);
});

test.each(["stops", "crashes"])(
  "an unnamed cache doesn't take the ID node-1 when the only member, which has that ID, %s",
  async (how) => {
    const data = { dir: mkdtempSync(join(tmpdir(), "ringcache-id-")), fsync: "always" } as const;
    onTestFinished(() => rmSync(data.dir, { recursive: true }));
    const coordination = new Embedded();
    const server = await open({ coordination, node: "node-1", data });
    await server.set("k", 1);
    if (how === "crashes") await server.node.close();
    await server.close();
    const application = await open({ coordination });
    expect(application.node.nodeId).not.toBe("node-1");
    await open({ coordination, node: "node-1", data });
    expect(await application.get("k")).toBe(1);
  },
);

test("an unnamed member that joins an existing cluster leaves the ID node-1 to an earlier holder, which may come back", async () => {
  const idBeside = async (options: CreateCacheOptions<unknown>): Promise<string> => {
    const coordination = new Embedded();
    const founder = await open({ coordination });
    await open({ coordination, node: "node-2", ...options });
    await founder.close();
    return (await open({ coordination })).node.nodeId;
  };
  expect(await idBeside({})).not.toBe("node-1");
  expect(await idBeside({ advertiseHttp: "127.0.0.1:8082" })).not.toBe("node-1");
});

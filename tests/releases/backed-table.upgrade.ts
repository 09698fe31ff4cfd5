/** `postgresTable` in a cluster that is upgraded from the last release while it has unsaved rows. */
import { expect, onTestFinished, test } from "vitest";
import { thisRelease } from "../../src/config/release.ts";
import { ringcache } from "../support/processes/deployment.ts";
import { Cluster } from "../support/processes/node-process.ts";
import { needsPrograms } from "../support/requirements.ts";
import { startNatsServer } from "../support/servers/nats.ts";
import { PostgresServer } from "../support/servers/postgres.ts";
import { SharedProcess } from "../support/shared-process.ts";
import { folderOf, lastRelease, prebuild } from "./releases.ts";

prebuild(lastRelease.commit);

test("each release saves the other's rows, and the raised level protects rows through a failover", async (context) => {
  needsPrograms(context, "postgres");
  const [nats, server] = await Promise.all([startNatsServer(), PostgresServer.start()]);
  const cluster = new Cluster(nats.url, []);
  onTestFinished(() =>
    cluster
      .end()
      .then(() => Promise.all([nats.stop(), server.stop()]))
      .then(() => {}),
  );
  await server.sql(`SET ROLE app; CREATE TABLE carts (id int PRIMARY KEY, items jsonb, label jsonb, at timestamptz, n int DEFAULT 3);
    CREATE TABLE posts (id int PRIMARY KEY, views int); INSERT INTO posts VALUES (1, NULL);
    INSERT INTO carts (id) SELECT generate_series(10, 29)`);
  async function start(build?: string): Promise<SharedProcess> {
    const child = cluster.add(new SharedProcess({ coordination: nats.url, partitions: 8 }, undefined, build));
    await (await child.ready()).run(`
      const { backedCache, postgresTable } = await import("ringcache/store");
      const { default: pg } = await import(${JSON.stringify(import.meta.resolve("pg"))});
      const pool = new pg.Pool({ connectionString: ${JSON.stringify(server.url)} });
      const open = (name, own) => {
        const options = postgresTable(pool, name, { delay: "1h", ...own });
        const save = (changes) => (globalThis.isDown ? Promise.reject(new Error("down")) : options.save(changes));
        return backedCache(cache, name, { ...options, save });
      };
      [globalThis.carts, globalThis.views] = [open("carts"), open("posts", { column: "views" })];`);
    return child;
  }
  const flush = "await carts.flush(); await views.flush()";
  const cart = (id: number) => ({ id, items: ["a"], label: "gift", at: new Date(id), n: 3 });
  const saved = (id: number) => server.sql(`SELECT * FROM carts WHERE id = ${id}`);
  const [old, first] = [await start(folderOf(lastRelease.commit)), await start()];

  await first.run(
    `await carts.set(1, { items: ["a"], label: '"gift"', at: new Date(1) }); await views.increment(1)`,
  );
  expect(await old.run("return carts.get(1)")).toEqual({ ...cart(1), at: new Date(1).toJSON() });
  await old.run(flush);
  await first.run("await views.increment(1); await views.delete(1)");
  await old.run(flush);
  expect([await saved(1), await server.sql("SELECT * FROM posts")]).toEqual([
    [cart(1)],
    [{ id: 1, views: null }],
  ]);

  await old.run(`globalThis.isDown = true; await views.increment(2, 5); await carts.delete(1);
    await carts.set(2, { items: ["a"], label: "gift", at: new Date(2) })`);
  const second = await start();
  const settle = (child: SharedProcess) =>
    expect
      .poll(
        () =>
          child.run(
            "const s = await cache.status(); return [s.members.length, s.moving_partitions + s.under_replicated_partitions]",
          ),
        { timeout: 60_000 },
      )
      .toEqual([2, 0]);
  await old.run("await cache.close()");
  await settle(first);
  expect(await ringcache("upgrade", "--finish", "--coordination", nats.url)).toMatchObject({ code: 0 });
  for (const child of [first, second])
    await expect.poll(() => child.run("return (await cache.status()).feature_level")).toBe(thisRelease.level);
  await first.run(`await views.increment(2); ${flush}`);
  expect([await saved(1), await saved(2)]).toEqual([[], [cart(2)]]);
  expect(await server.sql("SELECT views FROM posts WHERE id = 2")).toEqual([{ views: 6 }]);

  await first.run("for (let id = 10; id < 30; id++) await carts.update(id, (row) => ({ ...row, n: 4 }))");
  await server.sql("DELETE FROM carts");
  await first.kill();
  await expect
    .poll(() => second.run("return (await cache.status()).members.length"), { timeout: 60_000 })
    .toBe(1);
  await expect(second.run('await carts.flush({ timeout: "3s" })')).rejects.toThrow("deleted the row");
  expect(await server.sql("SELECT * FROM carts")).toEqual([]);
  await second.run("await carts.clear({ discard: true })");
});

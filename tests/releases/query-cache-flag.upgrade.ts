/** An application with `--import ringcache/postgres/register`, whose triggers 0.8.0 has added, during its upgrade. */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { thisRelease } from "../../src/config/release.ts";
import { attach } from "../query-cache/attach/application.ts";
import {
  nodesOf,
  projectOf,
  silently,
  untilCached,
  withPool,
  writeAndFetch,
} from "../query-cache/register/project.ts";
import { ledgerOf, log, useServer, watched } from "../query-cache/shop.ts";
import { ringcache } from "../support/processes/deployment.ts";
import { password } from "../support/servers/postgres.ts";
import { installBuild } from "../support/upstream.ts";
import { folderOf } from "./releases.ts";

const { empty } = useServer();

/** A GET reads the price, and a POST raises it. The continual reads leave only a signal to make a write show at once. */
const application = `${withPool}
  const raise = async () => (await pool.query("UPDATE products SET price = price + 1 WHERE id = 7 RETURNING price")).rows[0].price;
  const server = process.getBuiltinModule("node:http").createServer(async ({ method }, response) =>
    response.end(String(await (method === "POST" ? raise() : price()))));
  server.listen(0, "127.0.0.1", () => console.log("port", server.address().port));
  setInterval(() => price().catch(() => {}), 20).unref();`;
const triggers = "SELECT oid, xmin::text, tgfoid FROM pg_trigger WHERE NOT tgisinternal ORDER BY oid";
const functions = "SELECT oid, xmin::text FROM pg_proc WHERE proname ~ '^ringcache_(log|prune)' ORDER BY oid";
const revisions = `SELECT DISTINCT substring(prosrc FROM '-- Revision ([0-9]+)') AS revision
  FROM pg_proc WHERE proname ~ '^ringcache_(log|prune)'`;

const priceAt = async (url: string, method = "GET") => Number(await (await fetch(url, { method })).text());

test("processes with the flag cache and see each other's writes through an upgrade from 0.8.0, which replaces its triggers once", async () => {
  const shop = await empty();
  const [old, current] = [projectOf(shop), projectOf(shop)];
  installBuild(old.cwd, folderOf("9beead67"));
  const servers = [await old.serve(application), await old.serve(application)];
  const installed = await shop.sql(triggers);
  expect(installed).not.toEqual([]);
  expect(await shop.sql(revisions)).toEqual([{ revision: null }]);

  const expectWritesSeen = async (): Promise<void> => {
    for (const writer of servers) {
      for (const { url } of servers) await untilCached(shop, () => priceAt(url));
      const price = await priceAt(writer.url, "POST");
      expect(await Promise.all(servers.map(({ url }) => priceAt(url)))).toEqual([price, price]);
    }
    const price = 1 + (await priceAt(servers[0]!.url, "POST"));
    await shop.sql(`UPDATE products SET price = ${price}`);
    for (const { url } of servers) await expect.poll(() => priceAt(url)).toBe(price);
  };
  const expectCommandSeen = async ({ run }: typeof old): Promise<void> => {
    const { url } = servers[1]!;
    await untilCached(shop, () => priceAt(url));
    expect(await run(withPool + writeAndFetch(url))).toEqual(silently("0"));
  };
  const releases = async () => (await nodesOf(shop)).map(({ about }) => about.release).sort();
  const replace = async (i: number, { serve }: typeof old): Promise<void> => {
    const { program } = servers[i]!;
    program.signal("SIGTERM");
    await program.exited;
    expect(program.stderr).toBe("");
    servers[i] = await serve(application);
    await expectWritesSeen();
  };

  await replace(0, current);
  expect(await releases()).toEqual(["0.8.0", thisRelease.release]);
  await expect.poll(() => shop.sql(revisions)).toEqual([{ revision: "1" }]);
  const upgraded = [await shop.sql(triggers), await shop.sql(functions)];
  expect(upgraded[0]).toHaveLength(installed.length);
  await expectCommandSeen(current);
  // A rollback.
  await replace(0, old);
  await replace(0, current);
  await replace(1, current);
  await expectCommandSeen(old);

  await expect
    .poll(() => ringcache("upgrade", "--finish", "--coordination", shop.urlFor()))
    .toMatchObject({ code: 0, text: expect.stringContaining(`level ${thisRelease.level}`) });
  await expectWritesSeen();
  expect([await shop.sql(triggers), await shop.sql(functions)]).toEqual(upgraded);
  expect(servers.map(({ program }) => program.stderr)).toEqual(["", ""]);
});

test("a process of 0.8.0 sees this release's write to a table whose triggers another tool has removed", async () => {
  const shop = await empty();
  const [old, current] = [projectOf(shop), projectOf(shop)];
  installBuild(old.cwd, folderOf("9beead67"));
  const [reader, writer] = [await old.serve(application), await current.serve(application)];
  for (let i = 0; i < 3; i++) {
    await untilCached(shop, () => priceAt(reader.url));
    await shop.sql("DROP TRIGGER ringcache_log_update ON products");
    const price = await priceAt(writer.url, "POST");
    expect(await priceAt(reader.url)).toBe(price);
  }
});

test.each([
  ["0.8.0", () => folderOf("9beead67")],
  ["this release", () => undefined],
])("an application of %s sees its own write at once after uninstallSql() of its table", async (_, build) => {
  const shop = await empty();
  const project = projectOf(shop);
  installBuild(project.cwd, build());
  const { url } = await project.serve(application);
  for (let round = 0; round < 3; round++) {
    await untilCached(shop, () => priceAt(url));
    await shop.sql(shop.queries.uninstallSql(["products"]));
    const price = await priceAt(url, "POST");
    expect(await priceAt(url)).toBe(price);
  }
});

test("the objects that 0.8.0 has created for a member of the tables' owner stay in use, and no longer fail that owner's GRANT", async () => {
  const shop = await empty();
  await shop.admin(`CREATE ROLE web LOGIN PASSWORD '${password}' IN ROLE app`);
  const asAdmin = { ...shop, sql: shop.admin };
  const [old, current] = [projectOf(asAdmin), projectOf(asAdmin)];
  installBuild(old.cwd, folderOf("9beead67"));
  const variables = { DATABASE_URL: shop.urlFor("web") };
  const grant = () => shop.sql("GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA public TO other").catch(String);
  const servers = [await old.serve(application, variables)];
  expect(await grant()).toContain("permission denied for function");
  servers.push(await current.serve(application, variables));
  await expect.poll(grant).toEqual([]);
  for (const { url } of servers) await untilCached(asAdmin, () => priceAt(url));
  expect(servers.map(({ program }) => program.stderr)).toEqual(["", ""]);
});

test("triggers that 0.8.0 adds again stay until their ban has ended, and its prune function can't end a ban", async () => {
  const shop = await empty();
  await shop.sql("CREATE TABLE events (id serial PRIMARY KEY)");
  const old = projectOf(shop);
  installBuild(old.cwd, folderOf("9beead67"));
  const counting = `setInterval(() => pool.query("SELECT count(*) FROM events").catch(() => {}), 100).unref();`;
  const { url, program } = await old.serve(application + counting);
  await expect.poll(() => watched(shop), { timeout: 30_000 }).toEqual(["events", "products"]);
  const [{ prune }] = await shop.sql(
    "SELECT pg_get_functiondef('ringcache.ringcache_prune'::regproc) AS prune",
  );
  const app = await attach(shop, { tables: "auto" });
  await expect.poll(() => shop.sql(revisions), { timeout: 30_000 }).toEqual([{ revision: "1" }]);
  const loseThreeWindows = async (): Promise<void> => {
    for (let i = 0; i < 3; i++) {
      await shop.sql("INSERT INTO events DEFAULT VALUES;".repeat(500));
      await app.queries.sync().then(app.review);
    }
  };
  const bans = async () => (await ledgerOf(shop)).map((row) => row.bans);
  const ban = [{ "public.events": { at_ms: expect.any(Number), count: 0, cause: "removed" } }];
  await loseThreeWindows();
  await expect.poll(bans, { timeout: 30_000 }).toEqual(ban);
  await expect.poll(() => watched(shop), { timeout: 30_000 }).toEqual(["events", "products"]);
  // For one window after a removal, no table loses its triggers anyway.
  await sleep(10_000);
  await loseThreeWindows();
  await sleep(1_000);
  expect([await watched(shop), await bans()]).toEqual([["events", "products"], ban]);

  await shop.sql(prune);
  for (let i = 0; i < 3; i++) await shop.sql("SELECT ringcache.ringcache_prune('0 s', 100000)");
  expect(await shop.sql(`SELECT FROM ${log} WHERE xid = '1'`)).toEqual([]);
  await app.review();
  expect(await bans()).toEqual(ban);
  await untilCached(shop, () => priceAt(url));
  expect(program.stderr).toBe("");
});

test("beside 0.8.0, both releases' status commands show the hits of both", async () => {
  const shop = await empty();
  const [old, current] = [projectOf(shop), projectOf(shop)];
  installBuild(old.cwd, folderOf("9beead67"));
  await old.serve(application);
  await current.serve(application);
  const args = ["status", "--json", "--coordination", shop.urlFor()];
  const { queries } = JSON.parse((await ringcache(...args)).text);
  expect(queries).toMatchObject({
    processes: 2,
    avoided: { statements: queries.hits, database_ms: queries.time.saved_ms },
  });
  expect(queries.tables).toEqual([
    expect.objectContaining({ hits: queries.hits, cost_ms: expect.any(Number) }),
  ]);
  const command = join(folderOf("9beead67"), "dist", "cli", "main.js");
  const { stdout } = await promisify(execFile)(process.execPath, [command, ...args]);
  expect(JSON.parse(stdout).queries).toMatchObject({ processes: 2, net_saved_ms: expect.any(Number) });
});

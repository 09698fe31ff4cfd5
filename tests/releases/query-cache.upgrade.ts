/** Applications with a query cache during their upgrade from the last release, and on what the flag of 0.8.0 has installed. */
import { execFile } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { expect, onTestFinished, test } from "vitest";
import { thisRelease } from "../../src/config/release.ts";
import { attach, bySeven } from "../query-cache/attach/application.ts";
import {
  nodesOf,
  projectOf,
  silently,
  untilCached,
  withPool,
  writeAndFetch,
} from "../query-cache/register/project.ts";
import { ledgerOf, log, type Shop, useServer, watched } from "../query-cache/shop.ts";
import { ringcache } from "../support/processes/deployment.ts";
import type { Program } from "../support/processes/node-process.ts";
import { password } from "../support/servers/postgres.ts";
import { SharedProcess } from "../support/shared-process.ts";
import { installBuild } from "../support/upstream.ts";
import { folderOf, lastRelease, prebuild, programOf, tooOldRelease } from "./releases.ts";

prebuild(lastRelease.commit, tooOldRelease.commit, "9beead67");

const { empty } = useServer();

const update = "UPDATE products SET price = price + 1 WHERE id = 7 RETURNING price";
/** Any DDL on the triggers, their functions or the log changes one of these rows. */
const installation = `
  SELECT oid, xmin::text FROM pg_trigger
  UNION ALL SELECT oid, xmin::text FROM pg_proc WHERE pronamespace = 'ringcache'::regnamespace
  UNION ALL SELECT attrelid, pg_attribute.xmin::text FROM pg_attribute JOIN pg_class ON oid = attrelid
    WHERE relnamespace = 'ringcache'::regnamespace
  ORDER BY 1, 2`;

const coordinationOf = (shop: Shop): string => `${shop.urlFor()}?ringcache_schema=coordination`;

type Release = { readonly commit: string } | "current";
type Instance = Awaited<ReturnType<typeof start>>;

/** Starts a process as the guide does. Its `maxLag` is so long that only a write or `sync()` ends a result. */
async function start(shop: Shop, release: Release, choice: object = { tables: ["products"] }) {
  const folder = release === "current" ? undefined : folderOf(release.commit);
  const child = new SharedProcess({ coordination: coordinationOf(shop), partitions: 8 }, undefined, folder);
  onTestFinished(async () => void (await child.kill()));
  await child.ready();
  await child.run(`
    const { default: pg } = await import("pg");
    const { queryCache } = await import("ringcache/postgres");
    globalThis.queries = queryCache(cache, { url: "${shop.urlFor()}", ...${JSON.stringify(choice)}, maxLag: "1h" });
    await queries.install(["products"]);
    await queries.attach(pg);
    globalThis.pool = new pg.Pool({ connectionString: "${shop.urlFor()}" });`);
  const rows = (text: string) => child.run(`return (await pool.query(${JSON.stringify(text)})).rows`);
  const hits = () => child.run<number>("return queries.status().attached.hits");
  /** Repeats the read until it is a hit. */
  const warm = async (): Promise<void> => {
    const before = await hits();
    for (let i = 0; i < 3; i++) await rows(bySeven);
    await expect.poll(() => rows(bySeven).then(hits), { interval: 5 }).toBeGreaterThan(before);
  };
  return { child, rows, warm };
}

/** Each instance in turn changes a row that all have cached, by an attached write and by `sync()` after a plain one. */
async function expectWritesSeen(shop: Shop, instances: readonly Instance[]): Promise<void> {
  for (const { child, rows } of instances) {
    const writeAndSync = () => shop.sql(update).finally(() => child.run("await queries.sync()"));
    for (const write of [() => rows(update), writeAndSync]) {
      await Promise.all(instances.map(({ warm }) => warm()));
      const written = await write();
      expect(await Promise.all(instances.map((reader) => reader.rows(bySeven)))).toEqual(
        instances.map(() => written),
      );
    }
  }
}

test("attached processes see each other's writes through an upgrade, which changes no database object", async () => {
  const shop = await empty();
  const instances = await Promise.all([0, 1, 2].map(() => start(shop, lastRelease)));
  const installed = await shop.sql(installation);
  const during = async (change: Promise<unknown>, running: readonly Instance[]): Promise<void> => {
    let isOver = false;
    const check = async (): Promise<void> => {
      while (!isOver) await expectWritesSeen(shop, running);
    };
    await Promise.all([check(), change.finally(() => (isOver = true))]);
    await expectWritesSeen(shop, instances);
  };

  const replace = async (i: number, release: Release): Promise<void> => {
    const { child } = instances[i]!;
    child.signal("SIGTERM");
    await child.exited;
    instances[i] = await start(shop, release);
  };
  // The second step is a rollback.
  for (const [i, release] of [
    [0, "current"],
    [0, lastRelease],
    [0, "current"],
    [1, "current"],
    [2, "current"],
  ] as const)
    await during(replace(i, release), instances.toSpliced(i, 1));
  expect(await shop.sql(installation)).toEqual(installed);
  expect(
    await shop.sql(`SELECT DISTINCT details[3:] AS columns FROM ${log} WHERE details IS NOT NULL`),
  ).toEqual([{ columns: ["price"] }]);
});

test("a result that the last release has stored follows a replaced function", async () => {
  const shop = await empty();
  const define = (rate: number) =>
    shop.sql(`CREATE OR REPLACE FUNCTION rate() RETURNS int STABLE RETURN ${rate}`);
  await define(1);
  const [old, current] = [await start(shop, lastRelease), await start(shop, "current")];
  const read = ({ child }: Instance, factory: string) =>
    child.run(`await queries.sync();
      return queries.getOrSet("rate", ${factory}, { ttl: "1h", reads: { products: true } })`);
  const query = 'async () => (await pool.query("SELECT rate() FROM products")).rows[0].rate';
  await expect.poll(() => read(old, query).then(() => read(current, "() => undefined"))).toBe(1);
  await define(2);
  expect(await read(current, query)).toBe(2);
});

/** A GET reads the price, and a POST raises it. The continual reads leave only a signal to make a write show at once. */
const application = `${withPool}
  const raise = async () => (await pool.query("UPDATE products SET price = price + 1 WHERE id = 7 RETURNING price")).rows[0].price;
  const server = process.getBuiltinModule("node:http").createServer(async ({ method }, response) =>
    response.end(String(await (method === "POST" ? raise() : price()))));
  server.listen(0, "127.0.0.1", () => console.log("port", server.address().port));
  setInterval(() => price().catch(() => {}), 20).unref();`;
const revisions = `SELECT DISTINCT substring(prosrc FROM '-- Revision ([0-9]+)') AS revision
  FROM pg_proc WHERE proname ~ '^ringcache_(log|prune)'`;

const priceAt = async (url: string, method = "GET") => Number(await (await fetch(url, { method })).text());

/** An application with the flag, on the release of that commit. */
function projectOn(commit: string, shop: Shop) {
  const project = projectOf(shop);
  installBuild(project.cwd, folderOf(commit));
  return project;
}

async function stop({ program }: { program: Program }): Promise<void> {
  program.signal("SIGTERM");
  await program.exited;
  expect(program.stderr).toBe("");
}

test("processes with the flag cache and see each other's writes through an upgrade, which changes no database object", async () => {
  const shop = await empty();
  const [old, current] = [projectOn(lastRelease.commit, shop), projectOf(shop)];
  const servers = [await old.serve(application), await old.serve(application)];
  const installed = await shop.sql(installation);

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
    await stop(servers[i]!);
    servers[i] = await serve(application);
    await expectWritesSeen();
  };

  await replace(0, current);
  expect(await releases()).toEqual([lastRelease.version, thisRelease.release].sort());
  await expectCommandSeen(current);
  // A rollback.
  await replace(0, old);
  await replace(0, current);
  await replace(1, current);
  await expectCommandSeen(old);
  expect(await shop.sql(installation)).toEqual(installed);
  expect(servers.map(({ program }) => program.stderr)).toEqual(["", ""]);
});

test("a process of the last release sees this release's write to a table whose triggers another tool has removed", async () => {
  const shop = await empty();
  const [old, current] = [projectOn(lastRelease.commit, shop), projectOf(shop)];
  const [reader, writer] = [await old.serve(application), await current.serve(application)];
  for (let i = 0; i < 3; i++) {
    await untilCached(shop, () => priceAt(reader.url));
    await shop.sql("DROP TRIGGER ringcache_log_update ON products");
    const price = await priceAt(writer.url, "POST");
    expect(await priceAt(reader.url)).toBe(price);
  }
});

test.each([
  ["the last release", () => folderOf(lastRelease.commit)],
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

test("the objects that 0.8.0 has created for a member of the tables' owner are upgraded, and no longer fail that owner's GRANT", async () => {
  const shop = await empty();
  await shop.admin(`CREATE ROLE web LOGIN PASSWORD '${password}' IN ROLE app`);
  const asAdmin = { ...shop, sql: shop.admin };
  const variables = { DATABASE_URL: shop.urlFor("web") };
  const grant = () => shop.sql("GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA public TO other").catch(String);
  await stop(await projectOn("9beead67", asAdmin).serve(application, variables));
  expect(await grant()).toContain("permission denied for function");
  expect(await shop.sql(revisions)).toEqual([{ revision: null }]);
  const { url, program } = await projectOf(asAdmin).serve(application, variables);
  await expect.poll(grant).toEqual([]);
  await expect.poll(() => shop.sql(revisions)).toEqual([{ revision: "1" }]);
  await untilCached(asAdmin, () => priceAt(url));
  expect(program.stderr).toBe("");
});

test("triggers that are added again stay until their ban has ended, and the prune function of 0.8.0 can't end a ban", async () => {
  const shop = await empty();
  await shop.sql("CREATE TABLE events (id serial PRIMARY KEY)");
  const counting = `setInterval(() => pool.query("SELECT count(*) FROM events").catch(() => {}), 100).unref();`;
  const old = await projectOn("9beead67", shop).serve(application + counting);
  await expect.poll(() => watched(shop), { timeout: 30_000 }).toEqual(["events", "products"]);
  await stop(old);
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
  await shop.sql(shop.open({ tables: { events: ["id"] } }).installSql());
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
});

test.each([tooOldRelease, lastRelease])(
  "a table in the ledger's except of $version gets no triggers",
  async (release) => {
    const shop = await empty();
    const old = await start(shop, release, { tables: "auto", except: ["categories"] });
    await old.warm();
    const excepts = async () => (await ledgerOf(shop)).flatMap(({ except }) => except);
    await expect.poll(excepts).toEqual([{ relation: "categories" }]);
    await old.child.kill();
    const app = await attach(shop, { tables: "auto" });
    await expect
      .poll(() => app.rows("TABLE categories").then(app.reasons))
      .toContain("public.categories is in the except of another process");
    await app.cached(bySeven);
    expect(await watched(shop)).toEqual(["products"]);
  },
);

test("both releases' status commands show the hits of both", async () => {
  const shop = await empty();
  const [old, current] = [projectOn(lastRelease.commit, shop), projectOf(shop)];
  await old.serve(application);
  await current.serve(application);
  const args = ["status", "--json", "--coordination", shop.urlFor()];
  const { queries } = JSON.parse((await ringcache(...args)).text);
  expect(queries).toMatchObject({
    processes: 2,
    avoided: { statements: queries.hits, database_ms: expect.any(Number) },
  });
  expect(queries.tables).toEqual([
    expect.objectContaining({ hits: queries.hits, cost_ms: expect.any(Number) }),
  ]);
  const command = programOf(lastRelease.commit);
  const { stdout } = await promisify(execFile)(process.execPath, [command, ...args]);
  expect(JSON.parse(stdout).queries).toMatchObject({
    processes: 2,
    avoided: { database_ms: expect.any(Number) },
  });
});

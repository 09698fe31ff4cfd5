/** An attached `pg` behaves like a plain one. */
import { once } from "node:events";
import { createRequire } from "node:module";
import { inspect, promisify } from "node:util";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import * as sharedPg from "pg";
import { expect, onTestFinished, test, vi } from "vitest";
import { queryCache } from "../../../src/adapters/postgres.ts";
import { Signals } from "../../../src/query-cache/signals.ts";
import { expectCached, useServer } from "../shop.ts";
import { attach, bySeven, copyOfPg } from "./application.ts";

const { empty } = useServer();

test("a hit equals a miss, with each caller's own types and row mode, and shares no objects", async () => {
  const shop = await empty();
  const app = await attach(shop);
  const plain = await shop.connect();
  const query = {
    text: `SELECT id, id, NULL AS "__proto__", price * interval '1 day' AS wait, $1::timestamptz, $2::bytea, $3::jsonb, 'ü😀' AS u FROM products`,
    values: [new Date(0), Buffer.of(0, 255), { a: [1] }],
  };
  (await app.cached(query))[0].jsonb.a.pop();
  for (const client of [plain, app.client]) client.setTypeParser(23, BigInt);
  const before = app.hits();
  for (const options of [{}, { rowMode: "array" }, { types: { getTypeParser: () => String } }]) {
    const [hit, miss] = await Promise.all(
      [app.client, plain].map((client) => client.query({ ...query, ...options })),
    );
    expect(inspect(hit, { depth: 6 })).toBe(inspect(miss, { depth: 6 }));
  }
  const types = { getTypeParser: () => () => JSON.parse("{") };
  await expect(app.rows({ ...query, types })).rejects.toThrow(SyntaxError);
  expect(app.hits()).toBe(before + 4);
});

test("parameters count as pg sends them, at the time of the call", async () => {
  const app = await attach(await empty());
  const text = "SELECT $1::text AS a FROM products WHERE id = 7";
  for (const [value, a] of [
    [null, null],
    ["null", "null"],
    [[1], '{"1"}'],
    [1n, "1"],
    [{ toPostgres: () => "x" }, "x"],
    [{}, "{}"],
  ])
    expect(await app.cached({ text, values: [value] })).toEqual([{ a }]);
  for (let i = 0; i < 4; i++) {
    const values = [Buffer.from("a")];
    const rows = app.rows({ text, values });
    values.pop()!.write("b");
    expect(await rows).toEqual([{ a: "a" }]);
  }
});

test("a prepareValue that the application installs after attach converts each parameter once", async () => {
  const [shop, utils] = [await empty(), createRequire(import.meta.url)("pg/lib/utils.js")];
  const app = await attach(shop);
  // The query cache of another database sees each statement first.
  await attach({ ...(await empty()), cache: shop.cache }, {}, app.pg);
  const { prepareValue } = utils;
  const spy = vi
    .spyOn(utils, "prepareValue")
    .mockImplementation((value) => (value instanceof Map ? value.get("id") : `${prepareValue(value)}!`));
  onTestFinished(() => spy.mockRestore());
  const text = "SELECT price, $2::text AS name FROM products WHERE id = $1";
  const query = { text, values: [new Map([["id", "7"]]), "tea"] };
  for (let calls = 1; calls <= 4; calls++) {
    expect(await app.rows(query)).toEqual([{ price: 10, name: "tea!" }]);
    expect(spy).toHaveBeenCalledTimes(2 * calls);
  }
  expect(await app.cached(query)).toEqual([{ price: 10, name: "tea!" }]);
  spy.mockRestore();
  expect(await app.rows({ text, values: [7, "tea"] })).toEqual([{ price: 10, name: "tea" }]);
});

test("an idle connection keeps neither the result nor the parameters of its last statement", async () => {
  const app = await attach(await empty());
  const text = "SELECT $1::text FROM products";
  await app.cached({ text, values: ["hit"] });
  const run = async ({ text, values }: { text: string; values: string[] }) =>
    [values, await app.rows({ text, values }, await app.connect())].map((each) => new WeakRef(each));
  const references: WeakRef<object>[] = [];
  for (const value of ["hit", "miss", "miss"]) references.push(...(await run({ text, values: [value] })));
  for (const text of ["SELECT repeat($1, 1000000)", "UPDATE categories SET name = $1 RETURNING *"])
    references.push(...(await run({ text, values: ["a"] })));
  setFlagsFromString("--expose-gc");
  await vi.waitFor(() => {
    runInNewContext("gc")();
    expect(references.filter((each) => each.deref() !== undefined)).toEqual([]);
  }, 5_000);
});

test("the rows of a finished statement are freed without a full garbage collection", async () => {
  const app = await attach(await empty());
  // The promise that a client returns would keep the rows itself, so this passes a callback, as a pool does.
  const query = promisify(app.client.query.bind(app.client)) as (text: string) => Promise<unknown>;
  const read = () => query("SELECT repeat('a', 50000), random()");
  setFlagsFromString("--expose-gc");
  const gc = runInNewContext("gc");
  await read();
  gc();
  const before = process.memoryUsage().heapUsed;
  for (let i = 0; i < 200; i++) await read();
  gc({ type: "minor" });
  expect(process.memoryUsage().heapUsed - before).toBeLessThan(5e6);
});

test.for([
  ["PGSSLNEGOTIATION", "direct"],
  ["PGSSLMODE", "require"],
  ["PGBINARY", "1"],
] as const)("attach accepts pg with %s=%s", async ([name, value]) => {
  const { queries } = await empty();
  vi.stubEnv(name, value);
  onTestFinished(() => void vi.unstubAllEnvs());
  await queries.attach(copyOfPg());
  expect(queries.status().attached).toEqual({ calls: 0, hits: 0 });
});

test("query caches with equal options share one attachment and connection, until the last is closed", async () => {
  const shop = await empty();
  const [pg, url] = [copyOfPg(), `${shop.urlFor()}?application_name=reloaded`];
  const original = pg.Client.prototype.query;
  await shop.queries.close();
  const all = [];
  for (let i = 0; i < 20; i++) all.push(await attach(shop, { url }, pg));
  const [first, last] = [all[0]!, all.pop()!];
  await expect
    .poll(() => shop.sql("SELECT FROM pg_stat_activity WHERE application_name = 'reloaded'"), {
      timeout: 5_000,
    })
    .toHaveLength(1);
  expect((await shop.cache.status()).query_caches).toHaveLength(1);
  const unattached = queryCache(shop.cache, { url, tables: ["products", "categories"], maxLag: "1h" });
  for (const { queries } of [first, ...all]) await queries.close();
  await expect(first.queries.sync()).rejects.toMatchObject({ code: "CLOSED" });
  await last.cached(bySeven);
  await first.rows("UPDATE products SET price = 11");
  expect(await last.cached(bySeven)).toEqual([{ price: 11 }]);
  await last.queries.close();
  expect(pg.Client.prototype.query).toBe(original);
  await expectCached(unattached);
  await unattached.close();
  expect((await shop.cache.status()).query_caches).toBeUndefined();
});

test("callbacks, query objects and named statements are answered from the cache", async () => {
  const app = await attach(await empty());
  const rows = await app.cached(bySeven);
  await app.rows({ name: "seven", text: bySeven });
  const before = app.hits();
  expect(
    await new Promise((resolve) => app.client.query(bySeven, (_, result) => resolve(result.rows))),
  ).toEqual(rows);
  expect((await once(app.client.query(new app.pg.Query(bySeven)), "row"))[0]).toEqual(rows[0]);
  expect(await app.rows({ name: "seven" } as never)).toEqual(rows);
  expect(app.hits()).toBe(before + 3);
  await expect(app.rows({ name: "seven", text: "TABLE products" })).rejects.toThrow("must be unique");
  await app.rows({ name: "by id", text: "SELECT price FROM products WHERE id = $1", values: [1] });
  expect(await app.cached({ name: "by id", values: [7] } as never)).toEqual(rows);
  expect(await app.rows({ name: "by id", values: [2] } as never)).toEqual([]);
});

test("errors are those of a plain client, however often a statement is repeated", async () => {
  const shop = await empty();
  const app = await attach(shop);
  const plain = await shop.connect();
  const text = "SELECT 1 FROM products WHERE id = $1";
  const unconvertible = { toPostgres: () => JSON.parse("{") };
  for (const query of [
    "SELEC",
    "SELECT nothing FROM products",
    "SELECT 1 / (id - 8) FROM products",
    text,
    {},
    ...[["x"], [1, 2], "7", [unconvertible]].map((values) => ({ text, values })),
  ]) {
    const errorOf = (client: typeof plain) =>
      client.query(query as string).then(
        () => expect.unreachable(),
        (error) => ({ ...error, message: error.message }),
      );
    for (let i = 0; i < 4; i++) expect(await errorOf(app.client)).toEqual(await errorOf(plain));
    await app.cached(bySeven);
  }
  await app.client.end();
  await expect(app.rows(bySeven)).rejects.toThrow("not queryable");
});

test("cursors, binary mode and pipelines pass through", async () => {
  const app = await attach(await empty());
  await app.cached(bySeven);
  const { default: Cursor } = await import("pg-cursor" as string);
  const cursor = new Cursor(bySeven);
  app.client.query(cursor);
  expect(await cursor.read(5)).toEqual([{ price: 10 }]);
  expect(app.reasons()).toBe("it uses a cursor or stream");
  await app.expectRefused({ text: bySeven, rows: 1 } as never, "cursor");
  await app.expectRefused({ text: bySeven, binary: true } as never, "binary");
  await app.expectRefused(bySeven, "pipeline", await app.connect({ pipeline: true } as object));
});

test("a read doesn't wait for another caller's load, and a load that a write overtakes isn't stored", async () => {
  const shop = await empty();
  const app = await attach(shop);
  const slow = await app.connect();
  await app.cached("TABLE categories", slow);
  slow.connection.stream.pause();
  const loading = app.rows(bySeven, slow);
  await vi.waitFor(() => expect(slow.connection.stream.readableLength).toBeGreaterThan(0), 10_000);
  expect(await app.rows(bySeven)).toEqual([{ price: 10 }]);
  await app.rows("UPDATE products SET price = 11");
  slow.connection.stream.resume();
  expect(await loading).toEqual([{ price: 10 }]);
  expect(await app.cached(bySeven)).toEqual([{ price: 11 }]);
});

test("a hit whose signals can't be read falls back to the database, unless the connection ends meanwhile", async () => {
  const app = await attach(await empty());
  await app.cached(bySeven);
  const spy = vi.spyOn(Signals.prototype, "read");
  onTestFinished(() => spy.mockRestore());
  spy.mockReturnValueOnce(new Promise(() => {}));
  expect(await app.isHit(bySeven)).toBe(false);
  expect(await app.cached(bySeven)).toEqual([{ price: 10 }]);
  spy.mockReturnValueOnce(new Promise(() => {}));
  await Promise.all([expect(app.rows(bySeven)).rejects.toThrow("Connection terminated"), app.client.end()]);
});

test("a query waits for the ping that follows a hit, and end() doesn't", async () => {
  const app = await attach(await empty());
  for (const isAnswered of [true, false]) {
    const client = await app.connect({ options: "-c idle_session_timeout=4s" });
    const { stream } = client.connection;
    await app.cached(bySeven, client);
    stream.pause();
    await vi.waitFor(() => expect(stream.readableLength).toBeGreaterThan(0), 10_000);
    const rows = app.rows("SELECT 1 AS a", client);
    if (isAnswered) stream.resume();
    if (isAnswered) expect(await rows).toEqual([{ a: 1 }]);
    else await Promise.all([expect(rows).rejects.toThrow("Connection terminated"), client.end()]);
  }
});

test("results inherit no defaults, and never reach the cluster", async () => {
  const shop = await empty();
  const encode = vi.fn((value: unknown) => Buffer.from(JSON.stringify(value)).reverse());
  const serializer = { encode, decode: (bytes: Buffer) => JSON.parse(String(Buffer.from(bytes).reverse())) };
  const cache = shop.cache.namespace("own", {
    serializer,
    defaults: { ttl: "1ms", stale: "1h", eager: 0.01, tags: ["a"] },
  });
  const app = await attach({ ...shop, cache });
  await app.cached(bySeven);
  await cache.invalidateTag("a");
  expect(await app.isHit(bySeven)).toBe(true);
  expect(encode).not.toHaveBeenCalled();
});

test("close() restores pg, even during statements, and attaching twice changes nothing", async () => {
  const shop = await empty();
  const methods = () =>
    [sharedPg.Client, sharedPg.Pool].map(({ prototype }) => Object.getOwnPropertyDescriptors(prototype));
  const original = methods();
  const app = await attach(shop, {}, sharedPg);
  await app.queries.attach(sharedPg);
  await app.cached(bySeven);
  const running = [bySeven, "UPDATE products SET price = 11", bySeven].map((sql) => app.rows(sql));
  await app.queries.close();
  expect(await Promise.all(running)).toEqual([[{ price: 10 }], [], [{ price: 11 }]]);
  expect(methods()).toEqual(original);
  await expect(app.queries.attach(sharedPg)).rejects.toMatchObject({ code: "CLOSED" });
});

test("attach refuses anything but a version of pg that is known to work", async () => {
  const { queries } = await empty();
  const pg = copyOfPg();
  for (const wrong of [undefined, "pg", new pg.Pool(), pg.Client])
    await expect(queries.attach(wrong as never)).rejects.toThrow("attach needs the module pg");
  await expect(queries.attach({ ...pg, Client: class {} })).rejects.toThrow("unknown version");
  const spy = vi
    .spyOn(createRequire(import.meta.url)("pg/package.json"), "version", "get")
    .mockReturnValue("9.0.0");
  onTestFinished(() => spy.mockRestore());
  await expect(queries.attach(pg)).rejects.toMatchObject({
    code: "OPTION_INVALID",
    message: expect.stringContaining("9.0.0"),
  });
});

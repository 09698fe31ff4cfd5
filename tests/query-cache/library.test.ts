/** The query cache as a part of the library: arguments, values, options, reports and the life of its process. */
import { execFile } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { runInNewContext } from "node:vm";
import { describe, expect, expectTypeOf, onTestFinished, test } from "vitest";
import { queryCache } from "../../src/adapters/postgres.ts";
import { sharedCache } from "../../src/index.ts";
import { aliasedFolder, entryPoints } from "../support/entry-points.ts";
import { startNatsServer } from "../support/servers/nats.ts";
import { expectCached, invalidatedBy, loads, seven, tables, useServer } from "./shop.ts";

const { empty, installed } = useServer();
const options = { ttl: 60, reads: seven };
const update = "UPDATE products SET price = price + 1";

test("a table or column that isn't in tables is a type error, and the result has the factory's type", async () => {
  const { cache, urlFor } = await installed();
  const queries = queryCache(cache, { url: urlFor(), tables: { products: ["id"], categories: [] } });
  type Reads = Parameters<typeof queries.getOrSet>[2]["reads"];
  expectTypeOf<keyof Reads>().toEqualTypeOf<"products" | "categories">();
  expectTypeOf<keyof Exclude<Reads["products"], true | undefined>>().toEqualTypeOf<"id">();
  expectTypeOf<Reads["categories"]>().toEqualTypeOf<true | undefined>();
  const result = await queries.getOrSet("k", async () => ({ price: 1 }), options);
  expectTypeOf(result).toEqualTypeOf<{ price: number }>();
  expect(result).toEqual({ price: 1 });
});

test("invalid arguments get a clear error, even for a key that is cached", async () => {
  const { queries, open } = await installed();
  await queries.getOrSet("k", () => 1, options);
  for (const [wrong, message] of [
    [
      { reads: { product: true } },
      'the table "product", which is not in tables (listed: products, categories)',
    ],
    [{ reads: { toString: true } }, "not in tables"],
    [{ reads: { products: { price: 1 } } }, 'the column "price", which is not in tables.products'],
    [{ reads: { products: { id: undefined } } }, /reads.products.id must be .* not undefined/],
    [{ reads: { products: { id: [1, Number.NaN] } } }, "not NaN"],
    [{ reads: { products: { id: new Date() } } }, "not a Date"],
    [{ reads: { products: {} } }, "must be true or name a column"],
    [{ reads: { products: false } }, "must be true or name a column"],
    [{ reads: ["products"] }, "reads must name"],
    [{ reads: {} }, "reads must name"],
    [{ reads: undefined }, "reads must name"],
    [{ ttl: undefined }, "ttl must be"],
    [{ ttl: "0s" }, "ttl must be"],
    [{ read: {} }, 'did you mean "reads"?'],
  ] as const)
    await expect(queries.getOrSet("k", () => 1, { ...options, ...wrong } as never)).rejects.toThrow(message);
  for (const [wrong, message] of [
    [{ url: undefined }, "url must be a PostgreSQL URL"],
    [{ url: "mysql://localhost" }, "must look like postgres://"],
    [{ tables: [] }, "tables must name"],
    [{ tables: "products" }, "tables must name"],
    [{ tables: ["products", 7] }, "must be an array of names"],
    [{ tables: { products: "id" } }, "must be an array of columns"],
    [{ tables: { "a.b.c": [] } }, "table or schema.table"],
    [{ tables: { products: ["x".repeat(64)] } }, "1 to 63 bytes"],
    [{ maxLag: "soon" }, "maxLag must be"],
  ] as const)
    expect(() => open(wrong as never)).toThrow(message);
  expect(() => queryCache(Promise.resolve() as never, { url: "", tables })).toThrow(
    "needs a cache of release 0.10.0 or later, not a Promise",
  );
});

test("a value that the serializer would alter is returned as it is, uncached, with one warning", async () => {
  const { queries, sql, warnings, cache, urlFor } = await installed();
  const rows = await sql("SELECT interval '1 day' AS wait");
  for (const value of [rows, rows, { format() {} }]) {
    const reads = [1, 2, 3].map(() => queries.getOrSet("k", () => value, options));
    for (const result of await Promise.all(reads)) expect(result).toBe(value);
  }
  const serializer = {
    encode: (value: unknown) => Buffer.from(JSON.stringify(value)),
    decode: (bytes: Buffer) => JSON.parse(`${bytes}`),
  };
  const custom = queryCache(cache.namespace("json", { serializer }), { url: urlFor(), tables });
  await custom.getOrSet("k", () => ({ at: new Date() }), options);
  await queries.getOrSet("realm", () => runInNewContext("[{ at: new Date() }]"), options);
  expect(warnings).toEqual([
    expect.stringContaining('the field "wait" from PostgresInterval to Object'),
    expect.stringContaining("can't be serialized"),
    expect.stringContaining('the field "at" from Date to string'),
  ]);
});

test("a result with a listed class is cached", async () => {
  const { sql, warnings, cache, urlFor } = await installed();
  const rows = await sql("SELECT interval '1 day' AS wait");
  const classes = { Interval: rows[0].wait.constructor };
  const queries = queryCache(cache.namespace("listed", { classes }), { url: urlFor(), tables });
  let loads = 0;
  const read = () => queries.getOrSet("k", () => ++loads && rows, options);
  await expect.poll(async () => loads === (await read().then(() => loads))).toBe(true);
  expect([await read(), warnings]).toStrictEqual([rows, []]);
  expect(await read()).not.toBe(rows);
});

test("a result of Object.groupBy, which has no prototype, is returned uncached with a warning", async () => {
  const { queries, warnings } = await installed();
  const groups = Object.groupBy([{ id: 7 }], () => "tea");
  for (let round = 0; round < 2; round++)
    expect(await queries.getOrSet("k", () => groups, options)).toBe(groups);
  expect(warnings).toEqual([expect.stringContaining("from an object without a prototype to Object")]);
});

test("stale isn't inherited from defaults, and a change removes stale and negative entries", async () => {
  const { cache, urlFor, sql } = await installed();
  const defaults = { stale: "1h", negativeTtl: "1h", tags: ["mine"] } as const;
  const queries = queryCache(cache.namespace("lenient", { defaults }), { url: urlFor(), tables });
  const read = (key: string) =>
    queries.getOrSet(key, () => Promise.reject(new Error("down")), options).catch(() => "failed");
  const readAll = () => Promise.all(["inherited", "own", "negative"].map(read));
  await queries.getOrSet("inherited", () => 1, options);
  await queries.getOrSet("own", () => 1, { ...options, stale: "1h" });
  await queries.getOrSet("negative", () => undefined, options);
  cache.advance("2m");
  expect(await readAll()).toEqual(["failed", 1, undefined]);
  await sql(update);
  await queries.sync();
  expect(await readAll()).toEqual(["failed", "failed", "failed"]);
  expect(await invalidatedBy(queries, () => cache.invalidateTag("mine"))).toEqual([seven]);
  expect(await invalidatedBy(queries, () => cache.namespace("lenient").namespace("queries").clear())).toEqual(
    [seven],
  );
});

describe.each(entryPoints)("with $name", ({ cluster }) => {
  const { open } = cluster();

  test.each(["linearizable", "eventual"] as const)(
    "a hit equals a miss, and uses the near cache only if that is linearizable: %s",
    async (consistency) => {
      const { urlFor, sql } = await installed();
      const cache = await open({ partitions: 8, near: { maxMemory: "1mb", consistency } });
      const queries = queryCache(cache, { url: urlFor(), tables });
      const [row] = await sql(
        `SELECT now() AS at, 1.50 AS price, 'NaN'::float8 AS ratio, '{"a":[null]}'::jsonb AS data`,
      );
      const nearHits = async () =>
        Number(/^ringcache_near_hits_total (\d+)/m.exec(await cache.metrics())![1]);
      const values = [
        [{ ...row, id: 2n ** 63n, note: undefined }],
        { bytes: Buffer.of(1), map: new Map([[1, 2]]) },
        null,
      ];
      await queries.sync();
      for (const [i, value] of values.entries()) await queries.getOrSet(`${i}`, () => value, options);
      for (let round = 0; round < 20 || (consistency === "linearizable" && (await nearHits()) < 9); round++) {
        await queries.sync();
        for (const [i, value] of values.entries())
          expect(await queries.getOrSet(`${i}`, () => "miss", options)).toStrictEqual(value);
      }
      expect((await nearHits()) > 0).toBe(consistency === "linearizable");
    },
  );

  test("status and metrics show the lag, the invalidations and the bypassed reads", async () => {
    const { urlFor, sql } = await empty();
    const cache = await open({ partitions: 8 });
    expect(await cache.metrics()).not.toContain("ringcache_query");
    const [queries, idle] = (["1h", "2h"] as const).map((maxLag) =>
      queryCache(cache, { url: urlFor(), tables, maxLag }),
    );
    await loads(queries!);
    expect((await cache.status()).warnings).toContainEqual(expect.stringContaining("run install()"));
    await queries!.install();
    await invalidatedBy(queries!, () => sql("DELETE FROM products WHERE id = 7"));
    const database = urlFor().replace(/\/\/.*@/, "//");
    const expected = {
      database,
      lag_ms: expect.any(Number),
      invalidations: 4,
      resets: 1,
      bypassed_reads: 1,
      warnings: [],
    };
    expect((await cache.status()).query_caches).toEqual([expected, idle!.status()]);
    const metrics = await cache.metrics();
    expect(metrics).toContain('namespace="queries"');
    expect(metrics.match(/^ringcache_query.*/gm)).toEqual([
      expect.stringMatching(/^ringcache_query_lag_seconds\{.*\} [\d.]+$/),
      `ringcache_query_invalidations_total{database="${database}"} 4`,
      `ringcache_query_resets_total{database="${database}"} 1`,
      `ringcache_query_bypassed_reads_total{database="${database}"} 1`,
    ]);
    await cache.close();
    await expect(loads(queries!)).rejects.toMatchObject({ code: "CLOSED" });
    const sessions =
      "SELECT FROM pg_stat_activity WHERE application_name = 'ringcache' AND datname = current_database()";
    await expect.poll(() => sql(sessions)).toEqual([]);
  });
});

test("query caches with equal options each use their own serializer", async () => {
  const { cache, urlFor, queries: installer } = await empty();
  await installer.install();
  const encoders: string[] = [];
  for (const name of ["first", "second"]) {
    const encode = (value: unknown) => {
      encoders.push(name);
      return Buffer.from(JSON.stringify(value));
    };
    const serializer = { encode, decode: (bytes: Buffer) => JSON.parse(String(bytes)) };
    const queries = queryCache(cache.namespace("own", { serializer }), { url: urlFor(), tables });
    await queries.getOrSet(name, () => 1, { ttl: "1h", reads: seven });
    expect(new Set(encoders.splice(0))).toEqual(new Set([name]));
  }
});

test("a change shows after maxLag with NATS or the same database as the coordination store", async () => {
  const { urlFor, sql } = await empty();
  const nats = await startNatsServer();
  onTestFinished(() => nats.stop());
  for (const coordination of [urlFor(), nats.url]) {
    const cache = sharedCache({ coordination });
    onTestFinished(() => cache.close());
    const queries = queryCache(cache, { url: urlFor(), tables });
    await queries.install();
    await expectCached(queries);
    await sql(update);
    await sleep(1_010);
    expect(await loads(queries)).toBe(true);
  }
});

test("queries run while the cache can't join", async () => {
  const { urlFor } = await installed();
  const nats = await startNatsServer();
  await nats.stop();
  const cache = sharedCache({ coordination: nats.url });
  onTestFinished(() => cache.close());
  const queries = queryCache(cache, { url: urlFor(), tables });
  expect([await loads(queries), await loads(queries)]).toEqual([true, true]);
  expect(queries.status()).toMatchObject({ bypassed_reads: 2, warnings: [expect.any(String)] });
});

test.each([
  ["index.js", "postgres.js"],
  ["index.js", "postgres.cjs"],
  ["index.cjs", "postgres.js"],
])(
  "a script that uses %s and %s runs to its end and exits without closing anything",
  async (index, adapter) => {
    const { urlFor } = await empty();
    const folder = aliasedFolder();
    onTestFinished(folder.remove);
    const dist = new URL("../../dist", import.meta.url);
    const script = `
    import { sharedCache } from "${dist}/${index}";
    import { queryCache } from "${dist}/adapters/${adapter}";
    const cache = sharedCache({ coordination: "${folder.next()}" });
    const queries = queryCache(cache, ${JSON.stringify({ url: urlFor(), tables })});
    await queries.install();
    for (const n of [1n, 2n]) console.log(String(await queries.getOrSet("k", () => n, ${JSON.stringify(options)})));`;
    // The timeout is below the lifetime of a connection.
    const output = await promisify(execFile)(process.execPath, ["--input-type=module", "-e", script], {
      timeout: 50_000,
    });
    expect(output).toEqual({ stdout: "1\n1\n", stderr: "" });
  },
);

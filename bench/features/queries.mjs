/** The query cache and `postgresTable`, which need PostgreSQL. */
import pg from "pg";
import { flat, linear } from "./case.mjs";

/** @import { Area, Step } from "./case.mjs" */

const select = "SELECT * FROM products WHERE id <= $1";

/** @type {Step} Fills both tables with N rows. */
async function withRows({ pool, queries, isRedis, redis, text, n }) {
  for (const table of ["products", "carts"])
    await pool.query(
      `TRUNCATE ${table}; INSERT INTO ${table} SELECT generate_series(1, ${n}), '${text(50)}'`,
    );
  if (isRedis) await redis.set("rows", JSON.stringify((await pool.query(select, [n])).rows));
  else await queries.sync();
}

/** @type {(context: object, id: number) => Promise<unknown>} */
const readOne = ({ queries }, id) =>
  queries.getOrSet(`${id}`, () => id, { ttl: "1h", reads: { products: { id } } });

/** @type {Step} Also caches a result for each row. */
async function withResults(context) {
  await withRows(context);
  await Promise.all(Array.from({ length: context.n }, (_, id) => readOne(context, id)));
}

/** @type {(where: (n: number) => string) => Step} */
const change = (where) => (c) =>
  c.pool.query(`UPDATE products SET name = '${c.i}' WHERE ${where(c.n)}`).then(() => c.queries.sync());

const ofRows = { setUp: withRows, redis: async ({ redis }) => JSON.parse(await redis.get("rows")) };

/** @type {Area} */
export const queries = {
  name: "queries",
  runsOn: "applications",
  needsPostgres: true,
  async open({ cache, isRedis, load, postgresUrl: url }) {
    const pool = new pg.Pool({ connectionString: url });
    await pool.query(`SELECT pg_advisory_xact_lock(1);
      CREATE TABLE IF NOT EXISTS products (id int PRIMARY KEY, name text);
      CREATE TABLE IF NOT EXISTS carts (id int PRIMARY KEY, name text)`);
    if (isRedis) return { pool };
    const { queryCache } = await load("adapters/postgres.js");
    const { backedCache, postgresTable } = await load("adapters/store.js");
    const queries = queryCache(cache.namespace("queries"), { url, tables: { products: ["id"] } });
    await queries.install();
    return { pool, queries, carts: backedCache(cache, "carts", postgresTable(pool, "carts")) };
  },
  // biome-ignore format: one row per case
  cases: [
    linear("QueryCache.getOrSet, hit, of N rows", 20, ({ queries, pool, n }) => queries.getOrSet("rows", async () => (await pool.query(select, [n])).rows, { ttl: "1h", reads: { products: true } }), ofRows),
    flat("QueryCache.getOrSet, miss, among N results", 200, (c) => readOne(c, c.n + c.i), { setUp: withResults }),
    flat("QueryCache.sync after a change of one row, among N results", 200, change(() => "id = 1"), { setUp: withResults }),
    linear("QueryCache.sync after a change of N rows", 200, change((n) => `id <= ${n}`), { setUp: withResults }),
    flat("QueryCache.status among N results", 200, ({ queries }) => queries.status(), { setUp: withResults }),
    linear("postgresTable, loading and saving N rows", 100, async ({ carts, n, i }) => {
      await Promise.all(Array.from({ length: n }, (_, id) => carts.update(id + 1, () => ({ name: `${i}` }))));
      await carts.flush();
      await carts.clear();
    }, { setUp: withRows }),
    // Last, because an attached driver stays attached.
    linear("QueryCache.attach, hit, of N rows", 20, ({ attached, n }) => attached.query(select, [n]), {
      ...ofRows,
      async setUp(context) {
        await withRows(context);
        await context.queries?.attach(pg);
        return { attached: new pg.Pool({ connectionString: context.postgresUrl }) };
      },
      tearDown: ({ attached }) => attached.end(),
    }),
  ],
};

/** An application process of the `query-cache` benchmark. */
import { setTimeout as sleep, setImmediate as yieldToLoop } from "node:timers/promises";
import pg from "pg";
import { sharedCache } from "ringcache";
import { queryCache } from "ringcache/postgres";
import { zipfKeys } from "../support/eviction-workloads.mjs";
import { serve } from "../support/serve.mjs";

/**
 * @typedef {"queryCache" | "default" | "structured"} Api The last two are plain `getOrSet` with that serializer.
 * @typedef {keyof typeof shapes} Shape
 */

const ttl = "1h";
const hotKeyCount = 20;
const connectionCount = 4;

/** @type {import("ringcache").Cache} */
let cache;
/** @type {Record<Api, { getOrSet: Function }>} Each has its own namespace. */
let apis;
/** @type {pg.Pool} */
let pool;
let rowCount = 0;
let loads = 0;

/** @type {(sql: string, id: number) => Promise<object[]>} */
async function select(sql, id) {
  loads++;
  return (await pool.query(sql, [id])).rows;
}

/** @satisfies {Record<string, (id: number) => Promise<unknown>>} */
const shapes = {
  row: async (id) => (await select("SELECT * FROM products WHERE id = $1", id))[0],
  "20 rows": (id) => select("SELECT * FROM products WHERE category_id = $1", id),
  number: async (id) => (await select("SELECT stock FROM products WHERE id = $1", id))[0].stock,
};

/**
 * Builds the key and the options in each call, as an application does.
 *
 * @type {(api: Api, shape: Shape, id: number) => Promise<unknown>}
 */
function read(api, shape, id) {
  const options =
    api === "queryCache"
      ? { ttl, reads: { products: shape === "20 rows" ? { category_id: id } : { id } } }
      : { ttl };
  return apis[api].getOrSet(`${shape}:${id}`, () => shapes[shape](id), options);
}

/** @type {(table: string, id: number, client?: pg.Pool | pg.PoolClient) => Promise<unknown>} */
function update(table, id, client = pool) {
  return client.query(`UPDATE ${table} SET stock = stock + 1 WHERE id = $1`, [id]);
}

const randomId = () => Math.floor(Math.random() * rowCount);

/** @type {(seconds: number, call: () => Promise<unknown>) => Promise<number>} Returns the number of calls. */
async function repeat(seconds, call) {
  const endMs = performance.now() + seconds * 1000;
  let calls = 0;
  do {
    await call();
    calls++;
  } while (performance.now() < endMs);
  return calls;
}

/** @type {(seconds: number, perSecond: number, call: () => Promise<unknown>) => Promise<number>} */
async function pace(seconds, perSecond, call) {
  const startMs = performance.now();
  const calls = [];
  while (calls.length < seconds * perSecond) {
    const waitMs = startMs + (calls.length * 1000) / perSecond - performance.now();
    if (waitMs > 0) await sleep(waitMs);
    calls.push(call());
  }
  return (await Promise.all(calls)).length;
}

serve({
  /** @type {(subject: string, settings: { coordination: string, url: string, rowCount: number }) => Promise<void>} */
  async open(_subject, { coordination, url, ...settings }) {
    ({ rowCount } = settings);
    pool = new pg.Pool({ connectionString: url, max: connectionCount, idleTimeoutMillis: 0 });
    cache = sharedCache({ coordination });
    await cache.bindToProcess();
    apis = {
      queryCache: queryCache(cache.namespace("queries"), {
        url,
        tables: { products: ["id", "category_id"] },
      }),
      default: cache.namespace("default"),
      structured: cache.namespace("structured", { serializer: "structured" }),
    };
  },
  status: () => cache.status(),
  install: () => apis.queryCache.install(),
  sync: () => apis.queryCache.sync(),

  /** @type {(api: Api, shape: Shape, seconds: number) => Promise<number>} */
  async hit(api, shape, seconds) {
    const passes = await repeat(seconds, async () => {
      for (let id = 0; id < hotKeyCount; id++) await read(api, shape, id);
      // Near-cache hits alone would starve the catch-up.
      await yieldToLoop();
    });
    return passes * hotKeyCount;
  },

  /** @param {Api} api */
  async fill(api) {
    for (let id = 0; id < rowCount; id += 100)
      await Promise.all(Array.from({ length: 100 }, (_, i) => read(api, "row", id + i)));
  },

  /** @type {(api: Api, perSecond: number, seed: number, seconds: number) => Promise<{ reads: number, loads: number }>} */
  async readPaced(api, perSecond, seed, seconds) {
    const nextId = zipfKeys(1, rowCount, seed);
    loads = 0;
    const reads = await pace(seconds, perSecond, () => read(api, "row", nextId()));
    return { reads, loads };
  },

  /** @type {(api: Api, perSecond: number, seed: number, seconds: number) => Promise<number>} */
  changePaced(api, perSecond, seed, seconds) {
    const nextId = zipfKeys(0, rowCount, seed);
    return pace(seconds, perSecond, async () => {
      const id = nextId();
      await update("products", id);
      if (api !== "queryCache") await apis[api].delete(`row:${id}`);
    });
  },

  /** @type {(table: string, synchronousCommit: "on" | "off", seconds: number) => Promise<number[]>} */
  updateRows(table, synchronousCommit, seconds, connections = connectionCount) {
    return Promise.all(
      Array.from({ length: connections }, async () => {
        const client = await pool.connect();
        await client.query(`SET synchronous_commit = ${synchronousCommit}`);
        const updates = await repeat(seconds, () => update(table, randomId(), client));
        await client.query("RESET synchronous_commit");
        client.release();
        return updates;
      }),
    );
  },

  /** @type {(table: string, seconds: number) => Promise<number>} */
  updateTable: async (table, seconds) =>
    rowCount * (await repeat(seconds, () => pool.query(`UPDATE ${table} SET stock = stock + 1`))),

  /** @type {(api: Api, seconds: number) => Promise<number[]>} The milliseconds from each commit to its invalidation. */
  async invalidate(api, seconds) {
    const latencies = [];
    await repeat(seconds, async () => {
      const id = randomId();
      await read(api, "row", id);
      await update("products", id);
      const startMs = performance.now();
      await (api === "queryCache" ? apis[api].sync() : apis[api].delete(`row:${id}`));
      latencies.push(performance.now() - startMs);
    });
    return latencies;
  },
});

/**
 * `ringcache/postgres` in four application processes, on PostgreSQL with fsync enabled. `--only` selects among the
 * names of {@link parts}.
 */
import { startFleet } from "./fleet/deployment.mjs";
import { compare, measure, percentile, sum } from "./support/compare.mjs";
import { startPostgres } from "./support/postgres.mjs";

/**
 * @typedef {{ rounds: number, seconds: number, warmUpSeconds: number, only: RegExp }} Plan
 * @typedef {import("./fleet/deployment.mjs").Fleet} Fleet
 * @typedef {(fleet: Fleet, plan: Plan) => Promise<ReturnType<typeof compare>[]>} Part
 */

const processCount = 4;
const rowCount = 2_000;
const readsPerSecondEach = 500;
const changesPerSecond = 50;

/** Only `products` gets the triggers. */
const schema = `
  SET ROLE app;
  CREATE TABLE products (
    id int PRIMARY KEY, category_id int, name text, description text, price numeric, stock int, updated_at timestamptz);
  CREATE INDEX ON products (category_id);
  INSERT INTO products SELECT id, id / 20, 'Product ' || id, repeat(md5(id::text), 4), 19.99, 100, now()
    FROM generate_series(0, ${rowCount - 1}) id;
  CREATE TABLE unwatched (LIKE products INCLUDING ALL);
  INSERT INTO unwatched TABLE products;
  ANALYZE products, unwatched`;

/**
 * Measures `run` for each name, in alternating rounds.
 *
 * @type {(fleet: Fleet, plan: Plan, names: string[], run: (name: string, seconds: number) => Promise<object>) => ReturnType<typeof measure>}
 */
function measureEach({ applications }, plan, names, run) {
  const subjects = names.map((name) => [
    name,
    { run: (seconds) => run(name, seconds), servers: [], processes: applications },
  ]);
  return measure(Object.fromEntries(subjects), plan);
}

/** @type {Part} The CPU time includes the nodes' threads and catching up, but not PostgreSQL. */
async function hitCost(fleet, plan) {
  // The near caches must fill before the compiler can warm up.
  const warmed = { ...plan, warmUpSeconds: 2 * plan.warmUpSeconds };
  const comparisons = [];
  for (const shape of ["row", "20 rows", "number"]) {
    const results = await measureEach(
      fleet,
      warmed,
      ["queryCache", "default", "structured"],
      async (api, seconds) => ({
        operations: sum(await fleet.callAll("hit", api, shape, seconds)),
      }),
    );
    const common = { unit: "µs of CPU", field: "cpuMicros", subject: results.queryCache, atMost: true };
    comparisons.push(
      compare({
        ...common,
        name: `hit cost, ${shape}: over getOrSet`,
        baseline: results.default,
        target: 1.3,
      }),
      compare({
        ...common,
        name: `hit cost, ${shape}: over structured getOrSet`,
        baseline: results.structured,
      }),
    );
  }
  return comparisons;
}

/**
 * Reads follow a Zipf distribution, and changes are uniform. Both subjects start each round with a full cache and get
 * the same sequences. A round lasts three times as long as others, to span several catch-ups.
 *
 * @type {Part}
 */
async function hitRate(fleet, plan) {
  const [writer] = fleet.applications;
  const runs = { queryCache: 0, default: 0 };
  const results = await measureEach(fleet, plan, Object.keys(runs), async (api, seconds) => {
    const seed = 100 * ++runs[api];
    await writer.call("sync");
    await writer.call("fill", api);
    const [, ...counts] = await Promise.all([
      writer.call("changePaced", api, changesPerSecond, seed, 3 * seconds),
      ...fleet.applications.map((one, i) =>
        one.call("readPaced", api, readsPerSecondEach, seed + i + 1, 3 * seconds),
      ),
    ]);
    const operations = sum(counts.map(({ reads }) => reads));
    return { operations, hitPercent: 100 * (1 - sum(counts.map(({ loads }) => loads)) / operations) };
  });
  const name = `hit rate, ${changesPerSecond} changes/s: over delete() by hand`;
  // A ratio of 0.95 is a difference of at most 5 points.
  return [
    compare({
      name,
      unit: "%",
      field: "hitPercent",
      subject: results.queryCache,
      baseline: results.default,
      target: 0.95,
    }),
  ];
}

/** @type {Part} One process changes a cached row and then invalidates it. */
async function syncLatency(fleet, plan) {
  const results = await measureEach(fleet, plan, ["queryCache", "default"], async (api, seconds) => {
    const latencies = await fleet.applications[0].call("invalidate", api, seconds);
    return {
      operations: latencies.length,
      p50: percentile(latencies, 0.5),
      p99: percentile(latencies, 0.99),
    };
  });
  return ["p50", "p99"].map((field) =>
    compare({
      name: `sync(), ${field}: over delete()`,
      unit: "ms",
      field,
      subject: results.queryCache,
      baseline: results.default,
    }),
  );
}

/** @type {(name: string, target: number | null, update: (fleet: Fleet, table: string, seconds: number) => Promise<number>) => Record<string, Part>} */
function updates(name, target, update) {
  return {
    async [name](fleet, plan) {
      const { products, unwatched } = await measureEach(
        fleet,
        plan,
        ["products", "unwatched"],
        async (table, seconds) => {
          const startMs = performance.now();
          const operations = await update(fleet, table, seconds);
          return { operations, perSecond: (operations * 1000) / (performance.now() - startMs) };
        },
      );
      const figures = { unit: "rows/s", field: "perSecond", subject: products, baseline: unwatched };
      return [compare({ name: `${name}: over no triggers`, target, ...figures })];
    },
  };
}

/** @type {(synchronousCommit: "on" | "off") => Parameters<typeof updates>[2]} */
const singleRows = (synchronousCommit) => async (fleet, table, seconds) =>
  sum((await fleet.callAll("updateRows", table, synchronousCommit, seconds)).flat());

/** @type {Record<string, Part>} The updates come last, because they leave a long change log. */
const parts = {
  "hit cost": hitCost,
  "hit rate": hitRate,
  "sync latency": syncLatency,
  ...updates("single-row updates", 0.7, singleRows("on")),
  ...updates("single-row updates, synchronous_commit=off", null, singleRows("off")),
  ...updates("single-row updates, one connection", null, async (fleet, table, seconds) =>
    sum(await fleet.applications[0].call("updateRows", table, "on", seconds, 1)),
  ),
  ...updates(`bulk updates of ${rowCount} rows`, null, (fleet, table, seconds) =>
    fleet.applications[0].call("updateTable", table, seconds),
  ),
};

/** @param {Plan} plan */
export async function run(plan) {
  const postgres = await startPostgres();
  try {
    await postgres.sql(schema);
    const fleet = await startFleet("sharedCache", processCount, "query-application.mjs", {
      url: postgres.url,
      rowCount,
    });
    await fleet.applications[0].call("install");
    const comparisons = [];
    for (const [name, part] of Object.entries(parts)) {
      if (!plan.only.test(name)) continue;
      // The previous part has left the tables unequally bloated.
      await postgres.sql("VACUUM FULL products, unwatched");
      await fleet.callAll("sync");
      comparisons.push(...(await part(fleet, plan)));
    }
    await fleet.stop();
    return comparisons;
  } finally {
    await postgres.stop();
  }
}

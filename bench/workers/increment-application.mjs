/** One application process of the backed benchmark; `../backed.mjs` describes its load. */
import pg from "pg";
import { backedCache } from "../../dist/adapters/store.js";
import { sharedCache } from "../../dist/index.js";
import { closedLoop } from "../support/closed-loop.mjs";
import { serve } from "../support/serve.mjs";

/** @type {pg.Pool} */
let pool;
let statements = 0;
/** @type {{ increment(key: string): Promise<unknown>, flush?(): Promise<void> }} */
let counters;
let cache;

/** @type {(name: string, text: string, values: unknown[]) => Promise<pg.QueryResult>} A prepared statement. */
function query(name, text, values) {
  statements++;
  return pool.query({ name, text, values });
}

const subjects = {
  async backed(coordination) {
    cache = sharedCache({ coordination });
    await cache.bindToProcess();
    return backedCache(cache, "counters", {
      async load(ids) {
        const { rows } = await query("load", "SELECT id, n FROM backed WHERE id = ANY($1)", [ids]);
        return new Map(rows.map(({ id, n }) => [id, n]));
      },
      save: (changes) =>
        query(
          "save",
          `INSERT INTO backed SELECT * FROM unnest($1::text[], $2::int[], $3::numeric[])
           ON CONFLICT (id) DO UPDATE SET n = excluded.n, version = excluded.version WHERE backed.version < excluded.version`,
          ["key", "value", "version"].map((field) => changes.map((change) => change[field])),
        ),
    });
  },
  plain: async () => ({
    increment: (id) => query("increment", "UPDATE plain SET n = n + 1 WHERE id = $1 RETURNING n", [id]),
  }),
};

serve({
  async open(name, { url, coordination, callers }) {
    // The server stops before this process does.
    pool = new pg.Pool({ connectionString: url, max: callers }).on("error", () => {});
    counters = await subjects[name](coordination);
  },
  status: () => cache.status(),
  async run(callers, seconds, keyCount, isUnbacked = false) {
    const subject = isUnbacked ? cache : counters;
    statements = 0;
    const startedMs = performance.now();
    const issue = (done) =>
      subject.increment(String(Math.floor(Math.random() * keyCount))).then(() => done(), done);
    const { operations } = await closedLoop(issue, callers, seconds);
    await subject.flush?.();
    return { operations, perSecond: (1_000 * operations) / (performance.now() - startedMs), statements };
  },
});

/**
 * The RSS that `attach(pg)` and the analysis of 300 statement shapes add to a process with a synced query cache. The
 * baseline sends the same statements without `attach`. Each measurement has a new process, because RSS rarely shrinks.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { compare, compareToBound, measure, median } from "../support/compare.mjs";
import { startPostgres } from "../support/postgres.mjs";
import { startWorkers, withCleanup } from "./deployment.mjs";
import { countHits } from "./hits.mjs";

const name = "parser memory";
const shapeCount = 300;
/** Lets V8 finish compiling in the background, which takes memory temporarily. */
const settleMs = 2_000;

const tables = ["product", "variant", "asset"];
const columns = Array.from({ length: 16 }, (_, i) => `attribute${i}`);
const schema = tables.map(
  (table) => `
    CREATE TABLE ${table} (id int PRIMARY KEY, ${columns.map((column) => `${column} text`)});
    INSERT INTO ${table} VALUES (1)`,
);

/** Joins of about 2 kB, as TypeORM writes them. The bits of the index omit columns, so that the shapes differ. */
const statements = Array.from({ length: shapeCount }, (_, i) => {
  const selected = columns.filter((_, bit) => (i & (1 << bit)) === 0);
  const list = tables.flatMap((table) =>
    selected.map((column) => `"${table}"."${column}" AS "${table}_${column}"`),
  );
  const joins = tables.slice(1).map((table) => `LEFT JOIN "${table}" ON "${table}"."id" = "product"."id"`);
  return `SELECT ${list.join(", ")} FROM "product" ${joins.join(" ")} WHERE "product"."id" = $1`;
});

/** @type {(url: string, attaches: boolean) => object} A subject for {@link measure}. */
function subjectOf(url, attaches) {
  const options = {
    program: "catch-up-application.mjs",
    count: 1,
    url,
    isAttached: true,
    variables: { DEFERS_ATTACH: "1" },
  };
  const run = () =>
    withCleanup(async (defer) => {
      const [worker] = await startWorkers(options, defer);
      await worker.call("sync");
      if (attaches) await worker.call("attach");
      // A statement may be analyzed only once it repeats, and only a hit shows that it was.
      for (let pass = 0; pass < 3; pass++) for (const sql of statements) await worker.call("query", sql, [1]);
      if (attaches && (await countHits([worker])).hits < shapeCount / 2)
        throw new Error(`${name}: most statements weren't cached`);
      await sleep(settleMs);
      return { rssMegabytes: (await worker.rssBytes()) / 1e6 };
    });
  return { run, servers: [], processes: [] };
}

/** @param {import("../applications.mjs").Plan} plan */
export async function measureParserMemory(plan) {
  if (!plan.only.test(name)) return [];
  const { attached, plain } = await withCleanup(async (defer) => {
    const postgres = await startPostgres();
    defer(() => postgres.stop());
    await postgres.sql(`SET ROLE app; ${schema.join(";")}; RESET ROLE; ANALYZE`);
    return measure({ attached: subjectOf(postgres.url, true), plain: subjectOf(postgres.url, false) }, plan);
  });
  const value = median(attached.map(({ rssMegabytes }, i) => rssMegabytes - plain[i].rssMegabytes));
  return [
    compareToBound({ name, unit: "MB", value, bound: 20 }),
    compare({
      name: `${name}: worker RSS`,
      unit: "MB",
      field: "rssMegabytes",
      subject: attached,
      baseline: plain,
    }),
  ];
}

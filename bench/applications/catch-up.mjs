/**
 * How long a write through an attached `pg` waits for its catch-up. Four attached processes read 100 watched tables.
 * In alternating rounds, one of them or a fifth, unattached process updates rows. Both pay for the triggers, so the
 * wait is the difference between their latency percentiles.
 */
import { compare, compareToBound, measure, median, percentile } from "../support/compare.mjs";
import { startPostgres } from "../support/postgres.mjs";
import { startWorkers, withCleanup } from "./deployment.mjs";
import { reportingHits } from "./hits.mjs";

const name = "write catch-up";
const tableCount = 100;
const rowCount = 10;

const tables = Array.from(
  { length: tableCount },
  (_, i) => `
    CREATE TABLE items_${i} (id int PRIMARY KEY, name text, stock int);
    INSERT INTO items_${i} SELECT id, 'Item ' || id, 100 FROM generate_series(0, ${rowCount - 1}) id`,
);

/** @typedef {import("./deployment.mjs").Worker} Worker */

/** @type {(writer: Worker, readers: Worker[]) => object} A subject for {@link measure}. */
function subjectOf(writer, readers) {
  let seed = 0;
  const run = async (seconds) => {
    const nextLoad = () => ({ tableCount, rowCount, seconds, seed: ++seed });
    const [latencies] = await Promise.all([
      writer.call("write", nextLoad()),
      ...readers.map((reader) => reader.call("read", nextLoad())),
    ]);
    return {
      operations: latencies.length,
      p50: percentile(latencies, 0.5),
      p99: percentile(latencies, 0.99),
    };
  };
  return { run, servers: [], processes: [] };
}

/** @param {import("../applications.mjs").Plan} plan */
export async function measureCatchUp(plan) {
  if (!plan.only.test(name)) return [];
  const { attached, plain } = await withCleanup(async (defer) => {
    const postgres = await startPostgres();
    defer(() => postgres.stop());
    await postgres.sql(`SET ROLE app; ${tables.join(";")}; RESET ROLE; ANALYZE`);
    const common = { program: "catch-up-application.mjs", url: postgres.url };
    const readers = await startWorkers({ ...common, count: 4, isAttached: true }, defer);
    const [unattached] = await startWorkers({ ...common, count: 1, isAttached: false }, defer);
    const subjects = { attached: subjectOf(readers[0], readers), plain: subjectOf(unattached, readers) };
    const warmed = { ...plan, warmUpSeconds: 5 * plan.warmUpSeconds };
    return reportingHits(name, readers, plan, () => measure(subjects, warmed));
  });
  const waits = attached.map(({ p50, p99 }, i) => ({ p50: p50 - plain[i].p50, p99: p99 - plain[i].p99 }));
  const common = { unit: "ms", subject: waits, baseline: plain };
  return [
    compareToBound({
      name: `${name}, p50`,
      unit: "ms",
      value: median(waits.map(({ p50 }) => p50)),
      bound: 3,
    }),
    ...["p50", "p99"].map((field) =>
      compare({ ...common, name: `${name}, ${field}: over the write`, field }),
    ),
  ];
}

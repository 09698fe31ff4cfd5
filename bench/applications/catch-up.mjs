/** What catch-ups cost writers and the database, while attached processes read 100 watched tables. */
import { setTimeout as sleep } from "node:timers/promises";
import { compare, compareToBound, measure, median, percentile, sum } from "../support/compare.mjs";
import { postgresCpuMicros, startPostgres } from "../support/postgres.mjs";
import { startWorkers, withCleanup } from "./deployment.mjs";
import { countHits, reportingHits } from "./hits.mjs";

const tableCount = 100;
const rowCount = 10;
const hitShareMin = 0.99;
const warmUpsMax = 15;
/** Precedes each measurement, because readers that were idle get no hits until all have caught up. */
const leadInSeconds = 4;

const tables = Array.from(
  { length: tableCount },
  (_, i) => `
    CREATE TABLE items_${i} (id int PRIMARY KEY, name text, stock int);
    INSERT INTO items_${i} SELECT id, 'Item ' || id, 100 FROM generate_series(0, ${rowCount - 1}) id`,
);

/** @typedef {import("./deployment.mjs").Worker} Worker */

/** @type {(readerCount: number, defer: import("./deployment.mjs").Defer) => Promise<{ postgres: object, readers: Worker[], unattached: Worker }>} */
async function start(readerCount, defer) {
  const postgres = await startPostgres();
  defer(() => postgres.stop());
  await postgres.sql(`SET ROLE app; ${tables.join(";")}; RESET ROLE; ANALYZE`);
  const common = { program: "catch-up-application.mjs", url: postgres.url };
  const readers = await startWorkers({ ...common, count: readerCount, isAttached: true }, defer);
  const [unattached] = await startWorkers({ ...common, count: 1, isAttached: false }, defer);
  return { postgres, readers, unattached };
}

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

/**
 * How long a write through an attached `pg` waits for its signal. In alternating rounds, one of four readers or an
 * unattached process updates rows. Both pay for the triggers, so the wait is the difference between their latency
 * percentiles.
 *
 * @param {import("../applications.mjs").Plan} plan
 */
export async function measureCatchUp(plan) {
  const name = "write catch-up";
  if (!plan.only.test(name)) return [];
  const { attached, plain } = await withCleanup(async (defer) => {
    const { readers, unattached } = await start(4, defer);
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
      bound: 2,
    }),
    ...["p50", "p99"].map((field) =>
      compare({ ...common, name: `${name}, ${field}: over the write`, field }),
    ),
  ];
}

/** @type {(deployment: Awaited<ReturnType<typeof start>>, isReading: boolean) => object} A subject for {@link measure}. */
function backgroundSubjectOf({ postgres, readers, unattached }, isReading) {
  const sample = async () => ({
    ...(await countHits(readers)),
    cpuMicros: postgresCpuMicros(postgres),
    atMs: performance.now(),
  });
  const run = async (seconds) => {
    const load = { tableCount, seconds: leadInSeconds + seconds };
    const [before, after] = await Promise.all([
      sleep(1000 * leadInSeconds).then(sample),
      sleep(1000 * load.seconds).then(sample),
      unattached.call("writeOtherRows", load),
      ...(isReading ? readers.map((reader) => reader.call("readFirstRows", load)) : []),
    ]);
    const added = (field) => after[field] - before[field];
    return { corePercent: added("cpuMicros") / added("atMs") / 10, hitShare: added("hits") / added("calls") };
  };
  return { run, servers: [], processes: [] };
}

/**
 * The database's CPU time for eight readers that only get hits, while an unattached process updates other rows. The
 * baseline has the same updates and idle readers.
 *
 * @param {import("../applications.mjs").Plan} plan
 */
export async function measureBackgroundCost(plan) {
  const name = "background cost";
  if (!plan.only.test(name)) return [];
  const { reading, idle } = await withCleanup(async (defer) => {
    const deployment = await start(8, defer);
    const subjects = {
      idle: backgroundSubjectOf(deployment, false),
      reading: backgroundSubjectOf(deployment, true),
    };
    // Each process must load each key once, and cold processes may not keep the pace.
    for (let i = 0; i < warmUpsMax; i++) if ((await subjects.reading.run(2)).hitShare >= hitShareMin) break;
    return reportingHits(name, deployment.readers, plan, () => measure(subjects, plan));
  });
  const hitShare = sum(reading.map((round) => round.hitShare)) / reading.length;
  if (!(hitShare >= hitShareMin))
    throw new Error(`${name}: the readers' hit share is ${hitShare}, below ${hitShareMin}`);
  const value = median(reading.map(({ corePercent }, i) => corePercent - idle[i].corePercent));
  const unit = "% of a core";
  return [
    compareToBound({ name, unit, value, bound: 3 }),
    compare({
      name: `${name}: over idle readers`,
      unit,
      field: "corePercent",
      subject: reading,
      baseline: idle,
    }),
  ];
}

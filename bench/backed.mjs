/**
 * `increment` of a backed cache that saves to PostgreSQL, against `UPDATE … SET n = n + 1` with `fsync` on.
 *
 * Each subject has four processes with 16 callers each, which increment 200 uniformly chosen counters. The backed cache has the
 * default `delay`, and each round ends with a `flush`. The run fails unless the rows add up to the calls.
 * The `increment` of the cache itself shows how much of the cost is the replicated write.
 */
import { compare, compareToBound, measure, sum } from "./support/compare.mjs";
import { startPostgres } from "./support/postgres.mjs";
import { startNats, startWorker } from "./support/processes.mjs";
import { statusSettled } from "./support/settle.mjs";

const processCount = 4;
const callers = 16;
const keyCount = 200;

/** @param {Parameters<typeof measure>[1]} plan */
export async function run(plan) {
  const nats = await startNats();
  const postgres = await startPostgres(["max_connections = 200"]);
  try {
    const subjects = {
      backed: await startSubject("backed", postgres, nats.url),
      plain: await startSubject("plain", postgres, nats.url),
    };
    const unbacked = { ...subjects.backed, run: subjects.backed.runUnbacked };
    const measured = await measure({ ...subjects, unbacked }, plan);
    const { backed: subject, plain: baseline } = measured;
    for (const one of Object.values(subjects)) await one.verify();
    const value =
      (1_000 * sum(subject.map(({ statements }) => statements))) / sum(subject.map(({ calls }) => calls));
    return [
      compare({ name: "increments", unit: "calls/s", field: "perSecond", subject, baseline, target: 3 }),
      compare({
        name: "increments without a database",
        unit: "calls/s",
        field: "perSecond",
        subject: measured.unbacked,
        baseline,
      }),
      compareToBound({ name: "statements per 1,000 increments", unit: "statements", value, bound: 50 }),
    ];
  } finally {
    await postgres.stop();
  }
}

/** @type {(table: string, postgres: import("../tests/support/servers/postgres.ts").PostgresServer, coordination: string) => Promise<object>} */
async function startSubject(table, postgres, coordination) {
  await postgres.sql(`CREATE TABLE ${table} (id text PRIMARY KEY, n int NOT NULL, version numeric NOT NULL);
    INSERT INTO ${table} SELECT i, 0, 0 FROM generate_series(0, ${keyCount - 1}) i;
    GRANT ALL ON ${table} TO PUBLIC`);
  const workers = Array.from({ length: processCount }, (_, i) =>
    startWorker(`${table} application ${i + 1}`, "increment-application.mjs"),
  );
  const callAll = (method, ...args) => Promise.all(workers.map((one) => one.call(method, ...args)));
  await callAll("open", table, { url: postgres.url, coordination, callers });
  if (table === "backed") await statusSettled(() => workers[0].call("status"), processCount);
  let total = 0;
  return {
    servers: [],
    processes: workers,
    /** @param {number} seconds */
    async run(seconds) {
      const runs = await callAll("run", callers, seconds, keyCount);
      const sumOf = (field) => sum(runs.map((one) => one[field]));
      const calls = sumOf("operations");
      total += calls;
      return { operations: calls, calls, perSecond: sumOf("perSecond"), statements: sumOf("statements") };
    },
    /** @param {number} seconds */
    async runUnbacked(seconds) {
      const runs = await callAll("run", callers, seconds, keyCount, true);
      return {
        operations: sum(runs.map((one) => one.operations)),
        perSecond: sum(runs.map((one) => one.perSecond)),
      };
    },
    async verify() {
      const [{ saved }] = await postgres.sql(`SELECT sum(n)::int AS saved FROM ${table}`);
      if (saved !== total) throw new Error(`${table}: the rows add up to ${saved} after ${total} calls`);
    },
  };
}

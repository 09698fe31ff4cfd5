/**
 * `increment` of a backed cache that saves to PostgreSQL, against `UPDATE … SET n = n + 1` with `fsync` on.
 *
 * Each subject has four processes with 16 callers each, which increment 200 uniformly chosen counters. The backed cache has the
 * default `delay`, and each round ends with a `flush`. The run fails unless the rows add up to the calls.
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
  const postgres = await startPostgres();
  try {
    const subjects = {
      backed: await startSubject("backed", postgres, nats.url),
      plain: await startSubject("plain", postgres, nats.url),
    };
    const { backed: subject, plain: baseline } = await measure(subjects, plan);
    for (const one of Object.values(subjects)) await one.verify();
    const value =
      (1_000 * sum(subject.map(({ statements }) => statements))) / sum(subject.map(({ calls }) => calls));
    return [
      compare({ name: "increments", unit: "calls/s", field: "perSecond", subject, baseline, target: 3 }),
      compareToBound({ name: "statements per 1,000 increments", unit: "statements", value, bound: 50 }),
    ];
  } finally {
    await postgres.stop();
  }
}

/** @type {(table: string, postgres: import("./support/postgres.mjs").PostgresServer, coordination: string) => Promise<object>} */
async function startSubject(table, postgres, coordination) {
  await postgres.sql(`CREATE TABLE ${table} (id text PRIMARY KEY, n int NOT NULL, version numeric NOT NULL);
    INSERT INTO ${table} SELECT i, 0, 0 FROM generate_series(0, ${keyCount - 1}) i`);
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
    async verify() {
      const [{ saved }] = await postgres.sql(`SELECT sum(n)::int AS saved FROM ${table}`);
      if (saved !== total) throw new Error(`${table}: the rows add up to ${saved} after ${total} calls`);
    },
  };
}

/**
 * `update` under contention, against `WATCH` and `MULTI` on a Redis with one replica.
 *
 * Each subject has four processes with 16 callers each. A call adds 1 to a field of a 300-byte value. With Redis, each caller has
 * its own connection, and backs off for a random time after a conflict. The run fails unless the fields add up to the calls.
 */
import { compare, measure, sum } from "./support/compare.mjs";
import { startBaseline } from "./support/deployments.mjs";
import { startNats, startWorker } from "./support/processes.mjs";
import { statusSettled } from "./support/settle.mjs";

const processCount = 4;
const callers = 16;
const loads = [
  { name: "one key", keyCount: 1, target: 5 },
  { name: "1,000 keys, Zipf exponent 1", keyCount: 1_000, target: 1 },
];

/** @param {Parameters<typeof measure>[1]} plan */
export async function run(plan) {
  const nats = await startNats();
  const redis = await startBaseline("Redis", true);
  const update = await startWorkers("update", { coordination: nats.url });
  await statusSettled(() => update[0].call("status"), processCount);
  const watch = await startWorkers("WATCH", { port: redis.port, callers });
  const comparisons = [];
  for (const { name, keyCount, target } of loads) {
    const subjects = {
      update: subjectOf(update, [], keyCount),
      WATCH: subjectOf(watch, redis.processes, keyCount),
    };
    const { update: subject, WATCH: baseline } = await measure(subjects, plan);
    const slowest = { unit: "ms", field: "slowestMs", target: 1, atMost: true };
    comparisons.push(
      compare({ name, unit: "calls/s", field: "perSecond", subject, baseline, target }),
      compare({ name: `${name}: slowest call`, subject, baseline, ...slowest }),
    );
  }
  for (const workers of [update, watch]) await verify(workers);
  return comparisons;
}

/** @type {(name: string, settings: object) => Promise<object[]>} */
async function startWorkers(name, settings) {
  const workers = Array.from({ length: processCount }, (_, i) =>
    startWorker(`${name} application ${i + 1}`, "update-application.mjs"),
  );
  await Promise.all(workers.map((one) => one.call("open", name, settings)));
  return workers;
}

/** @type {(workers: object[], servers: object[], keyCount: number) => object} */
function subjectOf(workers, servers, keyCount) {
  return {
    servers,
    processes: [...workers, ...servers],
    /** @param {number} seconds */
    async run(seconds) {
      const runs = await Promise.all(workers.map((one) => one.call("run", callers, seconds, keyCount)));
      const operations = sum(runs.map((one) => one.operations));
      return {
        operations,
        perSecond: operations / Math.max(...runs.map((one) => one.operations / one.perSecond)),
        slowestMs: Math.max(...runs.map(({ slowestMs }) => slowestMs)),
      };
    },
  };
}

/** @param {object[]} workers */
async function verify(workers) {
  const calls = sum(await Promise.all(workers.map((one) => one.call("calls"))));
  const total = await workers[0].call("total", Math.max(...loads.map(({ keyCount }) => keyCount)));
  if (total !== calls) throw new Error(`the values add up to ${total} after ${calls} calls`);
}

/**
 * Locks, memoized functions, rate limits and logouts, against their usual equivalents on a Redis with one replica.
 *
 * Each subject has three processes with 16 callers each, which pick from 1,000 keys. Redis is used through ioredis with
 * auto-pipelining. `workers/helper-application.mjs` has the calls of both sides.
 */
import { compare, measure, sum } from "./support/compare.mjs";
import { startBaseline } from "./support/deployments.mjs";
import { startNats, startWorker } from "./support/processes.mjs";
import { statusSettled } from "./support/settle.mjs";

const processCount = 3;
const callers = 16;

/** @param {Parameters<typeof measure>[1] & { only: RegExp }} plan */
export async function run(plan) {
  const nats = await startNats();
  const redis = await startBaseline("Redis", true);
  const ours = await startWorkers("ringcache", { coordination: nats.url });
  await statusSettled(() => ours[0].call("status"), processCount);
  const theirs = await startWorkers("Redis", { port: redis.port });
  const comparisons = [];
  for (const name of await ours[0].call("names")) {
    if (!plan.only.test(name)) continue;
    const subjects = {
      ringcache: subjectOf(ours, [], name),
      Redis: subjectOf(theirs, redis.processes, name),
    };
    const { ringcache: subject, Redis: baseline } = await measure(subjects, plan);
    comparisons.push(compare({ name, unit: "calls/s", field: "perSecond", subject, baseline }));
  }
  return comparisons;
}

/** @type {(name: string, settings: object) => Promise<object[]>} */
async function startWorkers(name, settings) {
  const workers = Array.from({ length: processCount }, (_, i) =>
    startWorker(`${name} application ${i + 1}`, "helper-application.mjs"),
  );
  await Promise.all(workers.map((one) => one.call("open", name, settings)));
  return workers;
}

/** @type {(workers: object[], servers: object[], name: string) => object} */
function subjectOf(workers, servers, name) {
  return {
    servers,
    processes: [...workers, ...servers],
    /** @param {number} seconds */
    async run(seconds) {
      const runs = await Promise.all(workers.map((one) => one.call("run", name, callers, seconds)));
      const operations = sum(runs.map((one) => one.operations));
      return {
        operations,
        perSecond: operations / Math.max(...runs.map((one) => one.operations / one.perSecond)),
      };
    },
  };
}

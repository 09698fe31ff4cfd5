import { sum } from "../support/compare.mjs";
import { say } from "../support/progress.mjs";

/** @type {(workers: import("./deployment.mjs").Worker[]) => Promise<{ hits: number, calls: number }>} Totals since `attach`. */
export async function countHits(workers) {
  const statuses = await Promise.all(workers.map((worker) => worker.call("queryStatus")));
  const total = (field) => sum(statuses.map(({ attached }) => attached?.[field] ?? 0));
  return { hits: total("hits"), calls: total("calls") };
}

/** @type {(workers: import("./deployment.mjs").Worker[]) => Promise<{ avoidedMs: number, costMs: number }>} The workers' own estimates. */
export async function estimatesOf(workers) {
  const statuses = await Promise.all(workers.map((worker) => worker.call("queryStatus")));
  return {
    avoidedMs: sum(statuses.map(({ avoided }) => avoided?.database_ms ?? 0)),
    costMs: sum(statuses.flatMap(({ costs }) => Object.values(costs ?? {}))),
  };
}

/**
 * Prints the attached workers' hits during `work` to stderr. `--statements` adds each worker's busiest statements
 * since it started, as lines of JSON.
 *
 * @template T
 * @param {string} name
 * @param {import("./deployment.mjs").Worker[]} workers
 * @param {import("../applications.mjs").Plan} plan
 * @param {() => Promise<T>} work
 */
export async function reportingHits(name, workers, plan, work) {
  const before = await countHits(workers);
  const result = await work();
  const { hits, calls } = await countHits(workers);
  say(`${name}: ${hits - before.hits} hits in ${calls - before.calls} statements, including the warm-up`);
  if (plan.printsStatements) {
    for (const [i, worker] of workers.entries())
      for (const statement of (await worker.call("queryStatus")).statements)
        say(JSON.stringify({ worker: i, ...statement }));
  }
  return result;
}

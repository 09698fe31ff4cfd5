import { sum } from "../support/compare.mjs";
import { say } from "../support/progress.mjs";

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
  const statuses = () => Promise.all(workers.map((worker) => worker.call("queryStatus")));
  const before = await statuses();
  const result = await work();
  const after = await statuses();
  const added = (field) => sum(after.map(({ attached }, i) => attached[field] - before[i].attached[field]));
  say(`${name}: ${added("hits")} hits in ${added("calls")} statements, including the warm-up`);
  if (plan.printsStatements) {
    for (const [worker, { statements }] of after.entries())
      for (const statement of statements) say(JSON.stringify({ worker, ...statement }));
  }
  return result;
}

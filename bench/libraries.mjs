/**
 * Redis libraries on `sharedCache({ redis: true })` in eight application processes, against the same libraries on a
 * Redis with one replica. Both use ioredis with its defaults, as the recipes do. Ratios are Redis's figure over
 * ringcache's, so above 1 is better.
 *
 * The rate limiter is rate-limiter-flexible, on 20,000 uniformly chosen keys. A broadcast has 100 bytes and goes to all
 * socket.io servers. Those have no WebSocket clients, whose cost is the same for both subjects. Its latency lasts until
 * it has arrived at one of the other servers.
 *
 * CPU time, arrival times and "busy" are as in `fleet.mjs`. `BENCH_PROFILE=FOLDER` profiles one application's threads.
 */
import { profiled } from "./fleet/calls.mjs";
import { startFleet } from "./fleet/deployment.mjs";
import { compare, measure, percentile, sum } from "./support/compare.mjs";
import { say } from "./support/progress.mjs";

/**
 * @typedef {import("./fleet/deployment.mjs").Fleet} Fleet
 * @typedef {import("./workers/library-application.mjs").Workload} Workload
 * @typedef {import("./cluster.mjs").Plan} Plan
 */

const count = 8;
const warmUpSeconds = 8;
const cpu = { name: "CPU per call", field: "netCpuMicros", isBusy: false, target: 0.5 };
const figures = [
  cpu,
  { name: "p50", field: "p50Micros", isBusy: false },
  { name: "p99", field: "p99Micros", isBusy: false },
  { name: "p50, busy", field: "p50Micros", isBusy: true },
  { name: "p99, busy", field: "p99Micros", isBusy: true, target: 0.5 },
];

/** @type {Record<string, Workload>} */
const scenarios = {
  "rate limiter, 200 a second": { call: "consume", perSecond: 200 },
  "rate limiter, 32 in flight": { call: "consume" },
  "broadcast, 25 a second": { call: "broadcast", perSecond: 25 },
  "broadcast, 32 in flight": { call: "broadcast" },
  "cache.rateLimit, 200 a second": { call: "rateLimit", perSecond: 200 },
};

/** @param {Plan} plan */
export async function run(plan) {
  const results = [];
  for (const [title, workload] of Object.entries(scenarios)) {
    const chosen = (workload.perSecond === undefined ? [cpu] : figures).filter(({ name }) =>
      plan.only.test(`${title}: ${name}`),
    );
    if (chosen.length === 0) continue;
    say(title);
    const measured = await measureScenario(title, workload, chosen, plan);
    for (const { name, field, isBusy, target } of chosen) {
      const [subject, baseline] = ["sharedCache", "Redis"].map((which) => measured[runName(which, isBusy)]);
      results.push(
        compare({ name: `${title}: ${name}`, unit: "µs", field, subject, baseline, target, inverse: true }),
      );
    }
  }
  return results;
}

/** @type {(which: string, isBusy: boolean) => string} */
const runName = (which, isBusy) => (isBusy ? `${which}, busy` : which);

/** @type {(title: string, workload: Workload, chosen: typeof figures, plan: Plan) => ReturnType<typeof measure>} */
async function measureScenario(title, workload, chosen, plan) {
  /** @type {Record<string, Fleet>} */
  const fleets = {};
  /** @type {Record<string, object>} */
  const runs = {};
  for (const which of ["no cache", "Redis", "sharedCache"]) {
    const fleet = await startFleet(which, count, "library-application.mjs");
    fleets[which] = fleet;
    if (which === "no cache") {
      runs[which] = runOf(fleet, { ...workload, call: "nothing" }, false);
      continue;
    }
    // Batched calls first, and then the code that runs once per message.
    await runOf(fleet, { call: workload.call }, false).run(warmUpSeconds);
    await runOf(fleet, { ...workload, perSecond: workload.perSecond && 2 * workload.perSecond }, false).run(
      warmUpSeconds,
    );
    for (const { isBusy } of chosen) runs[runName(which, isBusy)] = runOf(fleet, workload, isBusy);
  }
  const measured = await profiled(title, fleets.sharedCache, () => measure(runs, plan));
  for (const fleet of Object.values(fleets)) await fleet.stop();
  for (const which of ["sharedCache", "Redis"]) {
    for (const [i, round] of (measured[which] ?? []).entries())
      round.netCpuMicros = round.cpuMicros - measured["no cache"][i].cpuMicros;
  }
  return measured;
}

/** @type {(fleet: Fleet, workload: Workload, isBusy: boolean) => object} */
function runOf({ applications, servers, callAll }, workload, isBusy) {
  return {
    servers,
    processes: [...applications, ...servers],
    /** @param {number} seconds */
    async run(seconds) {
      const operations = sum(await callAll("run", workload, seconds, isBusy));
      const latenciesMs = (await callAll("finish", workload.call === "broadcast" ? operations : 0)).flat();
      const [p50Micros, p99Micros] = [0.5, 0.99].map((share) => 1_000 * percentile(latenciesMs, share));
      return { operations, perSecond: operations / seconds, p50Micros, p99Micros };
    },
  };
}

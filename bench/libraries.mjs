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
/** Sixteen threads on few cores take this long to compile their code. */
const warmUpSeconds = 30;
const cpu = { name: "CPU per call", field: "netCpuMicros", isBusy: false, target: 0.5 };
const figures = [
  cpu,
  { name: "p50", field: "p50Micros", isBusy: false },
  { name: "p99", field: "p99Micros", isBusy: false },
  { name: "p50, busy", field: "p50Micros", isBusy: true },
  { name: "p99, busy", field: "p99Micros", isBusy: true, target: 0.5 },
];

/**
 * Each process's calls per second. Undefined: 32 in flight, as fast as possible.
 *
 * @type {{ name: string, call: Workload["call"], rates: (number | undefined)[] }[]}
 */
const scenarios = [
  { name: "rate limiter", call: "consume", rates: [undefined, 100, 50] },
  { name: "broadcast", call: "broadcast", rates: [undefined, 25, 10] },
  { name: "cache.rateLimit against the rate limiter", call: "rateLimit", rates: [50] },
];

/** @param {Plan} plan */
export async function run(plan) {
  const results = [];
  for (const { name, call, rates } of scenarios) {
    /** @type {Record<string, Fleet> | undefined} */
    let fleets;
    for (const perSecond of rates) {
      const title = `${name}, ${perSecond === undefined ? "32 in flight" : `${perSecond} a second`}`;
      const chosen = (perSecond === undefined ? [cpu] : figures).filter((figure) =>
        plan.only.test(`${title}: ${figure.name}`),
      );
      if (chosen.length === 0) continue;
      say(title);
      fleets ??= await startWarmFleets(call);
      results.push(...(await measureLoad(title, fleets, { call, perSecond }, chosen, plan)));
    }
    for (const fleet of Object.values(fleets ?? {})) await fleet.stop();
  }
  return results;
}

/** @param {Workload["call"]} call */
async function startWarmFleets(call) {
  /** @type {Record<string, Fleet>} */
  const fleets = {};
  for (const which of ["no cache", "Redis", "sharedCache"]) {
    fleets[which] = await startFleet(which, count, "library-application.mjs");
    if (which !== "no cache") await runOf(fleets[which], { call }, false).run(warmUpSeconds);
  }
  return fleets;
}

/** @type {(which: string, isBusy: boolean) => string} */
const runName = (which, isBusy) => (isBusy ? `${which}, busy` : which);

/** @type {(title: string, fleets: Record<string, Fleet>, workload: Workload, chosen: typeof figures, plan: Plan) => Promise<object[]>} */
async function measureLoad(title, fleets, workload, chosen, plan) {
  const subjects = ["sharedCache", "Redis"];
  const runs = { "no cache": runOf(fleets["no cache"], { ...workload, call: "nothing" }, false) };
  for (const { isBusy } of chosen)
    for (const which of subjects) runs[runName(which, isBusy)] = runOf(fleets[which], workload, isBusy);
  const measured = await profiled(title, fleets.sharedCache, () => measure(runs, plan));
  for (const which of subjects) {
    for (const [i, round] of (measured[which] ?? []).entries())
      round.netCpuMicros = round.cpuMicros - measured["no cache"][i].cpuMicros;
  }
  return chosen.map(({ name, field, isBusy, target }) => {
    const [subject, baseline] = subjects.map((which) => measured[runName(which, isBusy)]);
    return compare({
      name: `${title}: ${name}`,
      unit: "µs",
      field,
      subject,
      baseline,
      target,
      inverse: true,
    });
  });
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

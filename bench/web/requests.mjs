/** CPU time, latency, throughput and memory of the web application with each store. */
import { execFileSync } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { startFleet } from "../fleet/deployment.mjs";
import { compare, sum } from "../support/compare.mjs";
import { startWorker } from "../support/processes.mjs";
import { say } from "../support/progress.mjs";
import { measurePaced } from "./paced.mjs";
import { inRounds } from "./rounds.mjs";

/**
 * @typedef {import("../web.mjs").Plan} Plan
 * @typedef {import("./rounds.mjs").Figures} Figures
 * @typedef {{ framework: import("../workers/web-application.mjs").Framework, workers: number, audience: keyof typeof import("./audiences.mjs").audiences }} Application
 * @typedef {keyof typeof stores} StoreName
 * @typedef {Application & { name: string, store: StoreName, baseline: StoreName, targets?: Figures }} Scenario
 */

const stores = {
  "no cache": { subject: "no cache" },
  Redis: { subject: "Redis" },
  bentocache: { subject: "bentocache" },
  ringcache: { subject: "sharedCache", tolerance: 0.1 },
  "ringcache, exact": { subject: "sharedCache" },
};

const standard = {
  framework: "Fastify",
  workers: 4,
  audience: "100 users",
  store: "ringcache",
  baseline: "Redis",
};

/** @type {Scenario[]} */
const scenarios = [
  { ...standard, name: "visits", audience: "visits" },
  { ...standard, name: "4 workers", targets: { netCpuMs: 1.4, p50Ms: 2, perSecond: 1.3 } },
  {
    ...standard,
    name: "exact limit",
    store: "ringcache, exact",
    targets: { netCpuMs: 0.9, p50Ms: 1, perSecond: 0.8 },
  },
  { ...standard, name: "tuned baseline", baseline: "bentocache" },
  { ...standard, name: "8 workers", workers: 8, targets: { netCpuMs: 1, p50Ms: 2, perSecond: 1.1 } },
  { ...standard, name: "Express", framework: "Express" },
  {
    ...standard,
    name: "10,000 users",
    audience: "10,000 users",
    targets: { netCpuMs: 1, p50Ms: 1.1, perSecond: 0.9 },
  },
];

const columns = [
  { name: "net CPU per request", field: "netCpuMs", unit: "ms", inverse: true },
  { name: "total CPU per request", field: "cpuMs", unit: "ms", inverse: true },
  { name: "p50", field: "p50Ms", unit: "ms", inverse: true },
  { name: "p99", field: "p99Ms", unit: "ms", inverse: true },
  { name: "32 in flight", field: "perSecond", unit: "requests/s" },
  { name: "RSS added", field: "addedMb", unit: "MB", inverse: true },
];

/** Throughput is measured over a fixed count, so that a faster store doesn't end up with warmer caches. */
const saturatingRequestsPerSecond = 600;
/** After this pause, every session is due for renewal. All stores get it, because V8 discards optimized code while idle. */
const sessionSlackMs = 60_000;
const fastForwardRequests = 2_000;
/** After full load, V8 shrinks its heaps and recompiles for about this long, which raises the CPU time of any store. */
const pacedWarmUpSeconds = 30;
/** One load per invalidation would be 0.004. */
const missRatioMax = 0.05;

/** @type {(application: Application, store: StoreName) => string} */
const titleOf = ({ workers, framework, audience }, store) =>
  `${workers} ${framework} workers, ${audience}, ${store}`;

/** @param {Plan} plan */
export async function measureRequests(plan) {
  const selected = scenarios.filter(({ name }) => plan.only.test(name));
  // Scenarios share the runs that have the same title.
  const runs = selected.flatMap((scenario) =>
    ["no cache", scenario.baseline, scenario.store]
      .filter((store) => plan.stores.test(store))
      .map((store) => [titleOf(scenario, store), (title) => measureStore(title, scenario, store, plan)]),
  );
  const measured = await inRounds(Object.fromEntries(runs), plan.rounds);
  return selected.flatMap((scenario) => comparisonsOf(scenario, measured));
}

/** @type {(scenario: Scenario, measured: Record<string, Figures[]>) => object[]} */
function comparisonsOf(scenario, measured) {
  const bare = measured[titleOf(scenario, "no cache")];
  const [subject, baseline] = [scenario.store, scenario.baseline].map((store) =>
    measured[titleOf(scenario, store)]?.map((round, i) => ({
      ...round,
      ...(bare && { netCpuMs: round.cpuMs - bare[i].cpuMs, addedMb: round.rssMb - bare[i].rssMb }),
    })),
  );
  if (subject === undefined || baseline === undefined) return [];
  return columns
    .filter(({ field }) => field in subject[0])
    .map(({ name, ...column }) => {
      const target = scenario.targets?.[column.field];
      return compare({ ...column, name: `${scenario.name}: ${name}`, subject, baseline, target });
    });
}

/** @type {(title: string, application: Application, store: StoreName, plan: Plan) => Promise<Figures>} */
async function measureStore(title, { framework, workers, audience }, store, plan) {
  const { release, seconds, warmUpRequests } = plan;
  const { subject, tolerance } = stores[store];
  const load = startWorker("users", "web-load.mjs");
  const fleet = await startFleet(subject, workers, "web-application.mjs", { release, tolerance });
  if (await fleet.applications[0].call("lacksTolerance"))
    say("This release has no tolerance, so its limit is exact.");
  await load.call("logIn", await fleet.callAll("listen", framework), audience);
  if (audience !== standard.audience) await sleep(sessionSlackMs);
  await load.call("fill");
  for (let i = 0; i < workers; i++) await load.call("saturate", warmUpRequests, "warm-up");
  const perSecond = await load.call(
    "saturate",
    Math.ceil(seconds * saturatingRequestsPerSecond),
    "throughput",
  );
  await load.call("fastForward", fastForwardRequests);
  await load.call("pace", pacedWarmUpSeconds);
  const paced = await measurePaced(title, fleet, seconds, (duration) => load.call("pace", duration));
  const rssMb = sum([...(await fleet.callAll("rssBytes")), ...fleet.servers.map(rssBytesOf)]) / 1e6;
  const missRatio = await load.call("missRatio");
  // Loading is free here, so a store that doesn't cache, or doesn't invalidate, would look fast.
  if (subject !== "no cache" && !(missRatio > 0 && missRatio <= missRatioMax))
    throw new Error(`${title}: a miss ratio of ${missRatio} doesn't match the invalidations`);
  await load.kill();
  await fleet.stop();
  return { ...paced, perSecond, rssMb, missRatio };
}

/** @param {{ pid: number }} server */
function rssBytesOf({ pid }) {
  return 1_024 * Number(execFileSync("ps", ["-o", "rss=", "-p", String(pid)], { encoding: "latin1" }));
}

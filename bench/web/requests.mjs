/** CPU time, latency, throughput and memory of the web application with each store. */
import { execFileSync } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { startFleet } from "../fleet/deployment.mjs";
import { compare, median, sum } from "../support/compare.mjs";
import { startWorker } from "../support/processes.mjs";
import { say } from "../support/progress.mjs";
import { echoDuring, withDelay } from "./delay.mjs";
import { measurePaced } from "./paced.mjs";
import { sayFigures } from "./rounds.mjs";
import { perSecond as pacedPerSecond } from "./workload.mjs";

/**
 * @typedef {import("../web.mjs").Plan} Plan
 * @typedef {import("./rounds.mjs").Figures} Figures
 * @typedef {{ framework: import("../workers/web-application.mjs").Framework, workers: number, audience: keyof typeof import("./audiences.mjs").audiences }} Application
 * @typedef {keyof typeof stores} StoreName
 * @typedef {Application & { name: string, store: StoreName, baseline: StoreName, targets?: Figures }} Scenario
 * @typedef {Application & { title: string, store: StoreName, isBrief?: boolean }} Run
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
  { ...standard, name: "4 workers", targets: { netCpuMs: 1.4, p50Ms: 2, p99Ms: 0.9, perSecond: 1.3 } },
  {
    ...standard,
    name: "exact limit",
    store: "ringcache, exact",
    targets: { netCpuMs: 0.9, p50Ms: 1, perSecond: 0.8 },
  },
  { ...standard, name: "visits", audience: "visits", targets: { p99Ms: 0.9 } },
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
  { name: "delayed p50", field: "delayedP50Ms", unit: "ms", inverse: true },
  { name: "delayed p99", field: "delayedP99Ms", unit: "ms", inverse: true },
  { name: "delayed echo p50", field: "echoP50Ms", unit: "ms", inverse: true },
  { name: "delayed echo p99", field: "echoP99Ms", unit: "ms", inverse: true },
  { name: "loopback echo p50", field: "loopbackEchoMs", unit: "ms", inverse: true },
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

/** @type {(scenario: Scenario, store: StoreName) => Run} */
function runOf({ framework, workers, audience: users }, store) {
  // Without a cache, a request costs the same whoever sends it.
  const audience = store === "no cache" ? standard.audience : users;
  return {
    title: `${workers} ${framework} workers, ${audience}, ${store}`,
    framework,
    workers,
    audience,
    store,
  };
}

/**
 * Scenarios share the runs that have the same title.
 *
 * @type {(selected: Scenario[], plan: Plan) => Run[]}
 */
function runsOf(selected, plan) {
  const runs = selected.flatMap((scenario) =>
    ["no cache", scenario.baseline, scenario.store]
      .filter((store) => plan.stores.test(store))
      .map((store) => ({
        ...runOf(scenario, store),
        isBrief: store === "no cache" || plan.brief.test(scenario.name),
      })),
  );
  return [...new Set(runs.map(({ title }) => title))].map((title) => {
    const sharing = runs.filter((run) => run.title === title);
    return sharing.find(({ isBrief }) => !isBrief) ?? sharing[0];
  });
}

/** @param {Plan} plan */
export async function measureRequests(plan) {
  const selected = scenarios.filter(({ name }) => plan.only.test(name));
  const runs = runsOf(selected, plan);
  const measured = Object.fromEntries(runs.map(({ title }) => [title, []]));
  for (let round = 0; round < plan.rounds; round++) {
    const due = runs.filter(({ isBrief }) => round === 0 || !isBrief);
    // An idle Redis uses almost no CPU time, so its pause can overlap other runs. Idle nodes would disturb them.
    const pausing = new Map();
    for (const run of due)
      if (run.store === "Redis" && run.audience !== standard.audience)
        pausing.set(run, await deploy(run, plan));
    for (const run of round % 2 === 0 ? due : due.toReversed()) {
      const figures = await measureStore(run, pausing.get(run) ?? (await deploy(run, plan)), plan);
      sayFigures(run.title, figures);
      measured[run.title].push(figures);
    }
  }
  return selected.flatMap((scenario) => comparisonsOf(scenario, measured));
}

/** @type {(scenario: Scenario, measured: Record<string, Figures[]>) => object[]} */
function comparisonsOf(scenario, measured) {
  const bare = measured[runOf(scenario, "no cache").title]?.[0];
  const sides = [scenario.store, scenario.baseline].map((store) => measured[runOf(scenario, store).title]);
  if (sides.includes(undefined)) return [];
  const [subject, baseline] = sides.map((rounds) =>
    rounds.slice(0, Math.min(...sides.map(({ length }) => length))).map((round) => ({
      ...round,
      ...(bare && { netCpuMs: round.cpuMs - bare.cpuMs, addedMb: round.rssMb - bare.rssMb }),
    })),
  );
  return columns
    .filter(({ field }) => field in subject[0] && field in baseline[0])
    .map(({ name, ...column }) => {
      const target = scenario.targets?.[column.field];
      return compare({ ...column, name: `${scenario.name}: ${name}`, subject, baseline, target });
    });
}

/**
 * Starts the application and logs its users in. Their pause ends at `readyAtMs`.
 *
 * @param {Run} run
 * @param {Plan} plan
 */
async function deploy({ framework, workers, audience, store }, { release }) {
  const { subject, tolerance } = stores[store];
  const load = startWorker("users", "web-load.mjs");
  const fleet = await startFleet(subject, workers, "web-application.mjs", { release, tolerance });
  if (await fleet.applications[0].call("lacksTolerance"))
    say("This release has no tolerance, so its limit is exact.");
  const ports = await fleet.callAll("listen", framework);
  const firstLoginMs = performance.now();
  await load.call("logIn", ports, audience);
  // Visitors arrive in the order of their logins, and more slowly, so each has paused as long as the first.
  const pausedAtMs = audience === "visits" ? firstLoginMs : performance.now();
  return {
    load,
    fleet,
    ports,
    readyAtMs: pausedAtMs + (audience === standard.audience ? 0 : sessionSlackMs),
  };
}

/** @type {(run: Run, deployment: Awaited<ReturnType<typeof deploy>>, plan: Plan) => Promise<Figures>} */
async function measureStore({ title, workers, store, isBrief }, { load, fleet, ports, readyAtMs }, plan) {
  const { seconds, warmUpRequests } = plan;
  await sleep(Math.max(0, readyAtMs - performance.now()));
  await load.call("fill");
  for (let i = 0; i < workers; i++) await load.call("saturate", warmUpRequests, "warm-up");
  const perSecond = await load.call(
    "saturate",
    Math.ceil(seconds * saturatingRequestsPerSecond),
    "throughput",
  );
  await load.call("fastForward", fastForwardRequests);
  const warmingUp = load.call("pace", pacedWarmUpSeconds);
  const [loopbackEchoesMs] = await Promise.all([echoDuring(warmingUp), warmingUp]);
  /** @param {string} name */
  const pace = (name) =>
    measurePaced(name, fleet, seconds, (duration) => load.call("pace", duration), seconds * pacedPerSecond);
  const paced = await pace(title);
  const rssMb = sum([...(await fleet.callAll("rssBytes")), ...fleet.servers.map(rssBytesOf)]) / 1e6;
  const delayed =
    plan.delay && !isBrief ? await withDelay(ports, () => pace(`${title}, delayed`)) : undefined;
  const missRatio = await load.call("missRatio");
  // Loading is free here, so a store that doesn't cache, or doesn't invalidate, would look fast.
  if (store !== "no cache" && !(missRatio > 0 && missRatio <= missRatioMax))
    throw new Error(`${title}: a miss ratio of ${missRatio} doesn't match the invalidations`);
  await load.kill();
  await fleet.stop();
  const figures = { ...paced, perSecond, rssMb, missRatio };
  if (delayed === undefined) return figures;
  const { p50Ms, p99Ms, echoP50Ms, echoP99Ms } = delayed;
  return {
    ...figures,
    delayedP50Ms: p50Ms,
    delayedP99Ms: p99Ms,
    echoP50Ms,
    echoP99Ms,
    loopbackEchoMs: median(loopbackEchoesMs),
  };
}

/** @param {{ pid: number }} server */
function rssBytesOf({ pid }) {
  return 1_024 * Number(execFileSync("ps", ["-o", "rss=", "-p", String(pid)], { encoding: "latin1" }));
}

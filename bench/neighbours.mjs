/**
 * What a slow process costs the others, with `sharedCache` on NATS with default settings, and with ioredis with
 * auto-pipelining and a Redis with one replica. Above 1, a ratio favours ringcache. Targets bound the value, not the ratio.
 *
 * Load. Each process serves 20 requests a second, at exponentially distributed intervals. A request is 1 ms of work, three
 * `getOrSet` in sequence on 20,000 stored keys of 1 KB (Zipf exponent 1), and then 50 at once on 500 unchanging keys of 100
 * bytes. Every fifth request also writes a key that nobody reads, and is reported as "writing". Latency runs from the time at
 * which a request was due, so it includes the work and up to 1 ms of timer delay. "failed" counts rejected calls, and
 * "loads" the calls that ran their factory although their key was stored. Each round starts a new fleet.
 *
 * Limits. After the warm-up, each process gets a cgroup with a CPU quota; the servers get none. Without a writable cgroup,
 * SIGSTOP and SIGCONT enforce the quota in periods of 100 ms, and the names of the cases say so.
 *
 * - one busy, all busy: the main thread uses up the quota. A single slow process serves requests too, which don't count.
 * - one paused: stopped for 2 s in every 4.
 * - rolling: a cold process starts under its limit, and serves once `bindToProcess` resolves. Then the oldest finishes its requests and gets
 *   SIGTERM. The next starts when that one has exited, but the deployment takes at least `--seconds`. All requests count.
 * - web: the request of `web.mjs` for 100 users, sent to all workers but the busy one.
 * - replacement: CPU time from loading ringcache in a newcomer until the oldest has left, without limits or load.
 * - fleet: each process reads the same 50 keys once a second on average, without limits.
 * - growth: under that load, a quarter more processes start at once, and then as many old ones leave at once.
 */
import { startFleet } from "./fleet/deployment.mjs";
import {
  beside,
  fleetCost,
  growth,
  replacementCost,
  rollingDeployment,
  webBesideBusy,
} from "./neighbours/scenarios.mjs";
import { compare } from "./support/compare.mjs";
import { hasCgroups } from "./support/cpu-limit.mjs";
import { inRounds } from "./web/rounds.mjs";

/**
 * @typedef {import("./web.mjs").Plan & { processes: number[] }} Plan
 * @typedef {import("./web/rounds.mjs").Figures} Figures
 *
 * @typedef {object} Scenario
 * @property {string} name
 * @property {import("./neighbours/scenarios.mjs").Measure} measure
 * @property {number[]} counts Of processes.
 * @property {number} [cores] The limit of each process.
 * @property {string} [program]
 * @property {object} [settings]
 * @property {Figures} [targets]
 */

const six = { counts: [6], cores: 0.25 };
const reading = { settings: { onlyReads: true } };

/** @type {Scenario[]} */
const scenarios = [
  { ...six, name: "calm", measure: beside("none"), targets: { p99: 9 } },
  { ...six, name: "one busy", measure: beside("one busy"), targets: { p99: 15 } },
  { ...six, name: "all busy", measure: beside("all busy") },
  { ...six, name: "one paused", measure: beside("one paused"), targets: { p90: 5, p99: 25 } },
  { ...six, name: "rolling", measure: rollingDeployment, targets: { p90: 25 } },
  {
    name: "rolling on 0.15 cores",
    measure: rollingDeployment,
    counts: [12],
    cores: 0.15,
    targets: { p90: 100, failed: 0 },
  },
  {
    ...six,
    name: "web",
    measure: webBesideBusy,
    program: "web-application.mjs",
    settings: { tolerance: 0.1 },
  },
  { name: "replacement", measure: replacementCost, counts: [6, 12] },
  { ...reading, name: "fleet", measure: fleetCost, counts: [4, 16, 48] },
  { ...reading, name: "growth", measure: growth, counts: [32], targets: { refused: 0 } },
];

const subjects = { ringcache: "sharedCache", Redis: "Redis" };
/** Starting a whole fleet at once would overload the machine before the measurement. */
const startsAtOnce = 4;

/** @type {[RegExp, string][]} By the name of a figure; the first match applies. */
const units = [
  [/p\d\d$/, "ms"],
  [/failed|loads/, "calls"],
  [/refused/, "processes"],
  [/per process/, "% of a core"],
  [/./, "s"],
];

/** @type {(scenario: Scenario, subject: string, count: number, plan: Plan) => Promise<Figures>} */
async function measureOnce({ measure, cores, program, settings }, subject, count, { release, seconds }) {
  const fleet = await startFleet(subject, 0, program ?? "neighbour-application.mjs", {
    release,
    ...settings,
  });
  while (fleet.applications.length < count) {
    const length = Math.min(startsAtOnce, count - fleet.applications.length);
    await Promise.all(Array.from({ length }, () => fleet.spawn().then(fleet.join)));
    await fleet.settled();
  }
  return measure(fleet, { seconds, cores }).finally(fleet.stop);
}

/** @type {(scenario: Scenario, count: number, plan: Plan) => Promise<object[]>} */
async function compareStores(scenario, count, plan) {
  const method = hasCgroups || scenario.cores === undefined ? "" : ", limited by SIGSTOP";
  const title = `${scenario.name}, ${count} processes${method}`;
  if (!plan.only.test(title)) return [];
  const runs = Object.entries(subjects)
    .filter(([store]) => plan.stores.test(store))
    .map(([store, subject]) => [`${title}, ${store}`, () => measureOnce(scenario, subject, count, plan)]);
  const measured = await inRounds(Object.fromEntries(runs), plan.rounds);
  // A store that is skipped has empty rounds, so its figures are NaN.
  const [subject, baseline] = Object.keys(subjects).map(
    (store) => measured[`${title}, ${store}`] ?? Array(plan.rounds).fill({}),
  );
  return Object.keys({ ...subject[0], ...baseline[0] }).map((field) => {
    const [, unit] = units.find(([pattern]) => pattern.test(field));
    const result = compare({ name: `${title}: ${field}`, unit, field, subject, baseline, inverse: true });
    const [value, other] = [result.value ?? Number.NaN, result.baseline ?? Number.NaN];
    const target = scenario.targets?.[field] ?? null;
    const reached = target === null ? null : value <= target;
    return { ...result, value, baseline: other, target, atMost: true, reached };
  });
}

/** @param {Plan} plan */
export async function run(plan) {
  const results = [];
  for (const scenario of scenarios)
    for (const count of plan.processes.length > 0 ? plan.processes : scenario.counts)
      results.push(...(await compareStores(scenario, count, plan)));
  return results;
}

/** CPU time and latency of calls, against Redis. */
import { join } from "node:path";
import { compare, measure, median, percentile, sum } from "../support/compare.mjs";
import { profileFolder } from "../support/processes.mjs";
import { say } from "../support/progress.mjs";
import { readMostly, startFleet } from "./deployment.mjs";
import { shortened } from "./rounds.mjs";

/**
 * @typedef {import("./deployment.mjs").Fleet} Fleet
 * @typedef {import("./deployment.mjs").Subject} Subject
 * @typedef {import("./deployment.mjs").Workload} Workload
 * @typedef {import("../cluster.mjs").Plan} Plan
 * @typedef {{ name: string, field: string, isBusy: boolean }} Figure
 * @typedef {[figure: Figure, target?: number]} Case
 * @typedef {{ subject: Subject, count: number, load: string, workload: Workload, cases: Case[] }} Scenario
 */

const cpu = { name: "CPU per call", field: "netCpuMicros", isBusy: false };
const meanRead = { name: "mean read", field: "meanReadMicros", isBusy: false };
const meanWrite = { name: "mean write", field: "meanWriteMicros", isBusy: false };
const p99Read = { name: "p99 read", field: "p99ReadMicros", isBusy: false };
/** @type {(figure: Figure) => Figure} */
const busy = (figure) => ({ ...figure, name: `${figure.name}, busy`, isBusy: true });

const standard = { subject: "sharedCache", count: 8, load: "1% writes", workload: readMostly };
const untargeted = { ...standard, cases: [[cpu], [meanRead], [busy(meanRead)]] };

/** @type {Scenario[]} */
const scenarios = [
  {
    ...standard,
    cases: [
      [cpu, 1.3],
      [meanRead, 2.5],
      [busy(meanRead), 2.5],
      [busy(p99Read), 1],
      [meanWrite],
      [busy(meanWrite), 0.2],
    ],
  },
  {
    ...standard,
    load: "10% writes",
    workload: { ...readMostly, writes: 0.1 },
    cases: [
      [cpu, 0.7],
      [busy(meanRead), 0.7],
    ],
  },
  {
    ...standard,
    load: "keys read once or twice",
    workload: { ...readMostly, read: "get", writes: 0.4, exponent: 0 },
    cases: [[cpu, 0.6]],
  },
  { ...standard, load: "32 in flight", workload: { ...readMostly, perSecond: undefined }, cases: [[cpu, 1]] },
  { ...untargeted, count: 3 },
  // The same total rate as with eight processes, so that the cores aren't full.
  { ...untargeted, count: 16, workload: { ...readMostly, perSecond: 250 } },
  { ...untargeted, subject: "bentocache" },
  { ...untargeted, subject: "createCache" },
];

/** @param {Plan} plan */
export async function measureCalls(plan) {
  const results = [];
  for (const scenario of scenarios) {
    const title = `${scenario.subject}, ${scenario.count} processes, ${scenario.load}`;
    const cases = scenario.cases.filter(([{ name }]) => plan.only.test(`${title}: ${name}`));
    if (cases.length === 0) continue;
    const hasTargets = scenario.cases.some(([, target]) => target !== undefined);
    results.push(
      ...(await measureScenario(title, { ...scenario, cases }, hasTargets ? plan : shortened(plan))),
    );
  }
  return results;
}

/**
 * Each scenario has new fleets, so that its figures don't depend on which others were selected.
 *
 * @param {string} title
 * @param {Scenario} scenario
 * @param {Plan} plan
 */
async function measureScenario(title, { subject, count, workload, cases }, plan) {
  say(title);
  const countsCpu = cases.some(([figure]) => figure === cpu);
  const fleets = await startWarmFleets(
    subject,
    countsCpu ? ["Redis", "no cache"] : ["Redis"],
    count,
    workload,
  );
  /** @type {(which: string, isBusy: boolean) => string} */
  const runName = (which, isBusy) => (isBusy ? `${which}, busy` : which);
  /** @type {Record<string, object>} */
  const runs = {};
  for (const isBusy of new Set(cases.map(([figure]) => figure.isBusy))) {
    for (const which of [subject, "Redis"])
      runs[runName(which, isBusy)] = runOf(fleets[which], workload, isBusy);
  }
  if (countsCpu) runs["no cache"] = runOf(fleets["no cache"], workload, false);
  const warmUpSeconds = plan.warmUpSeconds / 2;
  const measured = await profiled(title, fleets[subject], () => measure(runs, { ...plan, warmUpSeconds }));
  for (const fleet of Object.values(fleets)) await fleet.stop();
  if (countsCpu) {
    for (const which of [subject, "Redis", "no cache"]) {
      say(`  ${which}: ${cpuBreakdown(measured[which])}`);
      for (const [i, round] of measured[which].entries())
        round.netCpuMicros = round.cpuMicros - measured["no cache"][i].cpuMicros;
    }
  }
  return cases.map(([{ name, field, isBusy }, target]) =>
    compare({
      name: `${title}: ${name}`,
      unit: "µs",
      field,
      subject: measured[runName(subject, isBusy)],
      baseline: measured[runName("Redis", isBusy)],
      target,
      inverse: true,
    }),
  );
}

/**
 * @param {Subject} subject
 * @param {Subject[]} baselines
 * @param {number} count
 * @param {Workload} workload
 */
async function startWarmFleets(subject, baselines, count, workload) {
  /** @type {Record<string, Fleet>} */
  const fleets = {};
  await Promise.all(
    [subject, ...baselines].map(async (which) => {
      fleets[which] = await startFleet(which, count);
      await fleets[which].prepare(workload);
      if (which !== subject) await fleets[which].callAll("warmUp", workload);
    }),
  );
  // The subject comes last, so that it isn't idle for long after its warm-up.
  await fleets[subject].callAll("warmUp", workload);
  return fleets;
}

/**
 * A subject for `measure`.
 *
 * @param {Fleet} fleet
 * @param {Workload} workload
 * @param {boolean} isBusy
 */
function runOf({ applications, servers, callAll }, workload, isBusy) {
  const mainThreadMicros = async () => sum(await callAll("mainThreadMicros"));
  return {
    servers,
    processes: [...applications, ...servers],
    /** @param {number} seconds */
    async run(seconds) {
      const before = await mainThreadMicros();
      const results = await callAll("run", workload, seconds, isBusy);
      const operations = sum(results.map((result) => result.operations));
      const readsMs = results.flatMap((result) => result.readsMs);
      const writesMs = results.flatMap((result) => result.writesMs);
      return {
        operations,
        perSecond: operations / seconds,
        mainThreadMicros: ((await mainThreadMicros()) - before) / operations,
        meanReadMicros: (1_000 * sum(readsMs)) / readsMs.length,
        p99ReadMicros: 1_000 * percentile(readsMs, 0.99),
        meanWriteMicros: (1_000 * sum(writesMs)) / writesMs.length,
      };
    },
  };
}

/** @param {Record<string, number>[]} rounds */
function cpuBreakdown(rounds) {
  /** @type {(of: (round: Record<string, number>) => number) => string} */
  const micros = (of) => median(rounds.map(of)).toFixed(1);
  const main = micros((round) => round.mainThreadMicros);
  const other = micros((round) => round.cpuMicros - round.mainThreadMicros - round.serverCpuMicros);
  const servers = micros((round) => round.serverCpuMicros);
  return `µs per call: main threads ${main}, other threads ${other}, servers ${servers}`;
}

/**
 * With `BENCH_PROFILE`, profiles all threads of one application while `during` runs.
 *
 * @type {<T>(title: string, fleet: Fleet, during: () => Promise<T>) => Promise<T>}
 */
export async function profiled(title, { applications }, during) {
  if (profileFolder === undefined) return during();
  await applications.at(-1).call("startProfiles", join(profileFolder, title.replace(/\W+/g, "-")));
  const result = await during();
  await applications.at(-1).call("saveProfiles");
  return result;
}

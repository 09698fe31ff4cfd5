/** The cost of a load that arrives at a fixed mean rate. */
import { profiled } from "../fleet/calls.mjs";
import { median, percentile, sum } from "../support/compare.mjs";

/** @typedef {import("../fleet/deployment.mjs").Fleet} Fleet */

const periodSecondsMax = 3;

/** @param {Fleet} fleet */
async function cpuMicrosOf({ callAll, servers }) {
  return [
    sum(await callAll("cpuMicros")),
    sum(await callAll("mainThreadMicros")),
    sum(await Promise.all(servers.map((server) => server.cpuMicros()))),
  ];
}

/**
 * CPU times are per operation, and `corePercent` is the mean of the applications. Each is the median over short periods: some
 * time after a heavy warm-up, V8 shrinks each heap once, which would count against whichever store it happens to hit.
 *
 * @param {string} title Names the profiles.
 * @param {Fleet} fleet
 * @param {number} seconds
 * @param {(seconds: number) => Promise<number[]>} load Resolves with the latency of each operation, in milliseconds.
 * @param {number} samplesMin Periods are added until there are this many latencies.
 */
export function measurePaced(title, fleet, seconds, load, samplesMin = 0) {
  return profiled(title, fleet, async () => {
    const count = Math.ceil(seconds / periodSecondsMax);
    const periods = [];
    while (periods.length < count || sum(periods.map(({ latenciesMs }) => latenciesMs.length)) < samplesMin)
      periods.push(await measurePeriod(fleet, () => load(seconds / count)));
    const latenciesMs = periods.flatMap((period) => period.latenciesMs);
    const medians = Object.keys(periods[0].figures).map((name) => [
      name,
      median(periods.map(({ figures }) => figures[name])),
    ]);
    return {
      ...Object.fromEntries(medians),
      p50Ms: percentile(latenciesMs, 0.5),
      p99Ms: percentile(latenciesMs, 0.99),
    };
  });
}

/** @type {(fleet: Fleet, load: () => Promise<number[]>) => Promise<{ latenciesMs: number[], figures: Record<string, number> }>} */
async function measurePeriod(fleet, load) {
  const before = await cpuMicrosOf(fleet);
  const fromMs = performance.now();
  const latenciesMs = await load();
  const [applicationsMs, mainMs, serversMs] = (await cpuMicrosOf(fleet)).map(
    (micros, i) => (micros - before[i]) / 1_000,
  );
  const elapsedMs = performance.now() - fromMs;
  const figures = {
    pacedPerSecond: (1_000 * latenciesMs.length) / elapsedMs,
    cpuMs: (applicationsMs + serversMs) / latenciesMs.length,
    mainThreadsMs: mainMs / latenciesMs.length,
    serversMs: serversMs / latenciesMs.length,
    corePercent: (100 * applicationsMs) / elapsedMs / fleet.applications.length,
  };
  return { latenciesMs, figures };
}

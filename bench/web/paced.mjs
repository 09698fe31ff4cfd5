/** The cost of a load that arrives at a fixed mean rate. */
import { profiled } from "../fleet/calls.mjs";
import { percentile, sum } from "../support/compare.mjs";

/** @typedef {import("../fleet/deployment.mjs").Fleet} Fleet */

/** @param {Fleet} fleet */
async function cpuMicrosOf({ callAll, servers }) {
  return [
    sum(await callAll("cpuMicros")),
    sum(await callAll("mainThreadMicros")),
    sum(await Promise.all(servers.map((server) => server.cpuMicros()))),
  ];
}

/**
 * CPU times are per operation, and `corePercent` is the mean of the applications.
 *
 * @param {string} title Names the profiles.
 * @param {Fleet} fleet
 * @param {() => Promise<number[]>} load Resolves with the latency of each operation, in milliseconds.
 */
export function measurePaced(title, fleet, load) {
  return profiled(title, fleet, async () => {
    const before = await cpuMicrosOf(fleet);
    const fromMs = performance.now();
    const latenciesMs = await load();
    const [applicationsMs, mainMs, serversMs] = (await cpuMicrosOf(fleet)).map(
      (micros, i) => (micros - before[i]) / 1_000,
    );
    const elapsedMs = performance.now() - fromMs;
    return {
      pacedPerSecond: (1_000 * latenciesMs.length) / elapsedMs,
      cpuMs: (applicationsMs + serversMs) / latenciesMs.length,
      mainThreadsMs: mainMs / latenciesMs.length,
      serversMs: serversMs / latenciesMs.length,
      corePercent: (100 * applicationsMs) / elapsedMs / fleet.applications.length,
      p50Ms: percentile(latenciesMs, 0.5),
      p99Ms: percentile(latenciesMs, 0.99),
    };
  });
}

/** The memory and CPU time of a process that has joined, and whose load has ended. */
import { setTimeout as sleep } from "node:timers/promises";
import { compareToBound, median, sum } from "../support/compare.mjs";
import { say } from "../support/progress.mjs";
import { readMostly, startFleet } from "./deployment.mjs";

/**
 * @typedef {import("./deployment.mjs").Fleet} Fleet
 * @typedef {import("../cluster.mjs").Plan} Plan
 */

const count = 8;
const title = `idle, ${count} processes`;
const memory = { name: `${title}: RSS added by the thread`, unit: "MB", bound: 25 };
const cpu = { name: `${title}: CPU per process`, unit: "% of a core", bound: 1 };
/** Time for the work that follows a join to end. */
const pauseMs = 2_000;
/** The leases of a near cache are renewed for a minute after its last use. */
const renewingMs = 62_000;
/** Shorter measurements depend on whether they include a major garbage collection. */
const cpuSeconds = 40;

/** @param {Plan} plan */
export async function measureIdle({ only }) {
  if (!only.test(memory.name) && !only.test(cpu.name)) return [];
  say(title);
  const results = [];
  const plain = only.test(memory.name) ? await startFleet("createCache", count) : undefined;
  const plainBytes = plain && (await rssBytesOf(plain));
  await plain?.stop();
  const fleet = await startFleet("sharedCache", count);
  if (plainBytes !== undefined) {
    results.push(compareToBound({ ...memory, value: ((await rssBytesOf(fleet)) - plainBytes) / 1e6 }));
  }
  if (only.test(cpu.name)) {
    await fleet.prepare(readMostly);
    await fleet.callAll("run", readMostly, 1, false);
    results.push(compareToBound({ ...cpu, value: await cpuPercentOf(fleet, cpuSeconds) }));
  }
  await fleet.stop();
  return results;
}

/** @param {Fleet} fleet */
async function rssBytesOf({ callAll }) {
  await sleep(pauseMs);
  return median(await callAll("rssBytes"));
}

/** @type {(fleet: Fleet, seconds: number) => Promise<number>} */
async function cpuPercentOf({ callAll }, seconds) {
  await sleep(renewingMs);
  const before = sum(await callAll("cpuMicros"));
  await sleep(seconds * 1_000);
  return (100 * (sum(await callAll("cpuMicros")) - before)) / (count * seconds * 1e6);
}

/** What applications notice when a process joins, leaves or is killed: `sharedCache` against `createCache`. */
import { partitionOf, slotOf } from "../../build/ring/partition-map/slots.js";
import { keys } from "../support/application-stores.mjs";
import { compare, measure, percentile, sum } from "../support/compare.mjs";
import { say } from "../support/progress.mjs";
import { readMostly, startFleet } from "./deployment.mjs";
import { shortened } from "./rounds.mjs";

/**
 * @typedef {import("./deployment.mjs").Fleet} Fleet
 * @typedef {import("../cluster.mjs").Plan} Plan
 *
 * @typedef {object} Scenario
 * @property {string} title
 * @property {number} count Of processes.
 * @property {(fleet: Fleet) => Promise<unknown>} prepare
 * @property {(fleet: Fleet) => Promise<Record<string, number>>} change Resolves with milliseconds, by field.
 * @property {Record<string, string>} cases The name of each field.
 */

/** @type {Scenario[]} */
const scenarios = [
  {
    title: "move of 100 MB, 3 processes",
    count: 3,
    prepare: ({ applications }) => applications[0].call("fillBulk", 100_000, 1_000),
    change: joinAndLeave,
    cases: { p99Ms: "p99 event-loop delay", maxMs: "max event-loop delay" },
  },
  {
    title: "kill -9, 8 processes",
    count: 8,
    prepare: (fleet) => fleet.prepare(readMostly),
    change: killAndReplace,
    cases: { writableMs: "time until writable" },
  },
];

/** @param {Plan} plan */
export async function measureMembership(plan) {
  const results = [];
  for (const { title, count, prepare, change, cases } of scenarios) {
    const chosen = Object.entries(cases)
      .map(([field, name]) => ({ field, name: `${title}: ${name}, against createCache` }))
      .filter(({ name }) => plan.only.test(name));
    if (chosen.length === 0) continue;
    say(title);
    const fleets = [];
    /** @type {Record<string, object>} */
    const subjects = {};
    for (const which of ["sharedCache", "createCache"]) {
      const fleet = await startFleet(which, count);
      fleets.push(fleet);
      await prepare(fleet);
      subjects[which] = { servers: [], processes: [], run: () => change(fleet) };
    }
    const { sharedCache: subject, createCache: baseline } = await measure(subjects, shortened(plan));
    for (const fleet of fleets) await fleet.stop();
    results.push(...chosen.map((one) => compare({ ...one, unit: "ms", subject, baseline, inverse: true })));
  }
  return results;
}

/**
 * Measures how late a 1 ms timer fires in the other processes while one joins and then leaves on SIGTERM.
 *
 * @param {Fleet} fleet
 */
async function joinAndLeave(fleet) {
  const newcomer = await fleet.spawn();
  await fleet.callAll("watchDelays");
  await fleet.join(newcomer);
  await fleet.settled();
  await fleet.applications.pop().stop();
  await fleet.settled();
  const delaysMs = (await fleet.callAll("takeDelays")).flat().map(([, delayMs]) => delayMs);
  return { p99Ms: percentile(delaysMs, 0.99), maxMs: percentile(delaysMs, 1) };
}

/**
 * Kills the oldest process, and measures until another one has written a key in every partition.
 *
 * @param {Fleet} fleet
 */
async function killAndReplace(fleet) {
  const { applications } = fleet;
  const { members } = await applications[0].call("status");
  const probes = hottestKeys(sum(members.map(({ partitions }) => partitions)));
  // The victim must hold copies and read leases, because writes may have to wait for those to expire.
  await fleet.callAll("run", readMostly, 0.5, false);
  const fromMs = performance.now();
  await applications.shift().kill();
  await applications[0].call("writeEach", probes);
  const writableMs = performance.now() - fromMs;
  const replacement = await fleet.spawn();
  await fleet.join(replacement);
  await replacement.call("chooseKeys", readMostly, Math.ceil(fromMs));
  await fleet.settled();
  return { writableMs };
}

/**
 * The most popular key of each partition.
 *
 * @param {number} partitions
 */
function hottestKeys(partitions) {
  const byPartition = new Map();
  for (const key of keys.toReversed())
    byPartition.set(partitionOf(slotOf(Buffer.from(key)), partitions), key);
  return [...byPartition.values()];
}

/**
 * The median latency of `invalidateTag` over that of `delete`, each for one stored entry that nobody has read. Four
 * processes take turns, and each alternates between the two calls, one at a time with a pause after each.
 */
import { startFleet } from "../fleet/deployment.mjs";
import { compare, median } from "../support/compare.mjs";
import { inRounds } from "./rounds.mjs";

/** @typedef {import("../web.mjs").Plan} Plan */

const count = 4;
/** Per process. */
const warmUpPairs = 300;
const measuredPairs = 100;
const pauseMs = 3;

/** @param {Plan} plan */
export async function measureRemovals({ only, rounds, release }) {
  const runs = [64, 1_024]
    .map((partitions) => [
      `invalidateTag over delete, ${partitions} partitions`,
      () => measureAmong({ release, partitions }),
    ])
    .filter(([name]) => only.test(name));
  return Object.entries(await inRounds(Object.fromEntries(runs), rounds)).map(([name, measured]) => {
    const [subject, baseline] = ["tagMs", "deleteMs"].map((call) =>
      measured.map((one) => ({ ms: one[call] })),
    );
    return compare({ name, unit: "ms", field: "ms", subject, baseline, target: 1.4, atMost: true });
  });
}

/** @type {(settings: { release: string, partitions: number }) => Promise<import("./rounds.mjs").Figures>} */
async function measureAmong(settings) {
  const fleet = await startFleet("sharedCache", count, "web-calls.mjs", settings);
  // Half of the entries remain, for the verification.
  const entriesEach = 4 * (warmUpPairs + measuredPairs);
  await fleet.applications[0].call("fill", count * entriesEach);
  await Promise.all(fleet.applications.map((one, i) => one.call("startAt", i * entriesEach)));
  await fleet.callAll("removePairs", warmUpPairs, 0);
  const pairs = [];
  for (const one of fleet.applications)
    pairs.push(...(await one.call("removePairs", measuredPairs, pauseMs)));
  await fleet.callAll("verifyInvalidations");
  await fleet.stop();
  return {
    tagMs: median(pairs.map(({ tagMs }) => tagMs)),
    deleteMs: median(pairs.map(({ deleteMs }) => deleteMs)),
  };
}

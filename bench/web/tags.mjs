/**
 * The cost of `invalidateTag` among 200,000 entries over that among 20,000, each with a tag of its own. Four processes
 * invalidate 200 tags a second in total. Every other tag has one entry, and the rest have none. A process skips calls
 * while it has eight in flight, so a rate that can't be sustained shows as fewer completed calls instead of timeouts.
 */
import { startFleet } from "../fleet/deployment.mjs";
import { compare } from "../support/compare.mjs";
import { measurePaced } from "./paced.mjs";
import { inRounds } from "./rounds.mjs";

/** @typedef {import("../web.mjs").Plan} Plan */

const name = "tags, 200,000 entries over 20,000";
const count = 4;
const perSecond = 200;
const warmUpSeconds = 8;
const columns = [
  ["CPU per invalidation", "cpuMs", "ms"],
  ["p50", "p50Ms", "ms"],
  ["p99", "p99Ms", "ms"],
  ["completed", "pacedPerSecond", "calls/s"],
];

/** @param {Plan} plan */
export async function measureTags(plan) {
  if (!plan.only.test(name)) return [];
  const runs = [20_000, 200_000].map((entries) => [
    `tags, ${entries} entries`,
    (title) => measureAmong(title, entries, plan),
  ]);
  const [baseline, subject] = Object.values(await inRounds(Object.fromEntries(runs), plan.rounds));
  return columns.map(([column, field, unit]) =>
    compare({ name: `${name}: ${column}`, unit, field, subject, baseline }),
  );
}

/** @type {(title: string, entries: number, plan: Plan) => Promise<import("./rounds.mjs").Figures>} */
async function measureAmong(title, entries, { release, seconds }) {
  const fleet = await startFleet("sharedCache", count, "web-calls.mjs", { release });
  await fleet.applications[0].call("fill", entries);
  await Promise.all(fleet.applications.map((one, i) => one.call("startAt", (i * entries) / count)));
  /** @type {(duration: number) => Promise<number[]>} */
  const invalidate = async (duration) =>
    (await fleet.callAll("invalidate", perSecond / count, duration)).flat();
  await invalidate(warmUpSeconds);
  const figures = await measurePaced(title, fleet, seconds, invalidate);
  await fleet.callAll("verifyInvalidations");
  await fleet.stop();
  return figures;
}

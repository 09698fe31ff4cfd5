/**
 * The CPU share of a process that only hits its near cache, among 32 processes over that among 4. Each one reads 256
 * keys in turn, 50 a second, so it needs a lease from every owner.
 */
import { startFleet } from "../fleet/deployment.mjs";
import { compare } from "../support/compare.mjs";
import { measurePaced } from "./paced.mjs";
import { inRounds } from "./rounds.mjs";

/** @typedef {import("../web.mjs").Plan} Plan */

const name = "near hits: CPU per process, among 32 over among 4";
const keyCount = 256;
const perSecond = 50;
const warmUpSeconds = 15;

/** @param {Plan} plan */
export async function measureNearHits(plan) {
  if (!plan.only.test(name)) return [];
  const runs = [4, 32].map((count) => [
    `near hits, ${count} processes`,
    (title) => measureAmong(title, count, plan),
  ]);
  const [baseline, subject] = Object.values(await inRounds(Object.fromEntries(runs), plan.rounds));
  return [
    compare({
      name,
      unit: "% of a core",
      field: "corePercent",
      subject,
      baseline,
      target: 1.5,
      atMost: true,
    }),
  ];
}

/** @type {(title: string, count: number, plan: Plan) => Promise<import("./rounds.mjs").Figures>} */
async function measureAmong(title, count, { release, seconds }) {
  const fleet = await startFleet("sharedCache", 4, "web-calls.mjs", { release });
  // Starting all at once would starve the members of a small machine.
  while (fleet.applications.length < count) await fleet.join(await fleet.spawn());
  await fleet.settled();
  await fleet.applications[0].call("fill", keyCount);
  for (const application of fleet.applications) await application.call("readRepeatedly", keyCount);
  /** @type {(duration: number) => Promise<number[]>} */
  const read = async (duration) => (await fleet.callAll("read", keyCount, perSecond, duration)).flat();
  await read(warmUpSeconds);
  await fleet.callAll("takeNearRatio");
  const figures = await measurePaced(title, fleet, seconds, read);
  const nearRatioMin = Math.min(...(await fleet.callAll("takeNearRatio")));
  await fleet.stop();
  return { ...figures, nearRatioMin };
}

/** All members lose power, and new ones start on other machines. The cases wait two minutes, so they run side by side. */
import { expect, type TestContext, test } from "vitest";
import type { StatusReport } from "../../../src/reports/report.ts";
import { followAdvice } from "../../support/chaos/advice.ts";
import { ask } from "../../support/command.ts";
import type { SharedProcess } from "../../support/shared-process.ts";
import { networkStores, openSite } from "./site.ts";

const oldMachines = ["old-1", "old-2"];
const statusOf = (app: SharedProcess) => app.run<StatusReport>("return cache.status()");

async function replaceFleet(name: (typeof networkStores)[number], context: TestContext) {
  const site = await openSite(name, [...oldMachines, "new"], context);
  const clusters = [{ platform: "waiting", membersLost: "wait" }, {}];
  const old: SharedProcess[] = [];
  for (const options of clusters)
    for (const machine of oldMachines) old.push(await site.start(machine, options).ready());
  for (const app of old)
    await expect.poll(() => statusOf(app)).toMatchObject({ copies: { 2: 64 }, unsettled_partitions: 0 });
  await old.at(-1)!.fill(10);
  for (const machine of oldMachines) site.unplug(machine);
  await Promise.all(old.map((app) => app.kill()));

  const waiting = await site.start("new", { platform: "waiting" }).ready();
  const restarting = await site.start("new").ready();
  const warning =
    /64 partitions are unavailable.*restart empty after two minutes.*`ringcache recover --accept-loss /;
  expect((await statusOf(restarting)).warnings.join()).toMatch(warning);
  expect(await restarting.run("return cache.getOrSet('page', () => 'loaded')")).toBe("loaded");
  expect((await ask(["status", "--coordination", site.url])).stdout).toMatch(warning);
  await expect
    .poll(() => statusOf(restarting), { timeout: 400_000, interval: 1_000 })
    .toMatchObject({ unowned_partitions: 0, warnings: [] });
  expect(await restarting.count(10)).toBe(0);
  await restarting.fill(200);

  const { unowned_partitions, warnings } = await statusOf(waiting);
  expect(unowned_partitions).toBe(64);
  expect(await followAdvice(warnings.join(), site.url)).toMatchObject({ code: 0 });
  await waiting.fill(200);
}

test("a replaced fleet warns at once and restarts empty, unless the old one opted out", {
  timeout: 600_000,
}, async (context) => {
  await Promise.all(networkStores.map((name) => replaceFleet(name, context)));
});

/** A laptop has the URL of production's coordination store, but reaches none of its members. */
import { writeFileSync } from "node:fs";
import { describe, expect, type TestContext, test } from "vitest";
import { followAdvice } from "../../support/chaos/advice.ts";
import { pause } from "../../support/chaos/stage.ts";
import { Cluster } from "../../support/processes/node-process.ts";
import { startFolderStore } from "../../support/servers/test-store.ts";
import { SharedProcess } from "../../support/shared-process.ts";
import { networkStores, openSite } from "./site.ts";

const machines = ["p1", "p2", "p3", "p4"];
const entries = 200;
const patiently = { timeout: 90_000, interval: 250 };
const eventsOf = (app: SharedProcess) =>
  app.run<string[]>("cache.has('key').catch(() => {}); return seen.events");

async function onNetwork(name: (typeof networkStores)[number], context: TestContext) {
  const site = await openSite(name, [...machines, "laptop"], context);
  for (const machine of machines) {
    site.network.cut(machine, "laptop");
    site.network.cut("laptop", machine);
  }
  return {
    ...site,
    outage: <T>(_: SharedProcess[], during: () => Promise<T>) => site.outage(machines, during),
  };
}

/** A folder's nodes share a machine, so the outsider has another secret, and production is paused instead of cut off. */
async function inFolder(context: TestContext) {
  const { url, stop } = await startFolderStore();
  const cluster = new Cluster(url);
  context.onTestFinished(() => cluster.end().then(stop));
  const secretFile = `${url}.secret`;
  writeFileSync(secretFile, "ab".repeat(32));
  return {
    url,
    start: (machine: string, options: object = {}) =>
      cluster.add(
        new SharedProcess({ coordination: url, ...(machine === "laptop" && { secretFile }), ...options }),
      ),
    async outage<T>(apps: SharedProcess[], during: () => Promise<T>): Promise<T> {
      for (const app of apps) app.signal("SIGSTOP");
      const result = await during();
      for (const app of apps) app.signal("SIGCONT");
      return result;
    },
  };
}

async function expectWhole(production: SharedProcess[]) {
  for (const app of production) {
    await expect
      .poll(() => app.run("return cache.status()"), patiently)
      .toMatchObject({
        coordination: "connected",
        members: production.map(() => ({ dead: "" })),
        unsettled_partitions: 0,
      });
    expect(await app.count(entries)).toBe(entries);
  }
}

describe.each([...networkStores, "a folder"] as const)("on %s", (name) => {
  const open = (context: TestContext) => (name === "a folder" ? inFolder(context) : onNetwork(name, context));

  test("a laptop can't take the cluster during production's store outage, and yields if it starts during one", async (context) => {
    const site = await open(context);
    const production = await Promise.all(machines.map((machine) => site.start(machine).ready()));
    await production[0]!.fill(entries);
    await expectWhole(production);

    // Their attempts to join end during the outage. One advertises loopback, as it may behind a database proxy.
    const early = [{ startTimeoutMs: 8_000 }, { advertiseHost: "127.0.0.1" }].map((options) =>
      site.start("laptop", options),
    );
    await Promise.all(early.map((app) => expect.poll(() => eventsOf(app), patiently).toContain("outsider")));
    await site.outage(production, () => pause(10_000));
    await expectWhole(production);
    for (const app of early) {
      expect((await eventsOf(app)).filter((event) => /^(coordinator|node-died)$/.test(event))).toEqual([]);
      await app.kill();
    }

    const late = site.start("laptop");
    await site.outage(production, () => late.run("await cache.whenJoined()"));
    await expect.poll(() => eventsOf(late), patiently).toContain("founder-yields");
    await expectWhole(production);
  });

  test("a laptop that founded the cluster is removed by the command that production's refusal names", async (context) => {
    const site = await open(context);
    const laptop = await site.start("laptop", { node: "laptop" }).ready();
    await laptop.fill(entries);
    const production = site.start("p1", { node: "p1", startTimeoutMs: 10_000 });
    const write = () =>
      production.run<string>("return cache.set('key', 1).then(() => 'written', (e) => e.message)");
    await expect
      .poll(write, patiently)
      .toMatch(/Either node may be the wrong one: p1 at [\d.:]+, or the member laptop at [\d.:]+/);
    const message = await production.run<string>("return cache.status().catch((e) => e.message)");
    expect(await followAdvice(message, site.url)).toMatchObject({ code: 0, stderr: "" });
    await expect.poll(write, patiently).toBe("written");
    expect(await eventsOf(laptop)).toContain("removed");
  });
});

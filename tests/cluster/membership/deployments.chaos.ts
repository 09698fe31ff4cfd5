/** A hosting platform replaces the instances of an application, and no operator helps. */
import { expect, test } from "vitest";
import { systemRuntime } from "../../../src/base/runtime.ts";
import { parseStoreAddress } from "../../../src/coordination/address.ts";
import type { StatusReport } from "../../../src/reports/report.ts";
import { connectStore } from "../../../src/ring/open-coordination.ts";
import { MapStore } from "../../../src/ring/partition-map/map-store.ts";
import { holds } from "../../../src/ring/partition-map/partition-map.ts";
import { partitionOf, slotOf } from "../../../src/ring/partition-map/slots.ts";
import { silentLog } from "../../../src/telemetry/log.ts";
import type { SharedProcess } from "../../support/shared-process.ts";
import { networkStores, openSite } from "./site.ts";

type Site = Awaited<ReturnType<typeof openSite>>;

const oldMachines = ["old-1", "old-2", "old-3"];
const newMachines = ["new-1", "new-2", "new-3"];
const partitions = 64;
const entries = 1_000;
/** Ends before the two minutes after which silent members are given up, and before the start timeout. */
const soon = { timeout: 50_000, interval: 250 };

const statusOf = (app: SharedProcess) => app.run<StatusReport>("return cache.status()");
const startAll = (site: Site, machines: readonly string[], options?: object) =>
  Promise.all(machines.map((machine) => site.start(machine, options).ready()));

/** The instances' connections close, and their addresses stop answering without ever refusing. */
async function killWithoutGrace(site: Site, machines: readonly string[], apps: readonly SharedProcess[]) {
  for (const machine of machines) site.network.ignoreConnections(machine);
  await Promise.all(apps.map((app) => app.kill()));
}

/** Writes to every partition, but not to the keys of `fill`. */
async function expectWritable(app: SharedProcess) {
  const failures = `
    const probes = Array.from({ length: ${entries} }, (_, i) => ["probe:" + i, i]);
    return cache.setMany(probes).then(({ errors }) => errors.size, (error) => error.message);`;
  await expect.poll(() => app.run(failures), soon).toBe(0);
}

async function expectSettled(apps: readonly SharedProcess[]) {
  const members = apps.map(() => ({ dead: "", partitions: expect.toSatisfy((count) => count > 0) }));
  await expect.poll(() => statusOf(apps[0]!), soon).toMatchObject({ members, unsettled_partitions: 0 });
}

/** How many of the keys of `fill` have their owner or a replica on one of the machines. */
async function countHeldOn(site: Site, machines: readonly string[], platform: string): Promise<number> {
  const shared = { runtime: systemRuntime, log: silentLog };
  const store = await connectStore({ ...shared, address: parseStoreAddress(site.url, "url"), nats: {} });
  const bucket = await store.openBucket(`${platform}-ring`);
  const mapStore = new MapStore({ ...shared, bucket, partitions, writer: "" });
  await mapStore.start();
  const { members, assignments } = mapStore.map;
  mapStore.close();
  await store.close();
  const hosts = machines.map((machine) => site.network.address(machine));
  const holders = members.filter(({ host }) => hosts.includes(host));
  return Array.from({ length: entries }, (_, i) =>
    partitionOf(slotOf(Buffer.from(`key:${i}`)), partitions),
  ).filter((partition) => holders.some(({ id }) => holds(assignments[partition]!, id))).length;
}

test("with a zone per deployment, killing all old instances loses nothing", async (context) => {
  const site = await openSite("PostgreSQL", [...oldMachines, ...newMachines], context);
  const old = await startAll(site, oldMachines, { zone: "deployment-1" });
  await old[0]!.fill(entries);
  const fresh = await startAll(site, newMachines, { zone: "deployment-2" });
  await killWithoutGrace(site, oldMachines, old);

  await expectWritable(fresh[0]!);
  expect(await fresh[0]!.count(entries)).toBe(entries);
});

test("with a zone per deployment, killing one old instance after each new one loses nothing", async (context) => {
  const site = await openSite("PostgreSQL", [...oldMachines, ...newMachines], context);
  const old = await startAll(site, oldMachines, { zone: "deployment-1" });
  await old[0]!.fill(entries);
  const fresh: SharedProcess[] = [];
  for (const [i, machine] of newMachines.entries()) {
    fresh.push(await site.start(machine, { zone: "deployment-2" }).ready());
    await killWithoutGrace(site, [oldMachines[i]!], [old[i]!]);
  }

  await expectWritable(fresh[0]!);
  expect(await fresh[0]!.count(entries)).toBe(entries);
});

test.for(networkStores)(
  "partitions whose holders were all killed restart empty, and the others keep their entries, on %s",
  async (name, context) => {
    const site = await openSite(name, [...oldMachines, ...newMachines, "further"], context);
    const old = await startAll(site, oldMachines);
    await old[0]!.fill(entries);
    const fresh = await startAll(site, newMachines);
    await expectSettled([...fresh, ...old]);
    const surviving = await countHeldOn(site, newMachines, (await statusOf(fresh[0]!)).platform);
    expect(surviving).toBeLessThan(entries);
    await killWithoutGrace(site, oldMachines, old);

    await expectWritable(fresh[0]!);
    expect(await fresh[0]!.count(entries)).toBe(surviving);
    const further = await site.start("further").ready();
    await expectSettled([further, ...fresh]);
    expect(await further.count(entries)).toBe(surviving);
  },
);

test("an instance that can't reach its predecessor warns, succeeds it, and yields to a later applicant", async (context) => {
  const machines = ["old", "new", "later"];
  const site = await openSite("PostgreSQL", machines, context);
  for (const from of machines) for (const to of machines) if (from !== to) site.network.cut(from, to);
  const old = await site.start("old").ready();
  await old.fill(entries);

  const fresh = site.start("new");
  await fresh.run(`
    process.on("warning", ({ name, code, message }) => { seen[code] = { name, message }; });
    cache.bindToProcess().then(() => { seen.isBound = true; });`);
  await expect
    .poll(() => fresh.run("return { ...seen.JOIN_REFUSED, isBound: seen.isBound }"), soon)
    .toEqual({ name: "RingcacheWarning", message: expect.stringContaining("advertiseHost"), isBound: true });
  expect(await fresh.run("return seen.warnings.join()")).not.toContain("--advertise");
  await expect(fresh.run("await cache.whenJoined()")).rejects.toMatchObject({ code: "JOIN_REFUSED" });
  expect(await old.count(entries)).toBe(entries);

  old.signal("SIGTERM");
  await old.exited;
  await expectWritable(fresh);
  expect(await fresh.count(entries)).toBe(0);

  const later = await site.start("later").ready();
  await expectWritable(later);
  await expectSettled([later]);
});

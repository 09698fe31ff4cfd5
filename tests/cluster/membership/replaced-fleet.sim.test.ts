/** Members vanish together with their addresses, and new ones start elsewhere. */
import { expect, test } from "vitest";
import { thisRelease } from "../../../src/config/release.ts";
import { isAtRest } from "../../../src/ring/partition-map/partition-map.ts";
import { Ring } from "../../../src/ring/ring.ts";
import { type App, type AppOptions, Fleet } from "../../simulation/fleet.ts";

const oldIds = ["o1", "o2", "o3", "o4"];
const newIds = ["n1", "n2"];
const command = "`ringcache recover --accept-loss --platform cache-platform --nats simulation`";

interface Replacement {
  old?: AppOptions;
  next?: AppOptions;
  end?(app: App): unknown;
  isReachable?: boolean;
}

async function replace({ old, next, end = (app) => app.process.crash(), isReachable }: Replacement = {}) {
  const fleet = new Fleet();
  const former = await fleet.found(oldIds, old);
  if (!isReachable) fleet.network.partition(oldIds, [...newIds, "n3"]);
  await fleet.sim.settle(Promise.all(former.map(end)), 70_000);
  const apps = newIds.map((id) => fleet.start(id, next));
  await fleet.until(() => apps.every(({ node }) => node !== undefined));
  return { fleet, former, apps, status: () => apps[0]!.node!.status() };
}

test.each<[string, Replacement]>([
  ["were killed", {}],
  ["lost power, so that the store still has their connections", { end: (app) => app.process.pause() }],
])("partitions restart empty two minutes after all members %s", async (_, replacement) => {
  const { fleet, apps, status } = await replace(replacement);
  for (const { node } of apps) {
    expect(node!.status().warnings).toEqual([
      `8 partitions are unavailable, waiting for o1, o2, o3, o4. Such partitions restart empty after two minutes without a sign of those nodes, or now with ${command}`,
    ]);
  }
  await fleet.wait(118_000);
  expect(status().unowned_partitions).toBe(8);
  await fleet.settled(apps, 12_000);
  expect(await fleet.read(apps[0]!)).toEqual([undefined]);
  await fleet.write(apps[1]!, "new");
  expect(status().warnings).toEqual([]);
});

test("partitions restart at once if all members were stopped normally", async () => {
  const { fleet, apps } = await replace({ end: (app) => app.node!.leave() });
  await fleet.settled(apps, 5_000);
});

test.each<[string, Replacement]>([
  ["the old members opted out", { old: { membersLost: "wait" } }],
  ["the new members opt out", { next: { membersLost: "wait" } }],
  ["the old members had disks", { old: { hasDisk: true } }],
])("partitions keep waiting, with a warning, if %s", async (_, replacement) => {
  const { fleet, status } = await replace(replacement);
  await fleet.wait(150_000);
  expect(status().unowned_partitions).toBe(8);
  expect(status().warnings).toEqual([
    `8 partitions are unavailable, waiting for o1, o2, o3, o4. If those nodes are permanently lost, run ${command}`,
  ]);
});

test.each<[string, (app: App) => void, (app: App) => void]>([
  ["answer at their addresses", (app) => app.coordination.cutOff(), (app) => app.coordination.reconnect()],
  ["are paused", (app) => app.process.pause(), (app) => app.process.resume()],
])("members that %s are awaited, and return with their entries", async (_, end, resume) => {
  const { fleet, former, apps } = await replace({ end, isReachable: true });
  await fleet.wait(150_000);
  former.forEach(resume);
  await fleet.settled([...former, ...apps]);
  expect(await fleet.read(apps[0]!)).toEqual(["kept"]);
});

test("the two minutes start again after an answer from an old member, and after a store outage", async () => {
  const { fleet, former, apps, status } = await replace({ end: (app) => app.coordination.cutOff() });
  await fleet.wait(100_000);
  fleet.network.heal();
  await fleet.wait(5_000);
  fleet.network.partition(oldIds, newIds);
  await fleet.wait(100_000);
  await fleet.outage(apps, () => fleet.wait(10_000));
  await fleet.wait(100_000);
  expect(status().unowned_partitions).toBe(8);
  await fleet.settled(apps, 40_000);
  // The price: members that were only cut off have kept serving, and lose their entries when they return.
  expect(await fleet.read(former[0]!)).toEqual(["kept"]);
  fleet.network.heal();
  for (const { coordination } of former) coordination.reconnect();
  await fleet.settled([...former, ...apps]);
  expect(await fleet.read(former[0]!)).toEqual([undefined]);
});

/** Three old and three ready new members, of which `end` stops the old ones. */
async function overlap(end: (app: App, fleet: Fleet) => void, options?: AppOptions) {
  const fleet = new Fleet();
  const former = await fleet.found(oldIds.slice(1), { partitions: 32, ...options });
  const apps = [...newIds, "n3"].map((id) => fleet.start(id, { partitions: 32 }));
  await fleet.settled([...former, ...apps]);
  await fleet.wait(1_000);
  for (const app of former) end(app, fleet);
  return { fleet, former, apps, status: () => apps[0]!.node!.status() };
}

function kill({ process }: App, { network }: Fleet): void {
  process.crash();
  network.vanish(process.host);
}

function unplug({ process }: App, { network }: Fleet): void {
  network.partition([process.host], [...newIds, "n3", "n4"]);
  process.crash();
}

test.each([
  ["within 30 s if their connections were closed", kill, 10_000, 20_000],
  ["after two minutes if they just fell silent", unplug, 118_000, 15_000],
])("partitions whose holders have vanished restart empty %s", async (_, end, waitMs, withinMs) => {
  const { fleet, apps, status } = await overlap(end);
  await fleet.wait(waitMs);
  expect(status().unowned_partitions).toBeGreaterThan(0);
  const further = fleet.start("n4", { partitions: 32 });
  await fleet.until(() => further.node?.ready === true, withinMs);
  expect(new Set(await fleet.read(apps[0]!))).toEqual(new Set(["kept", undefined]));
  await fleet.write(further, "new");
});

test.each<[string, AppOptions]>([
  ["had disks", { hasDisk: true }],
  ["opted out", { membersLost: "wait" }],
])("partitions keep waiting beside surviving members if their killed holders %s", async (_, options) => {
  const fleet = new Fleet();
  const [survivor, ...others] = await fleet.found(oldIds, options);
  for (const app of others) kill(app, fleet);
  await fleet.wait(150_000);
  expect(survivor!.node!.status().unowned_partitions).toBeGreaterThan(0);
  expect(survivor!.node!.status().warnings.join()).toContain(`permanently lost, run ${command}`);
});

test.each<[string, (app: App, fleet: Fleet) => void]>([
  ["are paused", ({ process }) => process.pause()],
  [
    "are paused, and the store has dropped them",
    ({ coordination, process }) => [coordination.cutOff(), process.pause()],
  ],
  [
    "are paused, except for one that was killed",
    (app, fleet) => (app.process.host === "o2" ? kill(app, fleet) : app.process.pause()),
  ],
])("partitions keep their entries beside surviving members if their holders %s", async (_, end) => {
  const { fleet, former, apps } = await overlap(end);
  await fleet.wait(150_000);
  const paused = former.filter(({ process }) => !process.isCrashed);
  for (const { coordination, process } of paused) {
    process.resume();
    coordination.reconnect();
  }
  await fleet.settled([...paused, ...apps]);
  expect(await fleet.read(apps[0]!)).toEqual(["kept"]);
});

test("a new member with an old member's id doesn't make the other partitions wait for ever", async () => {
  const { fleet, apps } = await replace();
  await fleet.settled([...apps, fleet.start("o1", { host: "n3" })], 135_000);
});

test("a client warns while no member is left, and works again with the new ones", async () => {
  const fleet = new Fleet();
  const former = await fleet.found(oldIds);
  const client = fleet.start("c1", { role: "client" });
  const warnings = () => client.node!.status().warnings.join();
  await fleet.wait(10_000);
  expect(warnings()).toBe("");
  fleet.network.partition(oldIds, ["c1", ...newIds]);
  for (const { process } of former) process.crash();
  await fleet.until(() => warnings().includes("No member is renewing its lease"), 5_000);
  const apps = newIds.map((id) => fleet.start(id));
  await fleet.until(() => warnings().includes(command), 10_000);
  await fleet.settled(apps, 135_000);
  await fleet.write(client, "new");
  expect(warnings()).toBe("");
});

test("a ring without a cache keeps waiting", async () => {
  const fleet = new Fleet();
  const old = oldIds.map((id) => fleet.prepare(id));
  await fleet.sim.settle(Promise.all(old.map(({ options }) => Ring.join(options))), 30_000);
  await fleet.wait(5_000);
  fleet.network.partition(oldIds, newIds);
  for (const { app } of old) app.process.crash();
  const ring = await fleet.sim.settle(Ring.join(fleet.prepare("n1").options), 30_000);
  await fleet.wait(150_000);
  expect(ring.ownedPartitions()).toEqual([]);
  expect(isAtRest(ring.map)).toBe(false);
});

/** Two members of a ring on one machine stop running, and a new one starts at their host. */
async function restartRing(end: (app: App) => void, { system = "same", peerPort = 7_100 } = {}) {
  const fleet = new Fleet();
  const start = async (id: string, system: string, peerPort: number) => {
    const { app, options } = fleet.prepare(id, { host: "machine", peerPort });
    const ring = await fleet.sim.settle(Ring.join({ ...options, about: { ...thisRelease, system } }), 30_000);
    return { app, ring };
  };
  const old = [await start("o1", "same", 7_001), await start("o2", "same", 7_002)];
  await fleet.wait(5_000);
  for (const { app } of old) end(app);
  const { ring } = await start("n1", system, peerPort);
  return { fleet, ring };
}

test.each([7_100, 7_001])(
  "a ring that crashed on this machine is served within 30 s from port %i",
  async (peerPort) => {
    const { fleet, ring } = await restartRing(({ process }) => process.crash(), { peerPort });
    await fleet.until(() => ring.ownedPartitions().length === 8, 25_000);
  },
);

test.each<[string, (app: App) => void, string]>([
  ["are paused", ({ process }) => process.pause(), "same"],
  ["are cut off from the store", ({ coordination }) => coordination.cutOff(), "same"],
  ["had the same address on another machine", ({ process }) => process.crash(), "other"],
])("a ring doesn't give up members that %s", async (_, end, system) => {
  const { fleet, ring } = await restartRing(end, { system });
  await fleet.wait(100_000);
  expect(ring.ownedPartitions()).toEqual([]);
});

/** A laptop reaches production's coordination store, but not its members. */

import { expect, test } from "vitest";
import { removeMembers } from "../../../src/ring/recovery/remove-members.ts";
import { Ring } from "../../../src/ring/ring.ts";
import { type App, type AppOptions, Fleet } from "../../simulation/fleet.ts";

const ids = ["p1", "p2", "p3", "p4"];

function separated(seed?: number): Fleet {
  const fleet = new Fleet(seed);
  fleet.network.partition(ids, ["laptop"]);
  return fleet;
}

async function expectUndisturbed(fleet: Fleet, production: App[], laptop: App[]) {
  await fleet.wait(5_000);
  await fleet.settled(production);
  for (const { events } of production) expect(events).not.toContain("fenced");
  for (const { events } of laptop)
    expect(events.filter((event) => /^(coordinator|node-died|table-restored)$/.test(event))).toEqual([]);
  expect(await fleet.read(production[0]!)).toEqual(["kept"]);
}

const remove = (fleet: Fleet, ...nodes: string[]) =>
  fleet.sim.settle(removeMembers(nodes, fleet.operator()), 130_000);

test.each([
  ["8 s", 8_000, ["l1"]],
  ["longer than several of its attempts to join", 200_000, ["l1"]],
  ["long, and it has two processes", 140_000, ["l1", "l2"]],
  ["long, and it has the id of a member", 70_000, ["p1"]],
])(
  "a laptop doesn't take the cluster when production's store outage lasts %s",
  async (_, outageMs, names) => {
    const fleet = separated();
    const production = await fleet.found(ids);
    const laptop = names.map((id) => fleet.start(id, { host: "laptop" }));
    await fleet.wait(7_000);
    await fleet.outage(production, () => fleet.wait(outageMs));
    await expectUndisturbed(fleet, production, laptop);
  },
);

test("a laptop that reaches the members, but that they can't connect to, doesn't take the cluster", async () => {
  const fleet = new Fleet();
  const production = await fleet.found(ids);
  fleet.network.misroute("laptop");
  const laptop = fleet.start("laptop");
  await fleet.wait(5_000);
  await fleet.outage(production, () => fleet.wait(8_000));
  await expectUndisturbed(fleet, production, [laptop]);
});

test("a laptop neither restores nor founds a cluster on a store that has lost its data", async () => {
  const fleet = separated();
  const production = await fleet.found(ids);
  const laptop = fleet.start("laptop");
  await fleet.wait(5_000);
  await fleet.outage(production, () => {
    fleet.store.wipe();
    return fleet.wait(130_000);
  });
  await expectUndisturbed(fleet, production, [laptop]);
  expect(laptop.errors[1]!.message).toContain(
    "laptop has seen running members that it has no two-way connection with",
  );
});

test.each([1, 2, 3])(
  "a laptop doesn't take the cluster while production is stopped for a deployment, seed %i",
  async (seed) => {
    const fleet = separated(seed);
    const production = await fleet.found(ids);
    const laptop = fleet.start("laptop");
    await fleet.wait(10_000);
    for (const { node } of production) await fleet.sim.settle(node!.leave(), 70_000);
    await fleet.wait(70_000);
    await expectUndisturbed(fleet, await fleet.found(ids), [laptop]);
  },
);

test("laptops that reach each other take the cluster neither in a long outage nor in a deployment", async () => {
  const fleet = new Fleet();
  fleet.network.partition(ids, ["l1", "l2"]);
  const production = await fleet.found(["p1", "p2"]);
  const laptops = ["l1", "l2"].map((id) => fleet.start(id));
  await fleet.wait(10_000);
  await fleet.outage(production, () => fleet.wait(270_000));
  await expectUndisturbed(fleet, production, laptops);
  for (const { node } of production) {
    await fleet.sim.settle(node!.leave(), 70_000);
    await fleet.wait(10_000);
  }
  await expectUndisturbed(fleet, await fleet.found(["p3", "p4"]), laptops);
});

test("an isolated former member doesn't take the cluster during the others' store outage", async () => {
  const fleet = new Fleet();
  const production = await fleet.found(ids);
  const isolated = production.pop()!;
  fleet.network.partition(["p4"], ids.slice(0, 3));
  await fleet.wait(20_000);
  isolated.events.length = 0;
  await fleet.outage(production, () => fleet.wait(15_000));
  await expectUndisturbed(fleet, production, [isolated]);
  fleet.network.heal();
  await fleet.settled([...production, isolated]);
});

test("a laptop joins once it passes the two-way check, and can then coordinate", async () => {
  const fleet = separated();
  const [member] = await fleet.found(["p1"]);
  const laptop = fleet.start("laptop");
  await fleet.until(() => laptop.events.includes("outsider"));
  fleet.network.heal();
  await fleet.settled([member!, laptop]);
  member!.process.crash();
  await fleet.settled([laptop]);
  expect(await fleet.read(laptop)).toEqual(["kept"]);
});

/** Starts the laptop's processes during a store outage, so that they take the cluster. */
async function takeOver(fleet: Fleet, production: App[], names: string[], options?: AppOptions) {
  return await fleet.outage(production, async () => {
    const laptop = names.map((id) => fleet.start(id, { ...options, host: "laptop" }));
    await fleet.until(() => laptop.every(({ node }) => node !== undefined));
    await fleet.wait(4_000);
    return laptop;
  });
}

test.each([
  [1, 4, 1],
  [1, 1, 2],
  [3, 2, 3],
  [3, 4, 4],
])(
  "%i founders without data yield to %i former members, which keep their entries",
  async (founders, members, seed) => {
    const fleet = separated(seed);
    const production = await fleet.found(ids.slice(0, members));
    const laptop = await takeOver(fleet, production, ["l1", "l2", "l3"].slice(0, founders));
    await fleet.until(() => laptop.every(({ events }) => events.includes("founder-yields")), 10_000);
    await fleet.settled(production, 15_000);
    expect(await fleet.read(production[0]!)).toEqual(["kept"]);
    for (const app of [...production, ...laptop]) app.events.length = 0;
    await fleet.outage(production, () => fleet.wait(20_000));
    await expectUndisturbed(fleet, production, laptop);
    expect(laptop[0]!.node!.status().warnings.join()).toContain("Either node may be the wrong one");
  },
);

test("a founder without data yields to nodes that restart from their disks", async () => {
  const fleet = separated();
  for (const { process } of await fleet.found(ids, { hasDisk: true })) process.crash();
  const laptop = fleet.start("laptop");
  await fleet.until(() => laptop.node !== undefined);
  const production = ids.map((id) => fleet.start(id, { hasDisk: true }));
  await fleet.settled(production);
  expect(await fleet.read(production[0]!)).toEqual(["kept"]);
});

test("a founder that wants no replicas doesn't discard partitions that have them", async () => {
  const fleet = separated();
  const production = await fleet.found(ids);
  await takeOver(fleet, production, ["l1"], { backups: 0 });
  await fleet.until(() => production.every(({ events }) => events.includes("fenced")));
  await fleet.settled(production);
  expect(await fleet.read(production[0]!)).toEqual(["kept"]);
});

test("the founder of a ring without a cache yields to the former members", async () => {
  const fleet = separated();
  const production = ids.map((id) => fleet.prepare(id));
  const rings = await fleet.sim.settle(
    Promise.all(production.map(({ options }) => Ring.join(options))),
    30_000,
  );
  await fleet.wait(5_000);
  const laptop = await fleet.outage(
    production.map(({ app }) => app),
    () => fleet.sim.settle(Ring.join(fleet.prepare("laptop").options), 30_000),
  );
  await fleet.wait(30_000);
  expect([...rings, laptop].map((ring) => ring.ownedPartitions().length)).toEqual([2, 2, 2, 2, 0]);
});

test("without replicas, a founder whose partitions are still empty yields", async () => {
  const fleet = separated();
  const production = await fleet.found(ids, { backups: 0 });
  await takeOver(fleet, production, ["l1"], { backups: 0 });
  await fleet.until(() => production.every(({ events }) => events.includes("fenced")));
  await fleet.settled(production);
  await fleet.write(production[0]!, "new");
});

test.each(["killed", "stopped"])(
  "production resumes with its entries when the founder is %s before it yields",
  async (how) => {
    const fleet = separated();
    const production = await fleet.found(ids);
    const [laptop] = await takeOver(fleet, production, ["l1"]);
    await fleet.wait(2_000);
    if (how === "killed") laptop!.process.crash();
    else void laptop!.node!.leave();
    await fleet.settled(production, 15_000);
    expect(await fleet.read(production[0]!)).toEqual(["kept"]);
  },
);

test("a founder with entries stays; the refusal names both nodes, and its command lets the other one in", async () => {
  const fleet = separated();
  const [laptop] = await fleet.found(["laptop"]);
  const production = fleet.start("p1");
  await fleet.until(() => production.errors.length > 0, 70_000);
  expect(production.errors[0]!.message).toMatch(
    /Either node may be the wrong one: p1 at p1:7001, or the member laptop at laptop:7000\..*`ringcache remove laptop --platform cache-platform --nats simulation`/,
  );
  expect(await fleet.read(laptop!)).toEqual(["kept"]);
  await remove(fleet, "laptop");
  await fleet.settled([production], 5_000);
  await fleet.write(production, "new");
  fleet.network.heal();
  await fleet.wait(30_000);
  await fleet.settled([production]);
  expect(laptop!.node!.status().warnings.join()).toContain("laptop was removed from the cluster");
});

test("removing a founder that has died frees the node that it refused", async () => {
  const fleet = separated();
  const [laptop] = await fleet.found(["laptop"]);
  const production = fleet.start("p1");
  await fleet.until(() => production.events.includes("outsider"));
  laptop!.process.crash();
  await remove(fleet, "laptop");
  await fleet.settled([production], 70_000);
});

test.each([
  ["stopped", 10_000],
  ["killed", 200_000],
])(
  "refused nodes on several machines take over by themselves after the founder was %s",
  async (how, withinMs) => {
    const fleet = separated();
    const [laptop] = await fleet.found(["laptop"]);
    const production = ["p1", "p2"].map((id) => fleet.start(id));
    await fleet.wait(10_000);
    if (how === "killed") laptop!.process.crash();
    else await fleet.sim.settle(laptop!.node!.leave(), 70_000);
    await fleet.settled(production, withinMs);
  },
);

test("a removed member hands its partitions over first", async () => {
  const fleet = new Fleet();
  const [, ...others] = await fleet.found(ids, { backups: 0 });
  await remove(fleet, "p1");
  await fleet.settled(others);
  expect(await fleet.read(others[0]!)).toEqual(["kept"]);
});

test("remove changes nothing if a member is unknown", async () => {
  const fleet = new Fleet();
  await fleet.found(["p1"]);
  await expect(remove(fleet, "p1", "p9")).rejects.toThrow('There is no member "p9". Members: p1.');
  expect(fleet.store.peek("cache-platform-ring", "removed")).toBeUndefined();
});

/** An instance is replaced by one that can't reach it, and which therefore looks like a stray laptop. */
import { expect, test } from "vitest";
import { backedCache } from "../../../src/adapters/store.ts";
import { type App, type AppOptions, Fleet } from "../../simulation/fleet.ts";

/** `a` runs first, and the others wait as outsiders until it has stopped. Only `p1` to `p3` reach other machines. */
async function replace(waiting: readonly string[], options?: AppOptions, oldOptions?: AppOptions) {
  const fleet = new Fleet();
  fleet.network.partition(["a"], ["b"], ["c"], ["d"], ["p1", "p2", "p3"]);
  const [old] = await fleet.found(["a"], oldOptions);
  const apps: App[] = [];
  for (const id of waiting) {
    apps.push(fleet.start(id, options));
    await fleet.until(() => apps.at(-1)!.events.includes("outsider"), 5_000);
  }
  await fleet.sim.settle(old!.node!.leave(), 8_000);
  return { fleet, apps };
}

async function expectStays(fleet: Fleet, apps: App[]): Promise<void> {
  await fleet.write(apps[0]!, "new");
  await fleet.wait(150_000);
  expect(await fleet.read(apps[0]!)).toEqual(["new"]);
}

test("the replacement has an empty cache within 30 s of the old instance's exit", async () => {
  const { fleet, apps } = await replace(["b"]);
  await fleet.settled(apps, 30_000);
  expect(await fleet.read(apps[0]!)).toEqual([undefined]);
  await expectStays(fleet, apps);
});

test.each([
  [["b1"], ["c"]],
  [["b1", "b2", "b3"], ["c"]],
  [["b1"], ["p1", "p2", "p3"]],
])("the founders %j yield to the later applicants %j, which yield to nobody", async (founders, later) => {
  const { fleet, apps } = await replace(founders, { host: "b" });
  await fleet.settled(apps);
  apps.push(fleet.start("b4", { host: "b" }));
  await fleet.settled(apps);
  await fleet.write(apps[0]!, "stray");
  const production = later.map((id) => fleet.start(id));
  await fleet.settled(production);
  expect(await fleet.read(production[0]!)).toEqual([undefined]);
  fleet.start("d");
  await expectStays(fleet, production);
});

test("a provisional cluster saves a backed cache's write before acknowledging it, because it may yield", async () => {
  const { fleet, apps } = await replace(["b"]);
  const rows = new Map<string, string | undefined>();
  const open = ({ cache }: App) =>
    backedCache<string>(cache!, "rows", {
      load: async (keys) => new Map(keys.map((key) => [key, rows.get(key)])),
      async save(changes) {
        for (const { key, value } of changes) rows.set(key, value);
      },
      delay: "1h",
    });
  await fleet.settled(apps);
  await fleet.sim.settle(open(apps[0]!).set("a", "early"), 5_000);
  const later = fleet.start("c");
  await fleet.settled([later]);
  const successor = open(later);
  expect(await fleet.sim.settle(successor.get("a"), 5_000)).toBe("early");
  // The successor writes behind once it has announced that its cluster is permanent.
  await fleet.wait(1_000);
  await fleet.sim.settle(successor.set("b", "late"), 5_000);
  expect([...rows.keys()]).toEqual(["a"]);
});

test("of several outsiders that can't reach each other, the latest gets the cluster", async () => {
  const { fleet, apps } = await replace(["b", "c", "d"]);
  await fleet.settled(apps.slice(2), 60_000);
  await expectStays(fleet, apps.slice(2));
});

test("a founder that has yielded continues, without its earlier entries, when the applicant has stopped", async () => {
  const { fleet, apps } = await replace(["b"]);
  await fleet.settled(apps);
  await fleet.write(apps[0]!, "outdated");
  const job = fleet.start("c");
  await fleet.settled([job]);
  await fleet.sim.settle(job.node!.leave(), 8_000);
  await fleet.settled(apps);
  expect(await fleet.read(apps[0]!)).toEqual([undefined]);
  await fleet.settled([fleet.start("d")]);
});

test.each([
  ["runs on more machines than the applicants", false],
  ["has replaced its founder", true],
])("a provisional cluster doesn't yield if it %s", async (_, isReplaced) => {
  const { fleet, apps } = await replace(["p1"]);
  await fleet.settled(apps);
  const next = fleet.start("p2");
  await fleet.settled([...apps, next]);
  if (isReplaced) await fleet.sim.settle(apps[0]!.node!.leave(), 8_000);
  fleet.start("d");
  await expectStays(fleet, [next]);
});

test("a laptop that takes a long-running provisional cluster yields to the next deployment", async () => {
  const { fleet, apps } = await replace(["b"]);
  await fleet.settled(apps);
  await fleet.wait(320_000);
  await fleet.settled([fleet.start("c")]);
  await fleet.settled([fleet.start("d")]);
});

test("a cluster stays provisional when another process on the founder's machine outlives it", async () => {
  const { fleet, apps } = await replace(["b"]);
  await fleet.settled(apps);
  const next = fleet.start("b2", { host: "b" });
  await fleet.settled([...apps, next]);
  await fleet.sim.settle(apps[0]!.node!.leave(), 8_000);
  await fleet.settled([fleet.start("c")]);
});

test("a provisional cluster doesn't yield to a disk, for which its partitions would wait", async () => {
  const { fleet, apps } = await replace(["b"]);
  await fleet.settled(apps);
  fleet.start("c", { hasDisk: true });
  await expectStays(fleet, apps);
});

test("an outsider leaves a single member its entries through a long store outage", async () => {
  const fleet = new Fleet();
  fleet.network.partition(["a"], ["b"]);
  const production = await fleet.found(["a"]);
  fleet.start("b");
  await fleet.wait(7_000);
  await fleet.outage(production, () => fleet.wait(250_000));
  await fleet.settled(production);
  expect(await fleet.read(production[0]!)).toEqual(["kept"]);
});

test.each<[string, AppOptions, AppOptions]>([
  ["it has a new data folder", { hasDisk: true }, {}],
  ["the member wanted to wait for an operator", {}, { membersLost: "wait" }],
])("an outsider founds no cluster if %s", async (_, options, oldOptions) => {
  const { fleet, apps } = await replace(["b"], options, oldOptions);
  await fleet.wait(150_000);
  expect(apps[0]!.node).toBeUndefined();
  await fleet.settled([fleet.start("c", oldOptions)], 5_000);
});

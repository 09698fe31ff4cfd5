/** A new member whose `onOwn` fails leaves its partitions to the others. */
import { describe, expect, test } from "vitest";
import { sleep } from "../../../src/base/runtime.ts";
import { CacheNode } from "../../../src/node/node.ts";
import { Readiness } from "../../../src/ring/readiness.ts";
import { Ring } from "../../../src/ring/ring.ts";
import { Fleet } from "../../simulation/fleet.ts";

const partitions = 64;

type Load = (partitions: number[], signal: AbortSignal) => unknown;

const throws = (): never => {
  throw new Error("the new release is broken");
};
const hangsUntilAborted: Load = (_, signal) =>
  new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));

function deployment(kind: "ring" | "cache", backups = 1) {
  const fleet = new Fleet();
  /** When each partition has changed its owner. */
  const moves: { atMs: number; partition: number; owner: string }[] = [];
  let owners: string[] = [];
  let epoch = 0;
  const start = async (id: string, load: Load = () => {}) => {
    const { app, options } = fleet.prepare(id, { partitions, backups });
    const hook = { load };
    const onOwn = (some: number[], { signal }: { signal: AbortSignal }) => hook.load(some, signal);
    const hooked = { ...options, onOwn, onRelease() {} };
    const joined = kind === "ring" ? Ring.join(hooked) : CacheNode.start(hooked).then(({ ring }) => ring);
    const ring = await fleet.sim.settle(joined, 30_000);
    ring.handle("ping", () => id);
    ring.on("map", ({ assignments, epoch: next }) => {
      if (next <= epoch) return;
      for (const [partition, { owner }] of assignments.entries())
        if (owner !== owners[partition]) moves.push({ atMs: fleet.sim.nowMs, partition, owner });
      [epoch, owners] = [next, assignments.map(({ owner }) => owner)];
    });
    const readiness = new Readiness(ring, options.runtime, options.log);
    return { ...app, ring, hook, isReady: () => readiness.notReadyReason === undefined };
  };
  type Member = Awaited<ReturnType<typeof start>>;
  const served = (...members: Member[]) => members.flatMap(({ ring }) => ring.ownedPartitions()).length;
  return {
    fleet,
    start,
    served,
    movesSince: (sinceMs: number) => moves.filter(({ atMs }) => atMs > sinceMs),
    async healthyPair(load?: Load) {
      const [a, b] = [await start("a", load), await start("b", load)];
      await fleet.until(() => served(a) === 32 && served(b) === 32);
      return [a, b] as const;
    },
    /** Resolves when the member has had partitions, and the others serve all of them again. */
    async givenBack(member: Member, others: Member[]) {
      const untilMs = fleet.sim.nowMs + 20_000;
      await fleet.until(() => member.ring.loading > 0);
      await fleet.until(() => served(...others) === partitions, untilMs - fleet.sim.nowMs);
    },
  };
}

describe.each([
  ["ring", 1],
  ["ring", 0],
  ["cache", 1],
  ["cache", 0],
] as const)("a %s with %i backups", (kind, backups) => {
  test.each(["throws", "throws after 5 s", "hangs until it is aborted"])(
    "gets its partitions back within 20 s from a member whose onOwn %s, which is ready only after it recovers",
    async (how) => {
      const { fleet, start, served, healthyPair, givenBack, movesSince } = deployment(kind, backups);
      const [a, b] = await healthyPair();
      const slow: Load = () => sleep(a.process.runtime, 5_000).then(throws);
      const c = await start(
        "c",
        how === "throws" ? throws : how.startsWith("hangs") ? hangsUntilAborted : slow,
      );
      await givenBack(c, [a, b]);
      const sinceMs = fleet.sim.nowMs;
      await fleet.wait(600_000);
      expect(c.isReady()).toBe(false);
      expect(c.events).toContain("load-abandoned");
      expect(c.ring.inside().warnings.join()).toMatch(/onOwn of c/);
      const trials = movesSince(sinceMs).filter(({ owner }) => owner === "c");
      expect(new Set(trials.map(({ partition }) => partition)).size).toBe(1);
      expect(trials.length).toBeGreaterThan(4);
      expect(trials.length).toBeLessThan(15);

      c.hook.load = () => {};
      await fleet.until(c.isReady, 120_000);
      expect([served(c), served(a, b, c)]).toEqual([21, 64]);
      expect(c.ring.inside().warnings.join()).not.toMatch(/onOwn/);
    },
  );
});

describe.each(["ring", "cache"] as const)("a %s", (kind) => {
  test("moves nothing back to a member whose onOwn never settles", async () => {
    const { fleet, start, healthyPair, givenBack, movesSince } = deployment(kind);
    const pair = await healthyPair();
    const c = await start("c", () => new Promise(() => {}));
    await givenBack(c, [...pair]);
    await fleet.wait(5_000);
    const sinceMs = fleet.sim.nowMs;
    await fleet.wait(150_000);
    expect([movesSince(sinceMs), c.isReady()]).toEqual([[], false]);
  });

  test("moves nothing in circles while all hooks fail, and is balanced afterwards", async () => {
    const { fleet, start, served, healthyPair, movesSince } = deployment(kind);
    const pair = await healthyPair();
    for (const { hook } of pair) hook.load = throws;
    const all = [...pair, await start("c", throws), await start("d", throws)];
    await fleet.wait(30_000);
    const sinceMs = fleet.sim.nowMs;
    await fleet.wait(150_000);
    expect(movesSince(sinceMs)).toEqual([]);
    expect(served(...pair)).toBeGreaterThanOrEqual(32);
    for (const { hook } of all) hook.load = () => {};
    await fleet.until(() => all.every((one) => served(one) === 16 && one.isReady()), 120_000);
  });

  test("moves nothing in circles if it starts while all hooks fail", async () => {
    const { fleet, start, served, movesSince } = deployment(kind);
    const all = [await start("a", throws), await start("b", throws), await start("c", throws)];
    await fleet.wait(30_000);
    const sinceMs = fleet.sim.nowMs;
    await fleet.wait(150_000);
    expect([movesSince(sinceMs), all.filter((one) => one.isReady())]).toEqual([[], []]);
    for (const { hook } of all) hook.load = () => {};
    await fleet.until(() => served(...all) === 64 && all.every((one) => one.isReady()), 120_000);
  });

  test("doesn't pass a partition around whose data makes every onOwn throw", async () => {
    const { fleet, start, served, movesSince } = deployment(kind);
    const load: Load = (some) => some.includes(63) && throws();
    const all = [await start("a", load), await start("b", load), await start("c", load)];
    await fleet.wait(30_000);
    const sinceMs = fleet.sim.nowMs;
    await fleet.wait(150_000);
    expect([movesSince(sinceMs), served(...all)]).toEqual([[], 63]);
  });

  test.each(["leaves", "dies"])("is served by the last healthy member if the other %s", async (how) => {
    const { fleet, start, served, healthyPair, givenBack } = deployment(kind);
    const [a, b] = await healthyPair();
    await givenBack(await start("c", throws), [a, b]);
    if (how === "dies") a.process.crash();
    else await fleet.sim.settle(a.ring.close(), 20_000);
    await fleet.until(() => served(b) === 64, 20_000);
  });

  test("is served by a new healthy member after only a failing one was left", async () => {
    const { fleet, start, served, healthyPair, givenBack } = deployment(kind);
    const [a, b] = await healthyPair();
    await givenBack(await start("c", throws), [a, b]);
    for (const { ring } of [a, b]) await fleet.sim.settle(ring.close(), 20_000);
    const d = await start("d");
    await fleet.until(() => served(d) === 64 && d.isReady(), 20_000);
  });

  test("keeps a slow first onOwn running while no other member has had its partitions", async () => {
    const { fleet, start, served } = deployment(kind);
    const clock = fleet.sim.node("clock").runtime;
    const a = await start("a", () => sleep(clock, 25_000));
    const b = await start("b");
    await fleet.until(() => served(a) === 32 && served(b) === 32, 60_000);
    expect(a.events).not.toContain("load-abandoned");
  });
});

test("no call fails while a member whose onOwn throws tries again", async () => {
  const { fleet, start, healthyPair, givenBack, movesSince } = deployment("ring");
  const [a, b] = await healthyPair();
  await givenBack(await start("c", throws), [a, b]);
  const sinceMs = fleet.sim.nowMs;
  await fleet.until(() => movesSince(sinceMs).length > 0);
  const keys = Array.from({ length: 1_000 }, (_, i) => `key ${i}`);
  const key = keys.find((one) => a.ring.partitionFor(one) === movesSince(sinceMs)[0]!.partition)!;
  while (movesSince(sinceMs).length < 6) {
    expect(await fleet.sim.settle(a.ring.callOwner(key, "ping", undefined, 1_500), 5_000)).not.toBe("c");
    await fleet.wait(50);
  }
});

test("a member whose onOwn throws after 2 s has a trial's partition for one call", async () => {
  const { fleet, start, healthyPair, givenBack, movesSince } = deployment("ring");
  const [a, b] = await healthyPair();
  let calls = 0;
  const c = await start("c", () => sleep(a.process.runtime, 2_000).then(() => ++calls && throws()));
  await givenBack(c, [a, b]);
  const [sinceMs, before] = [fleet.sim.nowMs, calls];
  await fleet.until(() => movesSince(sinceMs).length === 8, 120_000);
  expect(calls - before).toBe(4);
});

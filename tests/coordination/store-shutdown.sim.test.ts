/** How long a node that is told to stop waits for a coordination store that is down. */
import { expect, test } from "vitest";
import { type App, type AppOptions, Fleet } from "../simulation/fleet.ts";

async function found(options?: AppOptions, seed = 1, size = 3) {
  const fleet = new Fleet(seed);
  return { fleet, apps: await fleet.found([..."abcde"].slice(0, size), options) };
}

function stop(apps: readonly App[]): Promise<unknown> {
  return Promise.all(
    apps.map(async ({ cache, handle, process }) => {
      await handle!.drain();
      await cache!.close();
      process.crash();
    }),
  );
}

/** Tells the applications to stop `gapMs` apart. Returns when the last has been told. */
async function stagger(fleet: Fleet, apps: readonly App[], gapMs: number) {
  const stops: Promise<unknown>[] = [];
  for (const app of apps) {
    if (stops.length > 0 && gapMs > 0) await fleet.wait(gapMs);
    stops.push(stop([app]));
  }
  return { stopped: Promise.all(stops) };
}

/** All lose the store, and the first `count` are told to stop. */
async function stopDuringOutage(
  fleet: Fleet,
  apps: readonly App[],
  count: number,
  outageMs: number,
): Promise<void> {
  const [stopped] = await fleet.outage(
    apps,
    async () => [stop(apps.slice(0, count)), await fleet.wait(outageMs)] as const,
  );
  await fleet.sim.settle(stopped, 10_000);
}

test.each([false, true])("all nodes stop within 10 s without the store (disks: %s)", async (hasDisk) => {
  const { fleet, apps } = await found({ hasDisk });
  await fleet.outage(apps, () => fleet.sim.settle(stop(apps), 10_000));
});

test("a node that has given up on the store is replaced by its replicas", async () => {
  const { fleet, apps } = await found();
  await fleet.outage(apps, () => fleet.sim.settle(stop(apps.slice(0, 1)), 10_000));
  expect(apps[0]!.events).toContain("drain-incomplete");
  await fleet.settled(apps.slice(1));
  expect(await fleet.read(apps[2]!)).toEqual(["kept"]);
});

test.each<[number, AppOptions]>([
  [4_000, {}],
  [25_000, { drainTimeoutMs: 300_000 }],
  [50_000, { backups: 0 }],
])("two of three nodes hand over after a store outage of %i ms, given %o", async (outageMs, options) => {
  const { fleet, apps } = await found(options);
  await stopDuringOutage(fleet, apps, 2, outageMs);
  expect(apps.flatMap(({ events }) => events)).not.toContain("drain-incomplete");
  expect(await fleet.read(apps[2]!)).toEqual(["kept"]);
});

test("the last member waits out a long store outage if it can hand its partitions back to a disk", async () => {
  const fleet = new Fleet();
  const [worker, job] = [fleet.start("worker", { hasDisk: true }), fleet.start("job")];
  await fleet.settled([worker, job]);
  await fleet.write(worker, "kept");
  await fleet.sim.settle(stop([worker]), 10_000);
  await fleet.wait(5_000);
  await stopDuringOutage(fleet, [job], 1, 30_000);
  expect(job.events).toContain("partitions-handed-back");
});

test.each([
  { backups: 0, gapMs: 0, seed: 1 },
  { backups: 0, gapMs: 2_000, seed: 2 },
  { backups: 0, gapMs: 4_000, seed: 3 },
  { backups: 1, gapMs: 0, seed: 4 },
  { backups: 1, gapMs: 2_000, seed: 5 },
  { backups: 1, gapMs: 7_000, seed: 6 },
])("all nodes give up on the store if stopped $gapMs ms apart (backups: $backups)", async (given) => {
  const { backups, gapMs, seed } = given;
  const { fleet, apps } = await found({ backups }, seed);
  await fleet.outage(apps, async () => {
    const { stopped } = await stagger(fleet, apps, gapMs);
    await fleet.sim.settle(stopped, Math.max(7_000 - 2 * gapMs, 1_000));
  });
  for (const { events } of apps) expect(events).toContain("drain-incomplete");
  expect(fleet.sim.lines.join("\n")).toMatch(/gave up waiting.*is unreachable/);
});

const partialStops = [
  { count: 2, size: 3, backups: 1 },
  { count: 3, size: 5, backups: 1 },
  { count: 3, size: 5, backups: 2 },
].flatMap((cluster) => [
  ...[0, 2_000, 5_900, 8_000].map((gapMs) => ({ ...cluster, afterMs: 0, gapMs })),
  ...[0, 1].map((gapMs) => ({ ...cluster, afterMs: 10_000, gapMs })),
]);

test.each(partialStops.map((given, seed) => ({ ...given, seed })))(
  "no entry is lost if $count of $size nodes stop $gapMs ms apart, $afterMs ms into a store outage of 20 s (backups: $backups)",
  async ({ count, size, backups, afterMs, gapMs, seed }) => {
    const { fleet, apps } = await found({ backups }, seed, size);
    const order = [...apps.slice(seed % size), ...apps.slice(0, seed % size)];
    const { stopped } = await fleet.outage(apps, async () => {
      await fleet.wait(afterMs);
      const stopping = await stagger(fleet, order.slice(0, count), gapMs);
      await fleet.wait(20_000 - afterMs - (count - 1) * gapMs);
      return stopping;
    });
    await fleet.sim.settle(stopped, 20_000);
    await fleet.settled(order.slice(count));
    expect(await fleet.read(order[count]!)).toEqual(["kept"]);
  },
);

test.each([1_000, 4_500])(
  "a leaving node doesn't rely on a member that crashes %i ms into a store outage",
  async (afterMs) => {
    const { fleet, apps } = await found();
    const { stopped } = await fleet.outage(apps, async () => {
      const stopping = await stagger(fleet, [apps[0]!], 0);
      await fleet.wait(afterMs);
      apps[1]!.process.crash();
      await fleet.wait(20_000);
      return stopping;
    });
    await fleet.sim.settle(stopped, 20_000);
    expect(await fleet.read(apps[2]!)).toEqual(["kept"]);
  },
);

async function foundWithOneDisk(seed = 1) {
  const fleet = new Fleet(seed);
  const apps = [fleet.start("a"), fleet.start("b", { hasDisk: true }), fleet.start("c")];
  await fleet.settled(apps);
  await fleet.write(apps[0]!, "kept");
  return { fleet, apps };
}

test("entries return from the disk of a member that stops after another has given up on the store", async () => {
  const { fleet, apps } = await foundWithOneDisk();
  await fleet.outage(apps, async () => {
    for (const app of apps.slice(0, 2)) await fleet.sim.settle(stop([app]), 10_000);
  });
  await fleet.wait(20_000);
  await fleet.settled([fleet.start("b", { hasDisk: true }), apps[2]!]);
  expect(await fleet.read(apps[2]!)).toEqual(["kept"]);
});

// With these seeds, the first plan after the outage may still hand partitions to the stopped member.
test.for([1, 2, 17, 18, 27])(
  "a leaving node doesn't rely on a member that is stopping with its disk during a store outage (seed %i)",
  async (seed) => {
    const { fleet, apps } = await foundWithOneDisk(seed);
    // The application of b is still shutting down when a could give up.
    await fleet.sim.settle(apps[1]!.handle!.drain(), 10_000);
    const { stopped } = await fleet.outage(apps, async () => {
      const stopping = await stagger(fleet, apps.slice(0, 2), 8_000);
      await fleet.wait(12_000);
      return stopping;
    });
    await fleet.sim.settle(stopped, 20_000);
    expect(await fleet.read(apps[2]!)).toEqual(["kept"]);
  },
);

/** How long a node that is told to stop waits for a coordination store that is down. */
import { expect, test } from "vitest";
import { type App, type AppOptions, Fleet } from "../simulation/fleet.ts";

async function found(options?: AppOptions) {
  const fleet = new Fleet();
  return { fleet, apps: await fleet.found(["a", "b", "c"], options) };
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

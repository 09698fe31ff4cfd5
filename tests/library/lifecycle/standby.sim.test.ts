/** Applications that keep using the cache after their shutdown signal. */
import { expect, test } from "vitest";
import { sleep } from "../../../src/base/runtime.ts";
import { type App, Fleet } from "../../simulation/fleet.ts";

const idsOf = (count: number, name = "worker") => Array.from({ length: count }, (_, i) => `${name}-${i}`);
const signal = (fleet: Fleet, apps: readonly App[]) =>
  fleet.sim.settle(Promise.all(apps.map(({ handle }) => handle!.drain())), 10_000);

test.each(Array.from({ length: 24 }, (_, i) => i + 1))(
  "no call fails and no write is lost while all processes stop (seed %i)",
  async (seed) => {
    const fleet = new Fleet(seed);
    const { random } = fleet.sim;
    const ids = idsOf(random.pick([1, 2, 3, 5, 8]));
    const options = { hasDisk: seed % 2 === 0, backups: random.pick([0, 1, 1, 2]) };
    const apps = await fleet.found(ids, options);
    if (seed % 3 === 0) apps.push(fleet.start("job", { role: "client" }));
    await fleet.until(() => apps.every(({ cache }) => cache));
    const spreadMs = random.pick([0, 10, 500]);
    const written: string[] = [];
    const stop = async ({ cache, handle, node, process }: App): Promise<void> => {
      await sleep(process.runtime, random.between(0, spreadMs));
      // The workers of a small pool evacuate their disks.
      await (seed % 4 === 0 ? node!.standBy(true) : handle!.drain());
      for (let left = random.pick([3, 3, 6, 12]); left > 0; left--) {
        await sleep(process.runtime, 200);
        await cache!.set(`${process.host}:${left}`, "v");
        written.push(`${process.host}:${left}`);
        expect(await cache!.get(random.pick(written))).toBe("v");
      }
      await cache!.close();
      process.crash();
    };
    await fleet.sim.settle(Promise.all(apps.map(stop)), 6_000);

    const next = ids.map((id) => fleet.start(id, options));
    await fleet.settled(next);
    const found = await fleet.sim.settle(next[0]!.cache!.getMany(written), 5_000);
    expect(found.size).toBe(options.hasDisk ? written.length : 0);
  },
);

test.each([1, 3])(
  "old processes that are killed during their shutdown have handed over to %i new ones",
  async (count) => {
    const fleet = new Fleet();
    const old = await fleet.found(idsOf(3));
    const next = idsOf(count, "new").map((id) => fleet.start(id));
    await fleet.settled([...old, ...next]);
    await signal(fleet, old);
    for (const { process } of old) process.crash();
    expect(await fleet.read(next[0]!)).toEqual(["kept"]);
  },
);

test("a node on standby rejoins after a pause, and takes over from its last peer", async () => {
  const fleet = new Fleet();
  const [app, peer] = (await fleet.found(idsOf(2))) as [App, App];
  await signal(fleet, [app]);
  app.process.pause();
  await fleet.settled([peer]);
  app.process.resume();
  await fleet.settled([app, peer]);
  peer.process.crash();
  expect(await fleet.read(app)).toEqual(["kept"]);
});

test("a job without a disk that is killed on standby leaves the worker's disk valid", async () => {
  const fleet = new Fleet();
  const [worker] = (await fleet.found(["worker"], { hasDisk: true })) as [App];
  const job = fleet.start("job");
  await fleet.settled([worker, job]);
  await signal(fleet, [worker, job]);
  void worker.cache!.close().then(() => worker.process.crash());
  await fleet.wait(3_000);
  await fleet.write(job, "last");
  await fleet.until(() => worker.process.isCrashed);
  await fleet.wait(1_000);
  job.process.crash();
  const next = fleet.start("worker", { hasDisk: true });
  await fleet.settled([next]);
  expect(await fleet.read(next)).toEqual(["last"]);
});

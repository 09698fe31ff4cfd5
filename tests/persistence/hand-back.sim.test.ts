/** Workers with disks stop first, and a job without one stops last. */
import { expect, test } from "vitest";
import { Code } from "../../src/engine/keyspace/operation.ts";
import type { Cache } from "../../src/library/cache.ts";
import { Type } from "../../src/storage/extension.ts";
import { type App, type AppOptions, Fleet } from "../simulation/fleet.ts";
import { byPosition } from "../support/node/by-position.ts";

const keys = Array.from({ length: 200 }, (_, i) => `session:${i}`);

class Application extends Fleet {
  workers: App[] = [];
  jobs: App[] = [];
  partitions = 8;

  /** With one worker, the job holds every partition. */
  static async run(workers = 1, jobs = 1, options: AppOptions = {}, seed = 1): Promise<Application> {
    const app = new Application(seed);
    app.partitions = options.partitions ?? app.partitions;
    app.jobs = Array.from({ length: jobs }, (_, i) => app.start(`job-${i}`, options));
    await app.settled(app.jobs);
    await app.startWorkers(workers, app.jobs);
    await app.inJob((cache) => Promise.all(keys.map((key, i) => cache.set(key, "v", { tags: [`t${i}`] }))));
    return app;
  }

  async startWorkers(count = 1, others: App[] = []): Promise<void> {
    this.workers = Array.from({ length: count }, (_, i) =>
      this.start(`worker-${i}`, { hasDisk: true, partitions: this.partitions }),
    );
    await this.settled([...others, ...this.workers]);
  }

  inJob(work: (cache: Cache<string>) => Promise<unknown>): Promise<unknown> {
    return this.sim.settle(work(this.jobs[0]!.cache!), 30_000);
  }

  async stop(apps: readonly App[], gapMs = 1_000): Promise<void> {
    for (const { node, process } of apps) {
      void node!.leave().then(() => process.crash());
      await this.wait(gapMs);
    }
    await this.until(() => apps.every(({ process }) => process.isCrashed));
  }

  async missing(among = keys): Promise<string[]> {
    const found = await this.sim.settle(
      Promise.all(among.map((key) => this.workers[0]!.cache!.has(key))),
      30_000,
    );
    return among.filter((_, i) => !found[i]);
  }
}

test.each([
  [2, 1, 1_000],
  [2, 1, 0],
  [2, 1, 90_000],
  [2, 2, 1_000],
  [2, 2, 0],
  [3, 3, 10],
])(
  "all sessions return after %i workers and %i jobs have stopped %i ms apart",
  async (workers, jobs, gapMs) => {
    const app = await Application.run(workers, jobs);
    await app.stop([...app.workers, ...app.jobs], gapMs);
    await app.startWorkers(workers);
    expect(await app.missing()).toEqual([]);
  },
);

test.each<[string, (cache: Cache<string>) => Promise<unknown>, string[]]>([
  ["deleted", (cache) => cache.delete("session:7"), ["session:7"]],
  ["overwritten", (cache) => cache.set("session:7", "w"), ["session:7"]],
  ["invalidated by a tag", (cache) => cache.invalidateTag("t7"), ["session:7"]],
  ["cleared", (cache) => cache.clear(), keys],
  ["added", (cache) => Promise.all(Array.from({ length: 12_000 }, (_, i) => cache.set(`new:${i}`, "v"))), []],
])(
  "only the entries that the job has %s are missing, also after another restart",
  async (how, change, gone) => {
    const app = await Application.run();
    await app.stop(app.workers);
    await app.inJob(change);
    await app.stop(app.jobs);
    for (let restarts = 0; restarts < 2; restarts++) {
      await app.startWorkers();
      expect(await app.missing()).toEqual(gone);
      const hasLostWrites = restarts === 0 && ["overwritten", "added"].includes(how);
      expect(app.workers[0]!.events.includes("unsaved-entries-lost")).toBe(hasLostWrites);
      app.workers[0]!.process.crash();
    }
  },
);

test.each([
  [3_000, 1],
  [5_000, 91],
  [5_000, 94],
  [8_000, 1],
])("only %i invalidated entries are missing from 64 partitions (seed %i)", async (count, seed) => {
  const app = await Application.run(1, 1, { partitions: 64 }, seed);
  const pages = Array.from({ length: count }, (_, i) => `page:${i}`);
  await app.inJob((cache) => Promise.all(pages.map((key) => cache.set(key, "v", { tags: ["pages"] }))));
  await app.stop(app.workers);
  await app.inJob((cache) => cache.invalidateTag("pages"));
  await app.stop(app.jobs);
  await app.startWorkers();
  expect(await app.missing([...keys, ...pages])).toEqual(pages);
  expect(app.workers[0]!.events).not.toContain("entries-salvaged");
});

test("a large collection returns whole, or not at all if the job has changed it", async () => {
  const app = await Application.run();
  const execute = ({ node }: App, code: Code, key: string, values: string[] = []) =>
    app.sim.settle(
      new Promise((resolve, reject) => {
        const request = byPosition(code, [Buffer.from(key)], {
          flags: code === Code.setAdd ? 0 : Type.set,
          values: values.map((one) => Buffer.from(one)),
        });
        node!.execute(request, (error, result) => (error ? reject(error) : resolve(result)));
      }),
      5_000,
    );
  const members = keys.map((key) => key.repeat(20));
  for (const key of ["same", "changed"]) await execute(app.jobs[0]!, Code.setAdd, key, members);
  await app.stop(app.workers);
  await execute(app.jobs[0]!, Code.removeMembers, "changed", members.slice(0, 1));
  await app.stop(app.jobs);
  await app.startWorkers();
  expect(await execute(app.workers[0]!, Code.removeMembers, "same", members)).toBe(200);
  expect(await execute(app.workers[0]!, Code.removeMembers, "changed", members)).toBe(0);
});

test("a deleted session stays gone wherever the returning worker is killed", async () => {
  for (let seed = 1; seed <= 12; seed++) {
    const app = await Application.run(1, 1, {}, seed);
    await app.stop(app.workers);
    await app.inJob((cache) => cache.delete("session:7"));
    await app.stop(app.jobs);
    const worker = app.start("worker-0", { hasDisk: true });
    await app.until(() => worker.events.includes("member-joined"));
    await app.wait((seed - 1) ** 2 / 8);
    worker.process.crash();
    await app.startWorkers();
    expect(await app.missing(), `seed ${seed}`).toEqual(["session:7"]);
  }
});

test.each(["is killed", "deletes more than a summary can tell"])(
  "the disk's entries go to the attic if the job %s",
  async (how) => {
    const app = await Application.run();
    const many = Array.from({ length: how.startsWith("deletes") ? 20_000 : 1 }, (_, i) => `other:${i}`);
    await app.inJob((cache) => Promise.all(many.map((key) => cache.set(key, "v"))));
    await app.stop(app.workers);
    await app.inJob((cache) => cache.deleteMany(many));
    if (how === "is killed") app.jobs[0]!.process.crash();
    else await app.stop(app.jobs);
    await app.startWorkers();
    expect(await app.missing(many)).toEqual(many);
    await app.until(() => app.workers[0]!.events.filter((one) => one === "entries-salvaged").length === 8);
    await app.write(app.workers[0]!, "new");
  },
);

test("a job that restarts first waits for the worker's disk", async () => {
  const app = await Application.run();
  await app.stop([...app.workers, ...app.jobs]);
  const job = app.start("job-1");
  await app.wait(50_000);
  await app.startWorkers(1, [job]);
  expect(await app.missing()).toEqual([]);
});

test("a disk that the cluster has run without is awaited only for the recovery wait", async () => {
  const app = await Application.run();
  await app.stop([...app.workers, ...app.jobs]);
  const job = app.start("job-1", { membersLost: "wait" });
  await app.settled([job], 65_000);
  await app.write(job, "new");
});

test("small members with disks aren't given the replicas of large ones without", async () => {
  const app = await Application.run(2, 2, { maxMemoryBytes: 2 ** 28 });
  const { assignments } = app.jobs[0]!.node!.ring.map;
  const saved = assignments.filter(({ owner, replicas }) => `${owner} ${replicas}`.includes("worker"));
  expect(saved.length).toBeLessThanOrEqual(2);
});

test("a job that loses the store during the hand-back logs an error and exits", async () => {
  const app = await Application.run();
  await app.stop(app.workers);
  const { coordination, events, node } = app.jobs[0]!;
  await app.sim.settle(node!.drain(), 5_000);
  coordination.cutOff();
  await app.sim.settle(node!.leave(), 90_000);
  expect(events).toContain("drain-incomplete");
});

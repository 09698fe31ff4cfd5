/** Identical processes with `sharedCache` that name one data folder. */
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { ringcache } from "../../support/processes/deployment.ts";
import { backends, folder } from "../../support/servers/test-store.ts";
import { SharedProcess } from "../../support/shared-process.ts";

const entries = 2_000;
/** Four workers hold the entries and their replicas, but two don't. Calls may wait for a folder to load on a busy machine. */
const large = { options: { maxMemory: "16mb", requestDeadlineMs: 30_000 }, valueBytes: 10_000 };
const small = { options: {}, valueBytes: 10 };

async function poolOf({ options, valueBytes }: { options: object; valueBytes: number }, backend = folder) {
  const store = await backend.start();
  const dir = mkdtempSync(join(tmpdir(), "ringcache-pool-"));
  const all: SharedProcess[] = [];
  onTestFinished(async () => {
    await kill(all);
    await store.stop();
    rmSync(dir, { recursive: true });
  });
  const spawn = (more = {}): SharedProcess => {
    all.push(new SharedProcess({ coordination: store.url, data: { dir }, ...options, ...more }));
    return all.at(-1)!;
  };
  const keys = `Array.from({ length: ${entries} }, (_, i) => "key:" + i)`;
  let version = 0;
  const value = () => `"${version}".padEnd(${valueBytes})`;
  const write = (worker: SharedProcess) => {
    version++;
    return worker.run(`
      const { errors } = await cache.setMany(${keys}.map((key) => [key, ${value()}]));
      for (const error of errors.values()) throw error;`);
  };
  return {
    ...{ store, dir, spawn, write },
    start: (count: number) => Promise.all(Array.from({ length: count }, () => spawn().ready())),
    folders: () => [
      dir,
      ...readdirSync(dir).flatMap((name) => (/^worker-/.test(name) ? join(dir, name) : [])),
    ],
    /** Expects the latest values and writes new ones, so that an outdated folder fails the next check. */
    async check(workers: readonly SharedProcess[]) {
      const found = `
        const values = await cache.getMany(${keys});
        for (const error of values.errors.values()) throw error;
        return [...values.values()].filter((one) => one === ${value()}).length`;
      expect(await workers.at(-1)!.run(found)).toBe(entries);
      await write(workers[0]!);
      for (const worker of workers) expect(await worker.run("return seen.warnings")).toEqual([]);
    },
  };
}

const kill = (workers: readonly SharedProcess[]) => Promise.all(workers.map((worker) => worker.kill()));

async function stop(workers: readonly SharedProcess[]): Promise<void> {
  for (const worker of workers) worker.signal("SIGTERM");
  await Promise.all(workers.map(({ exited }) => exited));
}

const members = (worker: SharedProcess) =>
  expect.poll(() => worker.run("return (await cache.status()).members.length"));

test.each(backends)(
  "entries survive stops and kills of all workers, whatever their next number, with $name",
  async (backend) => {
    const pool = await poolOf(small, backend);
    let workers = await pool.start(4);
    await pool.write(workers[0]!);
    const restarts = [
      [stop, 2],
      [kill, 5],
      [kill, 1],
      [stop, 3],
    ] as const;
    for (const [end, count] of restarts.slice(0, backend === folder ? 4 : 2)) {
      await end(workers);
      workers = await pool.start(count);
      await pool.check(workers);
      await members(workers[0]!).toBe(count);
    }
  },
);

test.each([2, 6])(
  "%i workers continue from four after a reboot that has lost the coordination store",
  async (count) => {
    const pool = await poolOf(small);
    // The pool's own folder becomes a spare with an outdated map.
    const [first, workers] = [await pool.start(1), await pool.start(4)];
    await pool.write(first[0]!);
    await stop(first);
    await pool.check(workers);
    await kill(workers);
    await pool.store.destroy();
    await pool.store.restart();
    for (const lock of pool
      .folders()
      .map((path) => join(path, "lock"))
      .filter(existsSync))
      writeFileSync(lock, readFileSync(lock, "latin1").replace("\n", "\nbefore the reboot "));
    await pool.check(await pool.start(count));
  },
);

test("a large cache evicts nothing when its workers stop or die, and start one by one", async () => {
  // A worker has no room for a third more partitions than its share.
  const pool = await poolOf({ ...large, options: { ...large.options, maxMemory: "14mb" } });
  let workers = await pool.start(4);
  await pool.write(workers[0]!);
  for (const how of ["stop", "kill"]) {
    if (how === "kill") await kill(workers);
    else for (const worker of workers) await stop([worker]);
    workers = [];
    while (workers.length < 4) workers.push(await pool.spawn().ready());
    await pool.check(workers);
    await members(workers[0]!).toBe(4);
  }
  expect(pool.folders()).toHaveLength(4);
});

test.each([
  { size: "small", ...small },
  { size: "large", ...large },
])(
  "no call to a $size cache fails while two workers at a time are replaced, or two of four stop",
  async (cache) => {
    const pool = await poolOf(cache);
    const workers = await pool.start(4);
    await pool.write(workers[0]!);
    const client = await pool.spawn({ role: "client", data: undefined }).ready();
    const counted = client.run(`
    for (let round = 1; !seen.isDone; round++) {
      const sums = await Promise.all(Array.from({ length: 64 }, (_, i) => cache.increment("counter:" + i)));
      if (sums.some((sum) => sum !== round)) throw new Error("wrong sums: " + sums);
      await new Promise((resolve) => setTimeout(resolve, 50));
    }`);
    for (let step = 0; step < 2; step++) {
      workers.push(...(await pool.start(2)));
      await stop(workers.splice(0, 2));
      await members(client).toBe(4);
    }
    await stop(workers.splice(0, 2));
    await pool.check(workers);
    await client.run("seen.isDone = true");
    await counted;
    expect(pool.folders()).toHaveLength(6);
  },
);

test("a worker adopts the folders of two that die together", async () => {
  const pool = await poolOf(small);
  const workers = await pool.start(3);
  await pool.write(workers[0]!);
  await kill(workers.splice(0, 2));
  await expect.poll(() => workers[0]!.run("return seen.events")).toContain("folder-adopted");
  await members(workers[0]!).toBe(1);
  await pool.check(workers);
});

test("a worker of another cluster is refused, and creates no subfolder", async () => {
  const pool = await poolOf(small);
  const other = await poolOf(small);
  await Promise.all([pool.start(1), other.start(1)]);
  for (const options of [{ platform: "other" }, { coordination: other.store.url }])
    await expect(pool.spawn(options).run("await cache.whenJoined()")).rejects.toMatchObject({
      code: "DATA_DIR_FOREIGN",
    });
  expect(pool.folders()).toHaveLength(1);
});

test("a worker whose data folder was deleted warns, and names the command that ends the wait", async () => {
  const pool = await poolOf(small);
  await stop(await pool.start(1));
  rmSync(pool.dir, { recursive: true });
  const worker = pool.spawn();
  const ready = worker.ready();
  await expect
    .poll(() => worker.run("return seen.warnings.join()"))
    .toContain("ringcache recover --accept-loss");
  expect(await ringcache("recover", "--accept-loss", "--coordination", pool.store.url)).toMatchObject({
    code: 0,
  });
  await pool.write(await ready);
  expect(await worker.count(entries)).toBe(entries);
});

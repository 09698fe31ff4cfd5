/** Two workers share a data folder, and a job process is a member without one. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { Cluster } from "../../support/processes/node-process.ts";
import { startPostgresStore } from "../../support/servers/test-store.ts";
import { SharedProcess } from "../../support/shared-process.ts";

const ids = Array.from({ length: 200 }, (_, i) => `session-${i}`);

/** Executes code that also sees `ids` and `call(method, ...args)`, which calls the session store. */
const withSessions = <R>(app: SharedProcess, code: string) =>
  app.run<R>(`
    const [{ RingcacheSessionStore }, { promisify }] = [await import("ringcache/session"), await import("node:util")];
    const store = new RingcacheSessionStore(cache);
    const call = (method, ...args) => promisify(store[method]).apply(store, args);
    const ids = ${JSON.stringify(ids)};
    ${code}`);

async function stop(apps: readonly SharedProcess[]): Promise<void> {
  for (const app of apps) app.signal("SIGTERM");
  await Promise.all(apps.map(({ exited }) => exited));
}

/** Stores the sessions and stops the workers. `restart` starts all three processes again. */
async function withoutWorkers() {
  const store = await startPostgresStore();
  const cluster = new Cluster(store.url);
  const dir = mkdtempSync(join(tmpdir(), "ringcache-job-"));
  onTestFinished(async () => {
    await cluster.end();
    await store.stop();
    rmSync(dir, { recursive: true });
  });
  const start = (options = {}) =>
    cluster.add(new SharedProcess({ coordination: store.url, hasLogger: false, ...options })).ready();
  const startAll = () => Promise.all([start(), start({ data: { dir } }), start({ data: { dir } })]);

  const [job, ...workers] = await startAll();
  await expect
    .poll(() => job.run("return cache.status()"))
    .toMatchObject({ members: [{}, {}, {}], unsettled_partitions: 0 });
  await withSessions(
    workers[0],
    `await Promise.all(ids.map((id) => call("set", id, { cookie: {}, user: id })))`,
  );
  await stop(workers);
  const restart = async () => {
    const [, worker, other] = await startAll();
    const missing = await withSessions<string[]>(
      worker,
      `const sessions = await Promise.all(ids.map((id) => call("get", id)));
      return ids.filter((id, i) => sessions[i]?.user !== id);`,
    );
    const warnings = async () =>
      (await Promise.all([worker, other].map((app) => app.run("return seen.warnings")))).flat().join();
    return { missing, warnings };
  };
  return { job, restart };
}

/** Destroys one of the sessions that the job still serves. The others wait for the workers' disks. */
const destroyOne = (job: SharedProcess) =>
  withSessions<string>(
    job,
    `const { user } = await Promise.any(ids.map((id) => call("get", id)));
    await call("destroy", user);
    return user;`,
  );

test("all sessions return after the workers and then the job process have stopped", async () => {
  const { job, restart } = await withoutWorkers();
  await stop([job]);
  const { missing, warnings } = await restart();
  expect(missing).toEqual([]);
  expect(await warnings()).toBe("");
});

test("only the session that the job process destroyed without the workers stays gone", async () => {
  const { job, restart } = await withoutWorkers();
  const destroyed = await destroyOne(job);
  await stop([job]);
  expect((await restart()).missing).toEqual([destroyed]);
});

test("the workers warn if the job process was killed, and the destroyed session stays gone", async () => {
  const { job, restart } = await withoutWorkers();
  const destroyed = await destroyOne(job);
  job.signal("SIGKILL");
  await job.exited;
  const { missing, warnings } = await restart();
  expect(missing).toContain(destroyed);
  await expect.poll(warnings).toContain("to the attic of");
});

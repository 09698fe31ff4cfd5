/** Locks in real processes: failed attempts, holders that end, and contention. */
import { expect, onTestFinished, test } from "vitest";
import { Cluster } from "../support/processes/node-process.ts";
import { startFolderStore } from "../support/servers/test-store.ts";
import { SharedProcess } from "../support/shared-process.ts";

async function twoProcesses() {
  const { url, stop } = await startFolderStore();
  const cluster = new Cluster(url);
  onTestFinished(() => cluster.end().then(stop));
  // The lease outlasts the pause, so the paused process executes the requests that have timed out.
  const options = { coordination: url, partitions: 8, leaseMs: 60_000, requestDeadlineMs: 1_000 };
  const start = () => cluster.add(new SharedProcess(options)).ready();
  return [await start(), await start()] as const;
}

const forEachLock = (code: string) =>
  `return Promise.all(Array.from({ length: 20 }, async (_, i) => { ${code} }))`;
const isFree = forEachLock(
  `return (await cache.lock("job " + i, { ttl: "25h", wait: "30s" })) !== undefined`,
);

test("a lock whose attempt was aborted is free for the next attempt", async () => {
  const [one] = await twoProcesses();
  const results = await one.run(
    forEachLock(`
    const caller = new AbortController();
    const attempt = cache.lock("job " + i, { ttl: "25h", signal: caller.signal });
    caller.abort();
    return [await attempt.catch(({ code }) => code), (await cache.lock("job " + i, { ttl: "25h" })) !== undefined];`),
  );
  expect(results).toEqual(Array(20).fill(["ABORTED", true]));
});

test("a lock whose attempt timed out during a peer's long pause is released after that pause", async () => {
  const [one, peer] = await twoProcesses();
  peer.signal("SIGSTOP");
  const codes = await one.run(
    forEachLock(`return cache.lock("job " + i, { ttl: "25h", timeout: "200ms" }).catch(({ code }) => code)`),
  );
  // Each of these takes a deadline, so the first releases time out too.
  for (let i = 0; i < 3; i++) await one.run(`await cache.set("other", 1).catch(() => {})`);
  peer.signal("SIGCONT");
  expect([codes, await peer.run(isFree)]).toEqual([
    Array(20).fill("DEADLINE_EXCEEDED"),
    Array(20).fill(true),
  ]);
});

test.each([
  ["process.exit()", "process.exit(0)"],
  ["a signal without a listener", 'process.kill(process.pid, "SIGTERM")'],
  [
    "a signal that its listener raises again",
    'process.once("SIGTERM", () => process.kill(process.pid, "SIGTERM")); process.kill(process.pid, "SIGTERM")',
  ],
])("withLock releases its lock when the process ends by %s", async (_, ending) => {
  const [one, peer] = await twoProcesses();
  await one.run(
    forEachLock(`
    const { setTimeout } = process.getBuiltinModule("node:timers/promises");
    await new Promise((started) => {
      const work = ({ signal }) => { started(); return setTimeout(1e9, 0, { signal }); };
      cache.withLock("job " + i, work, { ttl: "25h" }).catch(() => {});
    });`),
  );
  await one.run(`setTimeout(() => { ${ending} })`);
  await one.exited;
  expect(await peer.run(isFree)).toEqual(Array(20).fill(true));
});

test("a process that takes a lock in a loop lets another process have it", async () => {
  const [one, peer] = await twoProcesses();
  const looping = one.run(`
    while (!seen.isDone) await cache.withLock("job", async () => {
      say("looping");
      await new Promise((resolve) => setTimeout(resolve, 50));
      seen.isDone = (await cache.increment("rounds")) >= 100;
    }, { wait: "1m" });`);
  await one.said("looping");
  for (let i = 0; i < 5; i++) await peer.run(`await cache.withLock("job", () => {}, { wait: "1m" })`);
  expect(await peer.run('return cache.get("rounds")')).toBeLessThan(100);
  await peer.run('await cache.set("rounds", 100)');
  await looping;
});

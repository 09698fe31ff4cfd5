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

test.each(["SIGTERM", "SIGINT", "SIGHUP"] as const)(
  "%s without a listener releases the lock of work that ignores its signal, once that work can't run",
  async (signal) => {
    const [one, peer] = await twoProcesses();
    await one.run(`
      const work = async () => {
        for (say("working"); ; await new Promise(setImmediate)) {
          if ((await cache.get("holder").catch(() => {})) === "peer") say("overlap");
        }
      };
      void cache.withLock("job", work, { ttl: "25h" });`);
    await one.said("working");
    const next = peer.run(`await cache.withLock("job", () => cache.set("holder", "peer"), { wait: "20s" })`);
    one.signal(signal);
    await next;
    expect([await one.exited, one.stdout.includes("overlap")]).toEqual([{ code: null, signal }, false]);
  },
);

test("SIGTERM keeps the lock of work that continues in a child process, and releases a later one", async () => {
  const [one, peer] = await twoProcesses();
  const pid = await one.run<number>(`
    const { spawn } = process.getBuiltinModule("node:child_process");
    const hold = (name, start) => new Promise((started) => {
      cache.withLock(name, () => new Promise(() => started(start())), { ttl: "25h" });
    });
    const pid = await hold("backup", () => spawn("sleep", ["600"], { stdio: "ignore" }).pid);
    await hold("later", () => {});
    return pid;`);
  onTestFinished(() => void process.kill(pid));
  one.signal("SIGTERM");
  await one.exited;
  const take = (name: string) =>
    peer.run(`return cache.withLock("${name}", () => "free").catch(({ code }) => code)`);
  expect([await take("backup"), await take("later")]).toEqual(["LOCK_HELD", "free"]);
});

test("SIGTERM releases a lock that a waiter of the same process has taken since the signal", async () => {
  const [one, peer] = await twoProcesses();
  await one.run(`
    const { once } = process.getBuiltinModule("node:events");
    const options = { ttl: "25h", wait: "1m" };
    await new Promise((started) => {
      cache.withLock("job", ({ signal }) => (started(), once(signal, "abort")), options).catch(() => {});
    });
    cache.withLock("job", () => new Promise(() => {}), options).catch(() => {});`);
  one.signal("SIGTERM");
  await one.exited;
  expect(await peer.run(`return cache.withLock("job", () => "free")`)).toBe("free");
});

test("process.exit() releases the locks that withLock has only just asked for", async () => {
  const [one, peer] = await twoProcesses();
  await one.run(`setTimeout(() => {
    for (let i = 0; i < 20; i++) void cache.withLock("job " + i, () => {}, { ttl: "25h" });
    process.exit(0);
  })`);
  await one.exited;
  expect(await peer.run(isFree)).toEqual(Array(20).fill(true));
});

test("work that blocks the event loop for longer than the ttl keeps its lock", async () => {
  const [one, peer] = await twoProcesses();
  const holding = one.run(`
    return cache.withLock("job", async ({ signal }) => {
      say("working");
      process.getBuiltinModule("node:child_process").execFileSync("sleep", ["7"]);
      await new Promise((resolve) => setTimeout(resolve, 200));
      await cache.set("job's result", "stored");
      return signal.aborted;
    }, { ttl: "4s" });`);
  await one.said("working");
  const next = peer.run(`return cache.withLock("job", () => cache.get("job's result"), { wait: "1m" })`);
  expect(await Promise.all([next, holding])).toEqual(["stored", false]);
});

test("a process that hangs inside withLock loses the lock", async () => {
  const [one, peer] = await twoProcesses();
  await one.run(`
    const hang = () => { say("working"); block(Infinity); };
    setTimeout(async () => {
      for (;;) await cache.withLock("job", hang, { ttl: "500ms", wait: "1m" }).catch(() => {});
    });`);
  await one.said("working");
  expect(await peer.run(`return cache.withLock("job", () => "taken", { wait: "1m" })`)).toBe("taken");
  await one.kill();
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

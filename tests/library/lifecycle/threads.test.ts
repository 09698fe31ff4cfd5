/** A process that uses the cache in several threads, or runs several nodes, loses nothing when it ends. */
import { mkdtempSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import type { StatusReport } from "../../../src/index.ts";
import { type Backend, folder, postgres } from "../../support/servers/test-store.ts";
import { SharedProcess } from "../../support/shared-process.ts";
import { ThreadsApp } from "./threads-app.ts";

const entries = 300;
const keys = `Array.from({ length: ${entries} }, (_, i) => "key:" + i)`;
const fill = `await Promise.all(${keys}.map((key) => cache.set(key, 1)))`;
const count = `return (await cache.getMany(${keys})).size`;
const status = "return cache.status()";

const inMain = (code: string) => (app: ThreadsApp) => app.send(JSON.stringify([0, 0, code]));
const endings = {
  "an empty event loop": inMain("process.stdin.destroy()"),
  "process.exit()": inMain("process.exit()"),
  "an uncaught exception": inMain("setImmediate(() => { throw new Error('uncaught') })"),
  SIGTERM: (app: ThreadsApp) => app.signal("SIGTERM"),
  SIGKILL: (app: ThreadsApp) => app.signal("SIGKILL"),
};
type Ending = keyof typeof endings;

async function end(app: ThreadsApp, ending: Ending): Promise<void> {
  endings[ending](app);
  await app.exited;
}

async function clusterOn(backend: Backend, shared: object = {}) {
  const store = await backend.start();
  onTestFinished(() => store.stop());
  const options = { coordination: store.url, ...shared };
  const track = <P extends ThreadsApp | SharedProcess>(program: P): P => {
    onTestFinished(async () => void (await program.kill()));
    return program;
  };
  return {
    startApp: (more: object = {}, launcher?: string[]) =>
      track(new ThreadsApp({ ...options, ...more }, launcher)),
    startPeer: () => track(new SharedProcess(options)).ready(),
  };
}

/** Resolves with the number of members once no partition is moving or lacks a replica. */
async function settled(peer: SharedProcess, members?: number): Promise<number> {
  let report!: StatusReport;
  const isSettled = async () => {
    report = await peer.run<StatusReport>(status);
    const isComplete = report.members.length === (members ?? report.members.length);
    return isComplete && report.moving_partitions + report.under_replicated_partitions === 0;
  };
  await expect.poll(isSettled).toBe(true);
  return report.members.length;
}

function dataFolder(): { dir: string } {
  const dir = mkdtempSync(join(tmpdir(), "ringcache-threads-"));
  onTestFinished(() => rmSync(dir, { recursive: true, force: true }));
  return { dir };
}

describe.each([
  ["the main thread and then three workers", [[0], [1, 2, 3]]],
  ["three workers that start together", [[1, 2, 3]]],
])("a cache is used by %s", (_, groups) => {
  test.each<[Ending, string, Backend]>([
    ...Object.keys(endings).map((ending): [Ending, string, Backend] => [
      ending as Ending,
      folder.name,
      folder,
    ]),
    ["an empty event loop", postgres.name, postgres],
    ["SIGKILL", postgres.name, postgres],
  ])("after %s, another process has all entries, on %s", async (ending, _, backend) => {
    const { startApp, startPeer } = await clusterOn(backend);
    const app = startApp();
    for (const threads of groups) await app.open(...threads);
    const peer = await startPeer();
    await peer.fill(entries);
    await end(app, ending);
    expect(await peer.count(entries)).toBe(entries);
    expect(app.stderr).not.toContain("Warning");
  });
});

describe("workers that use the main thread's node", () => {
  test("add no member, and need no replicas when several processes stop together", async () => {
    const { startApp, startPeer } = await clusterOn(folder, { backups: 0 });
    const apps = [startApp(), startApp(), startApp()];
    await Promise.all(apps.map((app) => app.open(0).then(() => app.open(1))));
    const peer = await startPeer();
    await apps[0]!.run(1, fill);
    expect(await settled(peer)).toBe(4);
    await Promise.all(apps.map((app) => end(app, "SIGTERM")));
    expect(await peer.count(entries)).toBe(entries);
  });

  test.each([
    ["node", () => ({ node: "fixed" })],
    ["data", () => ({ data: dataFolder() })],
    ["node and data", () => ({ node: "fixed", data: dataFolder() })],
  ])("can share its options %s", async (_, optionsOf) => {
    const { startApp, startPeer } = await clusterOn(folder);
    const app = startApp(optionsOf());
    await app.open(0);
    await app.open(1, 2);
    const peer = await startPeer();
    await app.run(1, fill);
    expect(await settled(peer)).toBe(2);
    await end(app, "SIGKILL");
    expect([await peer.count(entries), app.stderr]).toEqual([entries, ""]);
  });

  test("keep working in the only process after the main thread has closed its cache", async () => {
    const app = (await clusterOn(folder)).startApp();
    await app.open(0);
    await app.open(1, 2);
    await app.run(0, "await cache.close()");
    await app.run(1, fill);
    expect(await app.run(2, count)).toBe(entries);
    await expect.poll(async () => (await app.run<StatusReport>(2, status)).members).toHaveLength(2);
    await app.run(1, "await cache.close()");
    expect([await app.run(2, count), app.stderr]).toEqual([entries, ""]);
  });

  test("include pino's transport, in which a preloaded module opens the cache", async () => {
    const { startApp, startPeer } = await clusterOn(folder, { backups: 0 });
    const preload = new URL("threads-preload.mjs", import.meta.url).href;
    const app = startApp({}, ["sh", "-c", `OPTIONS="$2" NODE_OPTIONS=--import=${preload} exec "$0" "$@"`]);
    const peer = await startPeer();
    // pino resolves a name from its caller's file, which evaluated code doesn't have.
    const transport = { target: createRequire(import.meta.url).resolve("pino-pretty") };
    await app.run(0, `(await import("pino")).pino(${JSON.stringify({ transport })}).info("logged")`);
    await app.until(() => app.stdout.includes("logged") || undefined, "the log line", 60_000);
    expect(app.stdout.match(/preloaded/g)).toHaveLength(2);
    await peer.fill(entries);
    expect(await settled(peer)).toBe(2);
    await end(app, "an empty event loop");
    expect([await app.exited, app.stderr]).toEqual([{ code: 0, signal: null }, ""]);
    expect(await peer.count(entries)).toBe(entries);
  });
});

describe("workers that use the cache before the main thread", () => {
  const create = `globalThis.cache = (await import("ringcache")).sharedCache(options)`;
  const destroyPool = "await Promise.all([...workers.values()].map((worker) => worker.terminate()))";

  test.each([folder, postgres])("lose nothing when their pool is destroyed, on $name", async (backend) => {
    const app = (await clusterOn(backend)).startApp();
    await app.run(0, create);
    await Promise.all([1, 2, 3].map((thread) => app.run(thread, `${create}; ${fill}`)));
    await app.run(0, destroyPool);
    expect([await app.run(0, count), app.stderr]).toEqual([entries, ""]);
  });

  test("start a cache that the main thread creates later, and lose nothing once it is ready", async () => {
    const app = (await clusterOn(folder)).startApp();
    await app.open(1, 2, 3);
    await app.run(1, fill);
    await app.run(0, create);
    await expect.poll(async () => (await app.run<StatusReport>(1, status)).members).toHaveLength(4);
    await app.run(0, `await cache.bindToProcess(); ${destroyPool}`);
    expect(await app.run(0, count)).toBe(entries);
  });

  test("work while the main thread is blocked, waiting for them", async () => {
    const app = (await clusterOn(folder)).startApp();
    await app.run(0, create);
    const work = `(async ({ options, done }) => {
      await (await import("ringcache")).sharedCache(options).whenJoined();
      Atomics.store(done, 0, 1);
      Atomics.notify(done, 0);
    })(require("node:worker_threads").workerData)`;
    const outcome = await app.run(
      0,
      `const { Worker } = await import("node:worker_threads");
      const done = new Int32Array(new SharedArrayBuffer(4));
      new Worker(${JSON.stringify(work)}, { eval: true, workerData: { options, done } });
      Atomics.wait(done, 0, 0, 60_000);
      return done[0];`,
    );
    expect(outcome).toBe(1);
  });
});

describe("workers that are members", () => {
  test.each([
    ["is terminated", "await workers.get(1).terminate()"],
    [
      "ends",
      "workers.get(1).postMessage([0, 1, 'process.exit()']); await new Promise((end) => workers.get(1).on('exit', end))",
    ],
  ])("keep the entries of the only process when the first one %s", async (_, ending) => {
    const app = (await clusterOn(folder)).startApp();
    await app.open(1);
    await app.run(1, fill);
    await app.open(2, 3);
    await app.run(0, ending);
    expect([await app.run(2, count), app.stderr]).toEqual([entries, ""]);
  });

  test("lose nothing when four processes are killed one after another", async () => {
    const { startApp, startPeer } = await clusterOn(folder);
    const peer = await startPeer();
    const apps = [startApp(), startApp(), startApp(), startApp()];
    for (const app of apps) await app.open(1, 2);
    await peer.fill(entries);
    for (const [killed, app] of apps.entries()) {
      await settled(peer, 9 - 2 * killed);
      await end(app, "SIGKILL");
      expect(await peer.count(entries)).toBe(entries);
    }
  });
});

test.each<[string, (app: ThreadsApp) => Promise<unknown>]>([
  ["three calls of createCache", (app) => app.run(0, "for (const _ of '123') await open({}, 'createCache')")],
  ["sharedCache and createCache", (app) => app.run(0, "await open(); await open({}, 'createCache')")],
  [
    "two adapters with their own node IDs",
    (app) =>
      app.run(
        0,
        `const { default: driver } = await import("ringcache/unstorage");
        for (const node of ["a", "b"]) await driver({ ...options, node }).getItem("key");`,
      ),
  ],
  ["two workers and then the main thread", (app) => app.open(1, 2).then(() => app.open(0))],
  [
    "workers that ask to be members",
    (app) => app.open(0).then(() => app.run(1, "await open({ role: 'member' })")),
  ],
  [
    "two workers with one data folder",
    (app) => {
      const code = `await open(${JSON.stringify({ data: dataFolder() })})`;
      return Promise.all([app.run(1, code), app.run(2, code)]);
    },
  ],
])("a process with the nodes of %s loses nothing when it is killed", async (_, openNodes) => {
  const { startApp, startPeer } = await clusterOn(folder);
  const app = startApp();
  await openNodes(app);
  const peer = await startPeer();
  await peer.fill(entries);
  expect(await settled(peer)).toBeGreaterThan(2);
  await end(app, "SIGKILL");
  expect(await peer.count(entries)).toBe(entries);
});

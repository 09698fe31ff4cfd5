/** `sharedCache` on each version of Node.js, in Vite's dev server, and beside the adapters and the dashboard. */
import { mkdtempSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { createCache } from "../../src/index.ts";
import { Program } from "../support/processes/node-process.ts";
import { expectScriptToShare, sharedScripts } from "../support/processes/shared-script.ts";
import { startNatsStore, type TestStore } from "../support/servers/test-store.ts";
import { SharedProcess } from "../support/shared-process.ts";
import { installBuild } from "../support/upstream.ts";

const project = mkdtempSync(join(realpathSync(tmpdir()), "ringcache-platforms-"));
let store: TestStore;

function write(name: string, code: string): string {
  writeFileSync(join(project, name), code);
  return join(project, name);
}

beforeAll(async () => {
  installBuild(project);
  write("package.json", '{ "type": "module" }');
  store = await startNatsStore();
});
afterAll(async () => {
  await store?.stop();
  rmSync(project, { recursive: true });
});

/** Runs a module that must end by itself and without a warning, and returns the JSON that it prints. */
async function outputOf(code: string): Promise<unknown> {
  const header = `let threads = 0;
    // Vite's module hooks run in an InternalWorker.
    process.on("worker", ({ constructor }) => constructor.name === "Worker" && threads++);
    const coordination = ${JSON.stringify(store.url)};`;
  const program = new Program([], write("main.js", `${header}\n${code}`));
  onTestFinished(async () => void (await program.kill()));
  expect([await program.exited, program.stderr]).toEqual([{ code: 0, signal: null }, ""]);
  return JSON.parse(program.stdout);
}

test.each([
  { format: "esm", file: "script.mjs", ending: "an empty event loop" },
  { format: "cjs", file: "script.cjs", ending: "process.exit()" },
] as const)("$file shares values and hands over after $ending", async ({ format, file, ending }) => {
  const command = [process.execPath, write(file, sharedScripts[format])];
  await expectScriptToShare({ command, coordination: store.url, ending });
});

test.each([
  { kind: "external", noExternal: [], reloads: 20 },
  { kind: "evaluated again too", noExternal: ["ringcache"], reloads: 2 },
])(
  "hot reloads in Vite's dev server keep one node, if the package is $kind",
  async ({ noExternal, reloads }) => {
    write(
      "cache.js",
      `import { sharedCache } from "ringcache";
    export const cache = sharedCache({ coordination: "${store.url}", platform: "vite-${reloads}", partitions: 8 });`,
    );
    const output = await outputOf(`
    import { createServer } from ${JSON.stringify(import.meta.resolve("vite"))};
    const vite = await createServer({
      ...{ root: ${JSON.stringify(project)}, configFile: false, logLevel: "warn", appType: "custom" },
      server: { middlewareMode: true, ws: false, watch: null },
      ssr: { noExternal: ${JSON.stringify(noExternal)} },
    });
    const caches = new Set();
    let cache;
    for (let i = 0; i < ${reloads}; i++) {
      vite.moduleGraph.invalidateAll();
      ({ cache } = await vite.ssrLoadModule("/cache.js"));
      caches.add(cache);
      await cache.increment("loads");
    }
    while (cache.peek("loads") === undefined) await cache.get("loads");
    const loads = cache.peek("loads");
    const { members } = await cache.status();
    console.log(JSON.stringify({ caches: caches.size, loads, members: members.length, threads }));
    await vite.close();`);
    expect(output).toEqual({ caches: reloads, loads: reloads, members: 1, threads: 1 });
  },
);

test("a hot reload in Vite is refused a memoized function's name, until it has the option that the error names", async () => {
  for (const [file, option] of [
    ["plain", ""],
    ["redefined", "redefine: true"],
  ]) {
    write(
      `${file}.js`,
      `import { sharedCache } from "ringcache";
      export const cache = sharedCache({ coordination: "${store.url}", platform: "vite-memoize", partitions: 8 });
      export const double = cache.memoize((n) => 2 * n, { name: "${file}", ttl: "1m", ${option} });`,
    );
  }
  const output = await outputOf(`
    import { createServer } from ${JSON.stringify(import.meta.resolve("vite"))};
    const vite = await createServer({
      ...{ root: ${JSON.stringify(project)}, configFile: false, logLevel: "silent", appType: "custom" },
      server: { middlewareMode: true, ws: false, watch: null },
    });
    const results = [];
    for (const file of ["/plain.js", "/plain.js", "/redefined.js", "/redefined.js"]) {
      vite.moduleGraph.invalidateAll();
      results.push(await vite.ssrLoadModule(file).then(({ double }) => double(21), (error) => error.message));
    }
    console.log(JSON.stringify(results));
    await vite.close();`);
  expect(output).toEqual([42, expect.stringContaining("pass redefine: true"), 42, 42]);
});

test("adapters that are given options start the thread, and share its node with sharedCache", async () => {
  const output = await outputOf(`
    import { sharedCache } from "ringcache";
    import { nextCaches } from "ringcache/next";
    import driver from "ringcache/unstorage";
    const options = { coordination, platform: "adapters", partitions: 8 };
    const storage = driver(options);
    const cache = sharedCache(options);
    while (!(await storage.setItem("key", "value").then(() => true, () => false)));
    const threadsOfAdapter = threads;
    const next = new (nextCaches(options).CacheHandler)({});
    await next.set("data", { kind: "FETCH" }, { fetchCache: true });
    const { value } = await next.get("data", { kind: "FETCH" });
    await storage.dispose();
    const stored = cache.namespace("unstorage", { serializer: "bytes" });
    while (stored.peek("key") === undefined) await stored.get("key");
    const item = Buffer.from(stored.peek("key")).toString();
    const { members } = await cache.status();
    console.log(JSON.stringify({ threadsOfAdapter, threads, members: members.length, item, value }));`);
  expect(output).toEqual({
    threadsOfAdapter: 1,
    threads: 1,
    members: 1,
    item: "value",
    value: { kind: "FETCH" },
  });
});

test("an adapter with hooks calls them, on a node of its own that shares entries with sharedCache", async () => {
  const output = await outputOf(`
    import { sharedCache } from "ringcache";
    import driver from "ringcache/unstorage";
    const options = { coordination, platform: "hooks", partitions: 8 };
    const [owned, released] = [[], []];
    const storage = driver({
      ...options,
      onOwn: (partitions) => void owned.push(...partitions),
      onRelease: (partitions) => void released.push(...partitions),
    });
    while (!(await storage.setItem("key", "value").then(() => true, () => false)));
    const threadsOfAdapter = threads;
    const cache = sharedCache(options);
    await cache.bindToProcess();
    await storage.dispose();
    const item = Buffer.from(await cache.namespace("unstorage", { serializer: "bytes" }).get("key")).toString();
    console.log(JSON.stringify({ threadsOfAdapter, owned: owned.length, released: released.length, item }));`);
  expect(output).toEqual({ threadsOfAdapter: 0, owned: 8, released: 8, item: "value" });
});

test.each(["member", "client"])(
  "another node's namespace report includes the reads and near-cache hits of a %s",
  async (role) => {
    const options = { coordination: store.url, platform: `usage-${role}`, partitions: 8 };
    const viewer = await createCache(options);
    onTestFinished(() => viewer.close());
    const child = new SharedProcess({ ...options, role });
    onTestFinished(async () => void (await child.run("await cache.close()").finally(() => child.kill())));
    await child.ready();
    const reads = await child.run<number>(`
      const users = cache.namespace("users");
      await users.set("alice", 1);
      await users.get("nobody");
      for (let reads = 2; ; reads++) {
        await users.get("alice");
        if (/^ringcache_near_hits_total [1-9]/m.test(await cache.metrics())) return reads;
      }`);
    const total = async () =>
      (await viewer.node.namespaceUsage()).namespaces.find(({ namespace }) => namespace === "users")?.total;
    await expect.poll(total).toEqual({ reads, hits: reads - 1, near_hits: 1, misses: 1, stale: 0, loads: 0 });
  },
);

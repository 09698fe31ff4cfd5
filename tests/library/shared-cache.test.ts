/** `sharedCache` in real processes: blocked event loops, dying threads, and every way in which a process ends. */
import { execFile, execFileSync } from "node:child_process";
import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import type { StatusReport } from "../../src/index.ts";
import { LibraryProcess } from "../support/processes/library-process.ts";
import { Program } from "../support/processes/node-process.ts";
import { type Backend, backends, folder, nats, type TestStore } from "../support/servers/test-store.ts";
import { SharedProcess } from "../support/shared-process.ts";

const entries = 1_000;
const keys = Array.from({ length: 32 }, (_, i) => `key:${i}`);
/** Only the script's own state could keep it alive. */
const endOfScript = "process.stdin.destroy()";

async function storeOf(backend: Backend): Promise<TestStore> {
  const store = await backend.start();
  onTestFinished(() => store.stop());
  return store;
}

function spawn({ url }: TestStore, options: object = {}): SharedProcess {
  const child = new SharedProcess({ coordination: url, partitions: 8, ...options });
  onTestFinished(async () => void (await child.kill()));
  return child;
}

async function fleetOf(store: TestStore, count: number): Promise<SharedProcess[]> {
  const fleet = await Promise.all(Array.from({ length: count }, () => spawn(store).ready()));
  await settled(fleet[0]!, count);
  return fleet;
}

async function settled(child: SharedProcess, members: number): Promise<void> {
  const state = async () => {
    const status = await child.run<StatusReport>("return cache.status()");
    return [status.members.length, status.moving_partitions, status.under_replicated_partitions];
  };
  await expect.poll(state).toEqual([members, 0, 0]);
}

/** A file for which a process waits without yielding to its event loop. */
function gate(): { readonly wait: string; open(): void } {
  const parent = mkdtempSync(join(tmpdir(), "ringcache-gate-"));
  onTestFinished(() => rmSync(parent, { recursive: true }));
  const file = join(parent, "open");
  return {
    wait: `say("blocked"); while (!process.getBuiltinModule("node:fs").existsSync(${JSON.stringify(file)})) block(10);`,
    open: () => writeFileSync(file, ""),
  };
}

test("two of three applications block their loops for 8 s: the third writes, reads and moves data, and nobody dies", async () => {
  const store = await storeOf(nats);
  const [third, ...others] = (await fleetOf(store, 3)) as [SharedProcess, SharedProcess, SharedProcess];
  await third.fill(entries);
  await Promise.all(others.map((child) => child.cacheNear(keys)));
  const { wait, open } = gate();
  // The reads follow the block without yielding, and each call was pending during it.
  const blocked = others.map((child) =>
    child.run(`
      const pending = [cache.get("key:100", { timeout: "2s" }), cache.getOrSet("key:101", () => "factory")];
      block(8_000);
      ${wait}
      const keys = ${JSON.stringify(keys)};
      return [keys.map((key) => cache.peek(key) ?? "gone"), await Promise.all([...keys.map((key) => cache.get(key)), ...pending])];`),
  );
  await third.run(`await Promise.all(${JSON.stringify(keys)}.map((key) => cache.set(key, "new")))`);
  const fourth = await spawn(store).ready();
  await Promise.all(others.map((child) => child.said("blocked")));
  expect(await fourth.count(entries)).toBe(entries);
  await settled(third, 4);
  open();
  const expected = [keys.map(() => "gone"), [...keys.map(() => "new"), 100, 101]];
  expect(await Promise.all(blocked)).toEqual([expected, expected]);
  for (const child of [third, ...others]) {
    expect(await child.run("return cache.metrics()")).toContain("\nringcache_near_lost_readers_total 0\n");
    expect((await child.run<string[]>("return seen.events")).join()).not.toMatch(/dead|silent|fenced|gone/);
  }
});

test("when only the node's thread dies, the near cache is never stale, writes in flight are unknown, and a new thread joins", async () => {
  const [victim, other] = (await fleetOf(await storeOf(folder), 3)) as [SharedProcess, SharedProcess];
  await other.fill(entries);
  await victim.cacheNear(keys);
  await victim.run("globalThis.changes = cache.watch({ key: 'watched' }); await changes.next()");
  const { wait, open } = gate();
  const blocked = victim.run(`
    void seen.threads[0].terminate();
    block(50);
    const calls = [cache.set("lost", 1).catch(({ code, outcome }) => [code, outcome]), cache.get("key:100")];
    ${wait}
    const stale = ${JSON.stringify(keys)}.filter((key) => cache.peek(key) !== undefined);
    return [stale, ...(await Promise.all(calls)), (await changes.next()).value];`);
  await victim.said("blocked");
  await other.run(`await Promise.all(${JSON.stringify(keys)}.map((key) => cache.set(key, "new")))`);
  open();
  expect(await blocked).toEqual([[], ["LINK_LOST", "unknown"], 100, { type: "gap" }]);
  await settled(victim, 3);
  await victim.cacheNear(keys);
  expect([await victim.run("return cache.get('key:0')"), await victim.count(entries)]).toEqual([
    "new",
    entries,
  ]);
  expect(await victim.run("return seen.events")).toContain("thread-failed");
  expect(await victim.run("return seen.warnings")).toEqual([expect.stringContaining("thread has died")]);
});

test.each([
  ["before the application has noticed", "block(200); stop()"],
  ["before the next thread starts", "process.once('warning', stop)"],
  ["while the next thread joins", "process.once('worker', stop)"],
])("a signal listener can use the cache if the node's thread has died: signal %s", async (_, when) => {
  const store = await storeOf(folder);
  const [victim, other] = await Promise.all([spawn(store, { node: "victim" }).ready(), spawn(store).ready()]);
  await settled(other, 2);
  await other.fill(entries);
  const results = await victim.run(`
    const signalled = new Promise((resolve) => process.once("SIGTERM", resolve));
    await null;
    const stop = () => process.emit("SIGTERM", "SIGTERM");
    void seen.threads[0].terminate();
    block(50);
    const pending = cache.get("key:100");
    ${when};
    await Promise.all([pending, signalled]);
    await cache.set("last", "written");
    return [await pending, await cache.get("key:101")];`);
  expect(results).toEqual([100, 101]);
  await victim.kill();
  expect([await other.run("return cache.get('last')"), await other.count(entries)]).toEqual([
    "written",
    entries,
  ]);
});

describe("a signal that arrives while the next thread can't reach the coordination store", () => {
  async function signalled() {
    const store = await storeOf(nats);
    const [victim, other] = (await fleetOf(store, 2)) as [SharedProcess, SharedProcess];
    await other.fill(entries);
    await store.terminate();
    await victim.run("await seen.threads[0].terminate()");
    await expect.poll(() => victim.run("return seen.events")).toContain("join-failed");
    await victim.run(`process.once("SIGTERM", () => say("signalled"))`);
    victim.signal("SIGTERM");
    await victim.said("signalled");
    return { store, victim, other };
  }

  test("leaves the cache usable once the store is back, and the node keeps no partitions", async () => {
    const { store, victim, other } = await signalled();
    await store.restart();
    await victim.run("await cache.set('last', 'written', { timeout: '30s' })");
    await expect
      .poll(() =>
        other.run("return (await cache.status()).members.map((member) => member.partitions).sort()"),
      )
      .toEqual([0, 8]);
    await victim.kill();
    expect(await other.run("return cache.get('last')")).toBe("written");
    expect(await other.count(entries)).toBe(entries);
  });

  test("doesn't keep the process alive", async () => {
    const { victim } = await signalled();
    victim.send(JSON.stringify([0, endOfScript]));
    expect(await victim.exited).toEqual({ code: 0, signal: null });
  });
});

test("a thread that dies while bindToProcess waits for a paused member doesn't end that wait", async () => {
  const store = await storeOf(folder);
  const old = await spawn(store).ready();
  await old.fill(entries);
  old.signal("SIGSTOP");
  const next = spawn(store);
  await next.run(`
    seen.bound = cache.bindToProcess().then(() => (seen.isBound = true));
    await cache.whenJoined();
    await cache.status();
    await seen.threads[0].terminate();`);
  await expect.poll(() => next.run("return cache.status()")).toMatchObject({ unowned_partitions: 8 });
  expect(await next.run("return seen.isBound === true")).toBe(false);
  old.signal("SIGCONT");
  await next.run("await seen.bound");
  await old.kill();
  expect(await next.count(entries)).toBe(entries);
});

test("a process that takes over the data folder of a dead thread makes no near cache stale", async () => {
  const store = await storeOf(folder);
  const dir = mkdtempSync(join(tmpdir(), "ringcache-data-"));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const [victim, successor] = [spawn(store, { data: { dir } }), spawn(store, { data: { dir } })];
  await victim.fill(1);
  await successor.run("");
  await victim.cacheNear(["key:0"]);
  const { wait, open } = gate();
  const blocked = victim.run(
    `void seen.threads[0].terminate(); ${wait} return cache.peek("key:0") ?? "gone"`,
  );
  await victim.said("blocked");
  await successor.run("await cache.whenJoined(); await cache.set('key:0', 'new')");
  open();
  expect(await blocked).toBe("gone");
  await Promise.all([victim.kill(), successor.kill()]);
});

describe("two of three processes end at once, and no entry is lost", () => {
  let store: TestStore;
  let survivor: SharedProcess;
  beforeAll(async () => {
    store = await folder.start();
    survivor = await new SharedProcess({ coordination: store.url, partitions: 8 }).ready();
    await survivor.fill(entries);
  });
  afterAll(async () => {
    await survivor.kill();
    await store.stop();
  });

  test.each<readonly [string, string, object]>([
    ["process.exit()", "process.exit(3)", { code: 3, signal: null }],
    ["an uncaught exception", "setImmediate(() => { throw new Error('bug') })", { code: 1, signal: null }],
    ["an empty event loop", endOfScript, { code: 0, signal: null }],
    ...["SIGTERM", "SIGINT", "SIGHUP", "SIGUSR2"].map(
      (signal) => [signal, `process.kill(process.pid, "${signal}")`, { code: null, signal }] as const,
    ),
    [
      "nodemon's SIGUSR2 listener",
      "process.once('SIGUSR2', () => process.kill(process.pid, 'SIGUSR2')); process.kill(process.pid, 'SIGUSR2')",
      { code: null, signal: "SIGUSR2" },
    ],
    [
      "a SIGTERM listener that exits",
      "process.on('SIGTERM', () => process.exit(4)); process.kill(process.pid)",
      { code: 4, signal: null },
    ],
  ])("%s", async (name, ending, exit) => {
    // They join at their first call, without `bindToProcess`.
    const leavers = [spawn(store), spawn(store)];
    await Promise.all(leavers.map((child) => child.count(1)));
    await settled(survivor, 3);
    for (const [i, child] of leavers.entries())
      child.send(
        JSON.stringify([0, `for (let n = 0; n < 50; n++) void cache.set("${name} ${i} " + n, n); ${ending}`]),
      );
    expect(await Promise.all(leavers.map(({ exited }) => exited))).toEqual([exit, exit]);
    expect(await survivor.count(entries)).toBe(entries);
    const written = `let count = 0; for await (const _ of cache.keys({ prefix: "${name} " })) count++; return count`;
    expect(await survivor.run(written)).toBe(100);
    expect(await survivor.run("return seen.events")).not.toContain("peer-process-gone");
  });

  test.each([
    "process.exit()",
    endOfScript,
    "await cache.close(); process.exit()",
    "process.on('SIGTERM', () => process.exit()); process.kill(process.pid)",
  ])("a script whose first call is an unawaited write: %s", async (ending) => {
    const script = spawn(store);
    script.send(JSON.stringify([0, `void cache.set(${JSON.stringify(ending)}, "arrived"); ${ending}`]));
    expect(await script.exited).toEqual({ code: 0, signal: null });
    expect(await survivor.run(`return cache.get(${JSON.stringify(ending)})`)).toBe("arrived");
    expect(await survivor.count(entries)).toBe(entries);
  });

  test.each([
    "process.exit()",
    "setImmediate(() => { throw new Error('bug') })",
    "await cache.close(); process.exit()",
    "process.kill(process.pid)",
  ])("a script's unawaited bulk and compressed writes arrive, in order: %s", async (ending) => {
    const prelude = `
      const bulk = cache.namespace("bulk", { compress: { aboveBytes: 100 } });
      const names = (kind, length = 600) => Array.from({ length }, (_, i) => kind + i);
      const [long, tags] = ["x".repeat(200), names("tagged", 140)];`;
    await survivor.run(`${prelude}
      await bulk.clear();
      await bulk.setMany(names("old").map((key) => [key, 1]));
      await Promise.all(tags.map((tag) => bulk.set(tag, 1, { tags: [tag] })));`);
    const script = await spawn(store).ready();
    const writes = `
      void bulk.setMany(names("new").map((key) => [key, long]));
      void bulk.deleteMany(names("old"));
      void bulk.invalidateTag(tags);
      void bulk.set("replaced", long), void bulk.set("replaced", "short");
      void bulk.set("deleted", long), void bulk.delete("deleted");`;
    script.send(JSON.stringify([0, prelude + writes + ending]));
    await script.exited;
    const found = await survivor.run(`${prelude}
      const valuesOf = async (keys) => [...(await bulk.getMany(keys)).values()];
      const stored = (await valuesOf(names("new"))).filter((value) => value === long).length;
      return [stored, await valuesOf([...names("old"), ...tags, "deleted", "replaced"])];`);
    expect(found).toEqual([600, ["short"]]);
  });

  test("an application that handles SIGHUP keeps its node", async () => {
    const child = await spawn(store).ready();
    await child.run("globalThis.reloads = 0; process.on('SIGHUP', () => say('reload ' + ++reloads))");
    for (const count of [1, 2]) {
      child.signal("SIGHUP");
      await child.said(`reload ${count}`);
    }
    await settled(child, 2);
    await child.run("await cache.close()");
  });
});

test.each(backends)(
  "on $name it starts during an outage, joins afterwards, and can exit during the next one",
  async (backend) => {
    const store = await storeOf(backend);
    await store.terminate();
    const child = spawn(store);
    // A folder that has been replaced by a file needs an operator.
    const refusal = backend === folder ? "COORDINATION_REFUSED" : null;
    expect(await child.run("return cache.bindToProcess().then(() => null, ({ code }) => code)")).toBe(
      refusal,
    );
    expect(await child.run("return cache.getOrSet('key', () => 'from the source')")).toBe("from the source");
    await expect(child.run("await cache.get('key')")).rejects.toMatchObject({ code: refusal ?? "NOT_READY" });
    await store.restart();
    await expect.poll(() => child.run("await cache.set('key', 1); return cache.get('key')")).toBe(1);
    const other = await spawn(store).ready();
    expect(await other.run("return cache.get('key')")).toBe(1);
    await store.terminate();
    child.send(JSON.stringify([0, "void cache.set('key', 2); process.exit(5)"]));
    expect(await child.exited).toEqual({ code: 5, signal: null });
  },
);

test.each(["sharedCache", "createCache"])(
  "%s doesn't report ready while its join waits for an old worker that is blocked",
  async (entryPoint) => {
    const store = await storeOf(folder);
    // Its lease outlasts the pause, as it does when the store is slow to notice.
    const options = { coordination: store.url, partitions: 8, leaseMs: 20_000 };
    const old = await spawn(store, options).ready();
    await old.fill(entries);
    old.signal("SIGSTOP");
    const fresh =
      entryPoint === "sharedCache"
        ? spawn(store, options)
        : await new LibraryProcess({ kind: "cache", options: { ...options, join: "background" } }).ready();
    onTestFinished(async () => void (await fresh.kill()));
    const ready = fresh instanceof SharedProcess ? fresh.ready() : fresh.do("bindToProcess");
    const resumed = new Promise((resolve) => setTimeout(resolve, 5_000)).then(() => old.signal("SIGCONT"));
    await ready;
    await old.kill();
    await resumed;
    const last = `key:${entries - 1}`;
    const found =
      fresh instanceof SharedProcess ? fresh.run(`return cache.get("${last}")`) : fresh.do("get", last);
    expect(await found).toBe(entries - 1);
  },
);

test.each(["its own node", "another process"])(
  "350 unread results of 1 MiB from %s take little memory",
  async (owner) => {
    const store = await storeOf(folder);
    // A busy machine can't transfer 350 MiB in what the pause leaves of the default deadline.
    const options = owner === "its own node" ? {} : { requestDeadlineMs: 30_000 };
    const member = await spawn(store, options).ready();
    const reader =
      owner === "its own node" ? member : await spawn(store, { ...options, role: "client" }).ready();
    const [grownBytes, lengths] = await reader.run<[number, number[]]>(`
    await cache.set("large", "x".repeat(2 ** 20));
    const before = process.memoryUsage.rss();
    const reads = Array.from({ length: 350 }, () => cache.get("large").then(({ length }) => length));
    await new Promise(setImmediate);
    block(2_000);
    const grownBytes = process.memoryUsage.rss() - before;
    return [grownBytes, await Promise.all(reads)];`);
    expect(lengths).toEqual(Array(350).fill(2 ** 20));
    expect(grownBytes).toBeLessThan(175 * 2 ** 20);
  },
);

test("behind unread results, writes of their key keep their order and timeouts, and other writes don't wait", async () => {
  const store = await storeOf(folder);
  const reader = await spawn(store).ready();
  const other = await spawn(store, { role: "client" }).ready();
  const { wait, open } = gate();
  const outcomes = reader.run(`
    await cache.set("large", "x".repeat(2 ** 20));
    const reads = Promise.all(Array.from({ length: 60 }, () => cache.get("large").then(({ length }) => length)));
    const write = cache.set("large", "new");
    const late = cache.set("large", "late", { timeout: "20ms" }).catch(({ code }) => code);
    void cache.set("small", 1);
    // Any other call sends the queued requests.
    void cache.status();
    for (let i = 0; i < 20; i++) await null;
    ${wait}
    await write;
    return [[...new Set(await reads)], await late, await cache.get("large")];`);
  await expect.poll(() => other.run("return cache.get('small')")).toBe(1);
  await other.run("block(50)");
  open();
  expect(await outcomes).toEqual([[2 ** 20], "DEADLINE_EXCEEDED", "new"]);
});

test("the near cache of a suspended machine serves no value that was deleted meanwhile", async () => {
  const store = await storeOf(folder);
  const member = await spawn(store).ready();
  const reader = await spawn(store, { role: "client" }).ready();
  await member.fill(1);
  // The process stops with a valid lease, and its monotonic clock advances by only 2 ms.
  const peeked = reader.run(`
    while (cache.peek("key:0") === undefined) await cache.get("key:0");
    const resumedAtMs = performance.now() + 2;
    performance.now = () => resumedAtMs;
    process.kill(process.pid, "SIGSTOP");
    return cache.peek("key:0");`);
  await expect
    .poll(() => execFileSync("ps", ["-o", "stat=", "-p", `${reader.pid}`], { encoding: "utf8" }))
    .toContain("T");
  await member.run("await cache.delete('key:0')");
  reader.signal("SIGCONT");
  expect(await peeked).toBe(null);
});

describe("a script", () => {
  async function run(
    code: string,
    flags: readonly string[] = [],
  ): Promise<Program & { coordination: string }> {
    const parent = mkdtempSync(join(tmpdir(), "ringcache-script-"));
    onTestFinished(() => rmSync(parent, { recursive: true }));
    const [file, coordination] = [join(parent, "script.mjs"), join(parent, "store")];
    const library = new URL("../../dist/index.js", import.meta.url).href;
    writeFileSync(
      file,
      `import { Embedded, sharedCache } from "${library}";\nconst coordination = process.argv[2];\n${code}`,
    );
    const script = new Program([coordination], file, ["env", `NODE_OPTIONS=${flags.join(" ")}`]);
    expect(await script.exited, script.stderr).toEqual({ code: 0, signal: null });
    return Object.assign(script, { coordination });
  }

  test("that only imports the cache, as a build does, starts no thread and creates nothing", async () => {
    const script = await run(`
      process.on("worker", () => console.log("thread"));
      sharedCache({ coordination }).namespace("users").peek("key");`);
    expect([script.stdout, script.stderr, existsSync(script.coordination)]).toEqual(["", "", false]);
  });

  test("that closes its cache and uses it in one tick starts no thread", async () => {
    const { stdout } = await run(`
      process.on("worker", () => console.log("thread"));
      const cache = sharedCache({ coordination });
      const [, loaded] = await Promise.allSettled([cache.close(), cache.getOrSet("key", () => 1)]);
      console.log(loaded.reason.code);`);
    expect(stdout).toBe("CLOSED\n");
  });

  test("with an embedded cluster ends without close", async () => {
    const { stdout } = await run(`
      const embedded = new Embedded();
      await sharedCache({ coordination: embedded }).set("key", "value");
      console.log(await sharedCache({ coordination: embedded }).get("key"));`);
    expect(stdout).toBe("value\n");
  });

  test("joins when its HTTP server listens", async () => {
    const { stdout } = await run(`
      import { createServer } from "node:http";
      const log = { debug() {}, warn() {}, error() {}, info({ event }) { if (event === "ready") server.close(() => console.log(event)) } };
      sharedCache({ coordination, log });
      const server = createServer(() => {}).listen(0, "127.0.0.1");`);
    expect(stdout).toBe("ready\n");
  });

  test("has one node, however often its module and both builds of the package are evaluated", async () => {
    const commonJs = new URL("../../dist/index.cjs", import.meta.url).href;
    const { stdout, stderr } = await run(`
      const other = await import("${commonJs}");
      const caches = Array.from({ length: 20 }, (_, i) => (i % 2 === 0 ? sharedCache : other.sharedCache)({ coordination }));
      await Promise.all(caches.map((cache) => cache.increment("count")));
      const structured = other.sharedCache({ coordination, serializer: "structured" });
      await structured.set("map", new Map([[1, 2]]));
      const entries = [];
      for await (const [key] of structured.entries()) entries.push(key);
      const { members } = await caches[1].status();
      console.log(JSON.stringify([members.length, await caches[1].get("count"), entries.sort(), caches[1] instanceof other.Cache]));`);
    expect([JSON.parse(stdout), stderr]).toEqual([[1, 20, ["count", "map"], true], ""]);
  });

  test("that may not start threads runs the node on its own event loop, with a warning", async () => {
    const store = await storeOf(nats);
    const { stdout, stderr } = await run(
      `const cache = sharedCache({ coordination: "${store.url}" });
      await cache.set("key", 1);
      console.log(JSON.stringify([await cache.get("key"), cache.peek("key")]));
      await cache.close();`,
      ["--permission", "--allow-fs-read=*", "--allow-net"],
    );
    expect(stdout).toBe("[1,1]\n");
    expect(stderr).toContain("could not start a thread");
  });

  test("doesn't pass its preloaded modules on to the thread", async () => {
    const preload = "--import=data:text/javascript,process.stdout.write(String(1))";
    expect((await run("await sharedCache({ coordination }).set('key', 1)", [preload])).stdout).toBe("1");
  });

  test("in a worker thread exits without a warning", async () => {
    const { stderr } = await run(`
      import { isMainThread, Worker } from "node:worker_threads";
      if (isMainThread) new Worker(new URL(import.meta.url), { argv: [coordination] });
      else await sharedCache({ coordination }).set("key", 1);`);
    expect(stderr).toBe("");
  });
});

test.each(["sharedCache", "createCache", "background"])(
  "%s retains no request's async context, and runs callbacks in their caller's",
  async (entryPoint) => {
    const { url } = await storeOf(folder);
    const args = ["--expose-gc", join(import.meta.dirname, "request-context.mjs"), entryPoint, url];
    const { stdout } = await promisify(execFile)(process.execPath, args, { timeout: 50_000 });
    expect(JSON.parse(stdout)).toEqual({ retained: [], misplaced: [] });
  },
);

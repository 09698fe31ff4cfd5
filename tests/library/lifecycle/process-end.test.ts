/** The library beside an application's own signal and exit listeners, and when a handover can't finish. */
import { spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { folder } from "../../support/servers/test-store.ts";
import { SharedProcess } from "../../support/shared-process.ts";
import { installProject } from "../../support/upstream.ts";

const entries = 200;
const report = "[RINGCACHE_EXIT] RingcacheWarning: the process is ending without a confirmation of at least";
let signalExit: string;

beforeAll(() => {
  const tools = installProject("tests/support/projects/deployment-tools", "process-end");
  signalExit = `const { onExit } = process.getBuiltinModule("module").createRequire("${join(tools, "package.json")}")("signal-exit");`;
}, 600_000);

/** Without replicas, only a handover keeps the entries. A paused peer stays a member for the whole test. */
async function pair(extra = {}, launcher?: string[]) {
  const store = await folder.start();
  onTestFinished(() => store.stop());
  const options = { coordination: store.url, partitions: 8, backups: 0, leaseMs: 30_000, ...extra };
  const peer = await new SharedProcess(options).ready();
  const app = new SharedProcess(options, launcher);
  onTestFinished(async () => void (await Promise.all([app.kill(), peer.kill()])));
  await (await app.ready()).fill(entries);
  return { app, peer, options };
}

const writes = "for (let i = 0; i < 50; i++) void cache.set('last:' + i, i).catch(() => {});";
const countWrites = "return (await cache.getMany(Array.from({ length: 50 }, (_, i) => 'last:' + i))).size";

describe("on SIGTERM while a peer hangs, the application's listener runs, and the handover continues", () => {
  test.each([
    ["while the listener closes its server", "process.stdin.destroy()", { code: 0, signal: null }],
    ["in process.exit()", "process.exit(3)", { code: 3, signal: null }],
    [
      "when the listener raises the signal again",
      "process.kill(process.pid)",
      { code: null, signal: "SIGTERM" },
    ],
  ])("%s", async (_, ending, exit) => {
    const { app, peer } = await pair();
    await app.run(`process.once("SIGTERM", () => { say("listener"); ${ending} })`);
    peer.signal("SIGSTOP");
    app.signal("SIGTERM");
    await app.said("listener");
    peer.signal("SIGCONT");
    expect(await app.exited).toEqual(exit);
    expect(await peer.count(entries)).toBe(entries);
  });
});

test.each(["SIGUSR2", "SIGHUP", "SIGTERM", "SIGINT"] as const)(
  "with signal-exit loaded, %s hands over, and the writes of its handler arrive",
  async (signal) => {
    const { app, peer } = await pair();
    await app.run(`${signalExit} onExit(() => { ${writes} })`);
    app.signal(signal);
    expect([await app.exited, app.stderr]).toEqual([{ code: null, signal }, ""]);
    expect([await peer.count(entries), await peer.run(countWrites)]).toEqual([entries, 50]);
  },
);

test("SIGQUIT hands over if signal-exit was loaded first", async () => {
  const { peer, options } = await pair();
  const app = new SharedProcess(options, ["sh", "-c", 'ulimit -c 0 && exec "$0" "$@"']);
  await app.run(`${signalExit} onExit(() => {}); await cache.bindToProcess()`);
  app.signal("SIGQUIT");
  expect((await app.exited).signal).toBe("SIGQUIT");
  expect(await peer.count(entries)).toBe(entries);
});

test("a listener that later removes all listeners and raises its signal hands over", async () => {
  const { app, peer } = await pair();
  await app.run(
    `process.on("SIGHUP", () => setTimeout(() => process.removeAllListeners("SIGHUP").kill(process.pid, 1)))`,
  );
  app.signal("SIGHUP");
  expect((await app.exited).signal).toBe("SIGHUP");
  expect(await peer.count(entries)).toBe(entries);
});

describe("a process that lives on keeps its cache", () => {
  const members = "return (await cache.status()).members.filter(({ leaving }) => !leaving).length";

  test.for([false, true])(
    "as PID 1 after SIGHUP and SIGUSR2 (signal-exit: %s)",
    async (hasSignalExit, context) => {
      const flags = ["--pid", "--fork", "--kill-child"];
      if (spawnSync("unshare", [...flags, "true"]).status !== 0) flags.push("--map-current-user");
      if (spawnSync("unshare", [...flags, "true"]).status !== 0)
        context.skip("PID namespaces are unavailable");
      const { app } = await pair({}, ["unshare", ...flags]);
      if (hasSignalExit) await app.run(`${signalExit} onExit(() => {})`);
      const pid = Number(readFileSync(`/proc/${app.pid}/task/${app.pid}/children`, "utf8"));
      expect(pid).toBeGreaterThan(1);
      for (const signal of ["SIGHUP", "SIGUSR2"]) {
        process.kill(pid, signal);
        expect(await app.run("return process.pid")).toBe(1);
        expect([await app.count(entries), await app.run(members)]).toEqual([entries, 2]);
      }
    },
  );

  test("after a signal-exit handler has cancelled the exit", async () => {
    const { app } = await pair();
    await app.run(`${signalExit} onExit(() => { say("cancelled"); return true })`);
    app.signal("SIGHUP");
    await app.said("cancelled");
    expect([await app.count(entries), await app.run(members)]).toEqual([entries, 2]);
  });

  test("after it has emitted a signal's event itself", async () => {
    const { app } = await pair();
    await app.run("process.emit('SIGHUP'); process.emit('SIGINT')");
    expect([await app.count(entries), await app.run(members)]).toEqual([entries, 2]);
    await app.run("process.on('SIGINT', () => say('listener')); await null; process.emit('SIGINT')");
    await app.said("listener");
    expect(await app.count(entries)).toBe(entries);
  });

  test("after a SIGINT that its listener ignores", async () => {
    const { app } = await pair();
    await app.run("process.on('SIGINT', () => say('listener'))");
    app.signal("SIGINT");
    await app.said("listener");
    expect(await app.count(entries)).toBe(entries);
  });
});

describe("at exit", () => {
  test.each([
    ["writes", `process.on("exit", () => { ${writes} });`, ""],
    ["exits at once", `process.on("exit", () => process.exit(1));`, writes],
    ["throws", `process.on("exit", () => { throw new Error("bug") });`, writes],
  ])("writes arrive if an earlier exit listener %s", async (_, before, after) => {
    const { peer, options } = await pair();
    const script = new SharedProcess(options);
    await script.run(`${before} await cache.bindToProcess()`);
    script.send(JSON.stringify([0, `setImmediate(() => { ${after} process.exit() })`]));
    await script.exited;
    expect(script.stderr).not.toContain(report);
    expect([await peer.count(entries), await peer.run(countWrites)]).toEqual([entries, 50]);
  });

  test("writes after the node has left are reported", async () => {
    const { app } = await pair();
    app.send(JSON.stringify([0, `${signalExit} onExit(() => { ${writes} }); process.exit()`]));
    await app.exited;
    expect(app.stderr.split(report)).toHaveLength(2);
  });

  test("a first call in an exit listener is reported", async () => {
    const script = new SharedProcess((await pair()).options);
    script.send(JSON.stringify([0, `process.on("exit", () => { ${writes} }); process.exit()`]));
    await script.exited;
    expect(script.stderr).toContain(report);
  });

  test("a failed handover is reported", async () => {
    const { app, peer } = await pair({ drainTimeoutMs: 1_500, hasLogger: false });
    peer.signal("SIGSTOP");
    app.send(JSON.stringify([0, "process.exit()"]));
    await app.exited;
    expect(app.stderr).toMatch(/Raise `drainTimeoutMs`.*before its node has left/s);
  });

  test("a member with a disk keeps its partitions until the exit listeners have run", async () => {
    const dir = mkdtempSync(join(tmpdir(), "ringcache-exit-"));
    onTestFinished(() => rmSync(dir, { recursive: true }));
    const { peer, options } = await pair({ data: { dir } });
    const script = new SharedProcess(options);
    onTestFinished(async () => void (await script.kill()));
    await script.run(
      `process.on("exit", () => { say("listener"); block(60_000) }); await cache.bindToProcess()`,
    );
    script.send(JSON.stringify([0, "process.exit()"]));
    await script.said("listener");
    expect(await peer.run("return (await cache.status()).members.map(({ leaving }) => leaving)")).toEqual([
      false,
      false,
      false,
    ]);
  });

  test("writes to a hung peer are reported", async () => {
    const { peer, options } = await pair();
    const client = await new SharedProcess({ ...options, role: "client", requestDeadlineMs: 500 }).ready();
    peer.signal("SIGSTOP");
    client.send(JSON.stringify([0, `${writes} process.exit()`]));
    await client.exited;
    expect(client.stderr).toContain(report);
  });

  test("writes of a cache that can't join are reported", async () => {
    const script = new SharedProcess({ coordination: join(import.meta.filename, "store"), hasLogger: false });
    script.send(JSON.stringify([0, `${writes} process.exit()`]));
    await script.exited;
    expect(script.stderr).toContain(`${report} 50 writes`);
  });

  test("unawaited writes of createCache are reported", async () => {
    const { options } = await pair();
    const script = new SharedProcess(options);
    const client = JSON.stringify({ ...options, role: "client" });
    script.send(
      JSON.stringify([
        0,
        `cache = await (await import("ringcache")).createCache(${client}); ${writes} process.exit()`,
      ]),
    );
    await script.exited;
    expect(script.stderr).toContain(`${report} 50 writes`);
  });
});

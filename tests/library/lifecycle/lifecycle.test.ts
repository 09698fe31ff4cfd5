/** Applications that start, stop and are replaced. */
import { execFile } from "node:child_process";
import cluster from "node:cluster";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, onTestFinished, test, vi } from "vitest";
import { createCache } from "../../../src/index.ts";
import { fileOf, ownNats, startApp } from "../../support/processes/application.ts";
import { Cluster } from "../../support/processes/node-process.ts";
import { startNatsServer } from "../../support/servers/nats.ts";

test.each([
  ["no listener", undefined, "SIGTERM", 1, { code: null, signal: "SIGTERM" }],
  ["no listener, and two caches", undefined, "SIGINT", 2, { code: null, signal: "SIGINT" }],
  ["a listener that exits", "exit", "SIGTERM", 1, { code: 3, signal: null }],
  ["a listener that exits, and two caches", "exit", "SIGINT", 2, { code: 3, signal: null }],
  ["a listener that raises the signal again", "raise", "SIGTERM", 1, { code: null, signal: "SIGTERM" }],
  ["a slow listener that still uses the cache", "graceful", "SIGINT", 1, { code: 0, signal: null }],
] as const)("a process with %s hands over before it ends", async (_, shutdown, signal, caches, exit) => {
  // Without replicas, only a handover keeps the entries.
  const options = { coordination: (await ownNats()).url, backups: 0 };
  const old = await startApp({ ...options, shutdown, caches });
  await old.ask("fill");
  const next = await startApp(options);
  old.program.signal(signal);
  expect(await old.program.exited, old.program.stderr).toEqual(exit);
  expect(await next.ask("count")).toBe(1_000);
  expect(await next.ask("get/farewell")).toBe(shutdown === "graceful" ? signal : null);
});

test("the last processes of a cluster end together, without waiting for a successor", async () => {
  const options = { coordination: (await ownNats()).url, drainTimeoutMs: 3_600_000 };
  const apps = [await startApp(options), await startApp(options)];
  for (const { program } of apps) program.signal("SIGTERM");
  for (const { program } of apps) expect((await program.exited).signal).toBe("SIGTERM");
});

test("without NATS a process doesn't wait for a handover that can't happen", async () => {
  const nats = await ownNats();
  const options = { coordination: nats.url, drainTimeoutMs: 3_600_000 };
  const [{ program }] = [await startApp(options), await startApp(options)];
  await nats.kill();
  program.signal("SIGTERM");
  expect((await program.exited).signal).toBe("SIGTERM");
});

test("a mount that was never used doesn't keep the process alive after its server has closed", async () => {
  const script = `
    import { createServer } from "node:http";
    import { createCache } from "ringcache";
    import driver from "ringcache/unstorage";
    const nats = ${JSON.stringify((await ownNats()).url)};
    driver({ coordination: nats });
    const server = createServer(() => {}).listen(0, "127.0.0.1");
    const observer = await createCache({ coordination: nats, role: "client" });
    await observer.node.ring.waitForNodes(1);
    await observer.close();
    server.close();`;
  const args = ["--input-type=module", "--eval", script];
  const run = promisify(execFile)(process.execPath, args, {
    cwd: fileOf("."),
    timeout: 90_000,
    killSignal: "SIGKILL",
  });
  expect(await run).toEqual({ stdout: "", stderr: "" });
});

test("a node:cluster worker reports that it is ready, and can then replace the old one", async () => {
  const options = { coordination: (await ownNats()).url };
  const old = await startApp(options);
  await old.ask("fill");
  cluster.setupPrimary({
    exec: fileOf("app.mjs"),
    args: [JSON.stringify(options)],
    execArgv: [],
    silent: true,
  });
  const worker = cluster.fork();
  onTestFinished(() => void worker.process.kill("SIGKILL"));
  const listening = once(worker, "listening");
  expect((await once(worker, "message"))[0]).toBe("ready");
  await old.program.kill();
  const [{ port }] = await listening;
  expect(await (await fetch(`http://127.0.0.1:${port}/count`)).json()).toBe(1_000);
});

test("an application that starts while the only server restarts doesn't take the server's id or lose its data", async () => {
  const nats = await ownNats();
  const servers = new Cluster(nats.url);
  const data = mkdtempSync(join(tmpdir(), "ringcache-server-"));
  onTestFinished(() => servers.end().then(() => rmSync(data, { recursive: true })));
  const server = await servers.start("node-1", { args: ["--data", data] });
  await (await startApp({ coordination: nats.url, role: "client" })).ask("fill");
  await server.terminate();
  const cache = await createCache({ coordination: nats.url });
  onTestFinished(() => cache.close());
  await servers.start("node-1", { args: ["--data", data] });
  expect((await cache.getMany(Array.from({ length: 1_000 }, (_, i) => `key ${i}`))).size).toBe(1_000);
});

test("with a background join an application starts while NATS is down, falls back, and joins later", async () => {
  const nats = await ownNats();
  await nats.terminate();
  const [app, stopped] = await Promise.all(
    [1, 2].map(() => startApp({ coordination: nats.url, join: "background", requestDeadlineMs: 500 })),
  );
  expect(await app!.ask("load/a")).not.toBe(await app!.ask("load/a"));
  expect(await app!.ask("get/a")).toBe("NOT_READY");
  await expect.poll(() => app!.program.stderr).toContain("has not joined its cluster");
  stopped!.program.signal("SIGTERM");
  expect((await stopped!.program.exited).signal).toBe("SIGTERM");
  await nats.restart();
  expect(await app!.ask("joined")).toBe("node-1");
  await expect.poll(async () => (await app!.ask("load/a")) === (await app!.ask("get/a"))).toBe(true);
});

test("calls made before a background join wait for it, keep their order and are counted", async () => {
  const nats = await ownNats();
  await nats.terminate();
  const warnings = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  const near = { maxMemory: "1mb" };
  const cache = await createCache({
    coordination: nats.url,
    join: "background",
    near,
    requestDeadlineMs: 60_000,
  });
  onTestFinished(() => cache.close().then(() => warnings.mockRestore()));
  const users = cache.namespace("users");
  expect(() => cache.node).toThrow("has not joined");
  expect(await users.getOrSet("a", () => 0)).toBe(0);
  await expect(users.getOrSet("a", () => 0, { forceFresh: true })).rejects.toMatchObject({
    code: "NOT_READY",
  });
  expect([...(await users.getOrSetMany(["a"], () => [["a", 0]]))]).toEqual([["a", 0]]);
  await expect(users.getOrSet("a", () => 0, { whenUnavailable: "throw" })).rejects.toMatchObject({
    code: "NOT_READY",
    cause: { code: "COORDINATION_UNAVAILABLE" },
  });
  const changes = cache.watch();
  const early = [
    users.set("a", 1),
    users.increment("a"),
    users.get("a"),
    cache.invalidateTag("tag"),
    changes.next(),
  ];
  const none = cache.keys({ prefix: "none" }).next();
  const limited = [0, 0.5].map((tolerance) => cache.rateLimit("ip", { limit: 1, window: "1h", tolerance }));
  await nats.restart();
  expect(await Promise.all(limited)).toMatchObject([{ allowed: true }, { allowed: false }]);
  expect(await Promise.all(early)).toEqual([
    undefined,
    2,
    2,
    undefined,
    { done: false, value: { type: "gap" } },
  ]);
  expect(await none).toMatchObject({ done: true });
  await changes.return!();
  await expect.poll(() => users.get("a").then(() => users.peek("a"))).toBe(2);
  expect(cache.node.namespaces.of("users")).toMatchObject({ loads: 2, unstored: 2 });
  expect(warnings).toHaveBeenCalledTimes(1);
});

test("a background join refuses invalid options at once, reports a refusal by NATS, and can be closed", async () => {
  for (const invalid of [{ coordination: "http://nats" }, { leaseMs: -1 }, { near: {} }, { join: "later" }]) {
    const created = createCache({ join: "background", ...(invalid as object) });
    await expect(created).rejects.toMatchObject({ code: "OPTION_INVALID" });
  }
  const nats = await startNatsServer({ args: ["--user", "ops", "--pass", "right"] });
  const warnings = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  onTestFinished(() => nats.stop().then(() => warnings.mockRestore()));
  const cache = await createCache({
    coordination: `nats://ops:wrong@127.0.0.1:${nats.port}`,
    join: "background",
  });
  await expect(cache.whenJoined()).rejects.toMatchObject({ code: "COORDINATION_REFUSED" });
  await expect(cache.get("a")).rejects.toMatchObject({ code: "COORDINATION_REFUSED" });
  expect(await cache.getOrSet("a", () => 1)).toBe(1);
  await cache.close();
  await expect(cache.getOrSet("a", () => 1)).rejects.toMatchObject({ code: "CLOSED" });

  // A client waits for a member, which never comes.
  const url = `nats://ops:right@127.0.0.1:${nats.port}`;
  const client = await createCache({
    coordination: url,
    join: "background",
    role: "client",
    startTimeoutMs: 3_600_000,
  });
  expect(await client.getOrSet("a", () => 1)).toBe(1);
  const pending = client.get("a", { timeout: 600 }).catch((error) => error.code);
  await client.close();
  expect(await pending).toBe("CLOSED");
});

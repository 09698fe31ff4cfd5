/** Deployments by PM2, and of a Nitro server that follows the recipe. */
import { execFile } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { createCache } from "../../../src/index.ts";
import { HttpClient } from "../../support/clients/http-client.ts";
import { expectEntries, writeEntries } from "../../support/clients/numbered-entries.ts";
import { freePort } from "../../support/free-port.ts";
import { fileOf, onceCached, ownNats, startApplication } from "../../support/processes/application.ts";
import { recipe } from "../../support/recipes.ts";
import { inlineCommand, Shell } from "../../support/runbook.ts";
import { startNatsServer } from "../../support/servers/nats.ts";
import { backends } from "../../support/servers/test-store.ts";
import { installBuild, installProject, root } from "../../support/upstream.ts";

let folder: string;
beforeAll(() => {
  folder = installProject("tests/support/projects/deployment-tools", "deployments");
}, 600_000);

const run = promisify(execFile);

test.each([
  ...backends.map((backend) => ({ ...backend, flags: [], entryPoint: "createCache" })),
  { ...backends[0]!, flags: ["--wait-ready"], entryPoint: "createCache" },
  { ...backends[0]!, flags: [], entryPoint: "sharedCache" },
  { ...backends[1]!, name: "a data folder", flags: [], entryPoint: "sharedCache" },
])(
  "`pm2 reload` of three workers keeps all entries, with $entryPoint, $name and flags $flags",
  async ({ name, start, flags, entryPoint }) => {
    const [store, port] = [await start(), await freePort()];
    onTestFinished(() => store.stop());
    const home = mkdtempSync(join(tmpdir(), "pm2-"));
    // PM2 would look for updates otherwise.
    const env = {
      ...process.env,
      PM2_HOME: home,
      PM2_DISCRETE_MODE: "true",
      PM2_DISABLE_VERSION_CHECK: "true",
    };
    const pm2 = (...args: string[]) =>
      run(process.execPath, [join(folder, "node_modules/pm2/bin/pm2"), ...args], { env });
    const pids = async (): Promise<number[]> =>
      JSON.parse((await pm2("jlist")).stdout).map(({ pid }: { pid: number }) => pid);
    onTestFinished(() => pm2("kill").then(() => rmSync(home, { recursive: true })));
    const data = name === "a data folder" ? { dir: join(home, "data") } : undefined;
    await pm2(
      "start",
      fileOf("app.mjs"),
      "-i",
      "3",
      ...flags,
      "--",
      JSON.stringify({ coordination: store.url, port, entryPoint, data }),
    );
    const ask = async (route: string) =>
      await (await fetch(`http://127.0.0.1:${port}/${route}`, { headers: { connection: "close" } })).json();
    await expect.poll(() => ask("fill")).toBe(1_000);
    for (let round = 0; round < 2; round++) {
      const before = await pids();
      await pm2("reload", "app");
      expect((await pids()).filter((pid) => !before.includes(pid))).toHaveLength(3);
      // PM2 stops waiting for a slow worker to listen.
      expect(await vi.waitFor(() => ask("count"), 30_000)).toBe(1_000);
    }
    if (entryPoint === "sharedCache") expect(await ask("near")).toEqual({ value: "key 0", warnings: [] });
    if (data === undefined) return;
    await pm2("stop", "app");
    await pm2("start", "app");
    expect(await vi.waitFor(() => ask("count"), 30_000)).toBe(1_000);
  },
);

test("the supplied PM2 file waits for a late NATS, and the manual's reload keeps every value", async () => {
  const dir = mkdtempSync(join(tmpdir(), "pm2-"));
  const shell = new Shell(dir);
  const [natsPort, ...ports] = [await freePort(), await freePort(), await freePort(), await freePort()];
  Object.assign(shell.env, {
    ...{ PM2_HOME: join(dir, "home"), PM2_DISCRETE_MODE: "true", PM2_DISABLE_VERSION_CHECK: "true" },
    PATH: `${join(folder, "node_modules/.bin")}:${shell.env.PATH}`,
    RINGCACHE_NATS: `nats://127.0.0.1:${natsPort}`,
  });
  onTestFinished(() => shell.run("pm2 kill").then(() => rmSync(dir, { recursive: true })));
  // The supplied file, on free ports.
  mkdirSync(join(dir, "deploy"));
  writeFileSync(
    join(dir, "deploy/ecosystem.config.cjs"),
    `module.exports = require(${JSON.stringify(join(root, "deploy/ecosystem.config.cjs"))});
    for (const [i, { env }] of module.exports.apps.entries())
      Object.assign(env, { RINGCACHE_HTTP: "127.0.0.1:" + ${JSON.stringify(ports)}[i], RINGCACHE_REDIS: "127.0.0.1:0" });`,
  );
  const processes = async (): Promise<{ pid: number; pm2_env: { restart_time: number } }[]> =>
    JSON.parse(await shell.succeed("pm2 jlist"));
  await shell.succeed("pm2 ping");
  const started = shell.succeed("pm2 start deploy/ecosystem.config.cjs");
  await expect.poll(async () => (await processes())[0]?.pm2_env.restart_time).toBeGreaterThan(0);
  const nats = await startNatsServer({ port: natsPort });
  // Without NATS, the nodes would stop only after their drain timeout.
  onTestFinished(() => shell.run("pm2 kill").then(() => nats.stop()));
  await started;
  for (const port of ports)
    await expect.poll(async () => (await fetch(`http://127.0.0.1:${port}/ready`)).status).toBe(200);

  const node = { http: new HttpClient(ports[0]!) };
  onTestFinished(() => node.http.close());
  await writeEntries(node, 1);
  const before = (await processes()).map(({ pid }) => pid);
  await shell.succeed(inlineCommand("operations/upgrading.md", "Rolling restarts", "PM2_CONCURRENT_ACTIONS"));
  expect((await processes()).filter(({ pid }) => pid !== 0 && !before.includes(pid))).toHaveLength(3);
  await expectEntries(node, 1);
});

test("a Nitro server that has had no request takes over the entries of the one it replaces", {
  timeout: 600_000,
}, async () => {
  const nats = await ownNats();
  installBuild(folder);
  const config = recipe("Nuxt, Nitro and unstorage", 1).replace("./.ringcache", nats.url);
  writeFileSync(join(folder, "nitro.config.js"), config);
  mkdirSync(join(folder, "routes"), { recursive: true });
  const route = `const load = defineCachedFunction(() => Math.random(), { maxAge: 3600, name: "load" });
    export default defineEventHandler(() => Promise.all(Array.from({ length: 50 }, (_, i) => load(i))));`;
  writeFileSync(join(folder, "routes", "index.js"), route);
  const sharedRoute = `import { sharedCache } from "ringcache";
    const cache = sharedCache({ coordination: "${nats.url}" });
    export default defineEventHandler(async () => {
      while (cache.peek("made") === undefined) await cache.getOrSet("made", () => Math.random());
      return { made: cache.peek("made"), members: (await cache.status()).members.length };
    });`;
  writeFileSync(join(folder, "routes", "shared.js"), sharedRoute);
  // The build ends by itself, because it doesn't join.
  await run(process.execPath, ["node_modules/nitropack/dist/cli/index.mjs", "build"], { cwd: folder });

  const start = async () =>
    startApplication(
      join(folder, ".output/server/index.mjs"),
      [],
      ["env", "HOST=127.0.0.1", `PORT=${await freePort()}`],
    );
  const old = await start();
  const observer = await createCache({ coordination: nats.url, role: "client" });
  onTestFinished(() => observer.close());
  const values = await onceCached(() => old.ask(""));
  // The storage driver and the route's `sharedCache` use one node.
  const shared = await old.ask("shared");
  expect(shared).toEqual({ made: expect.any(Number), members: 1 });
  const next = await start();
  await observer.node.ring.waitForNodes(2);
  await observer.close();
  old.program.signal("SIGTERM");
  await old.program.exited;
  expect(await next.ask("")).toEqual(values);
  await expect.poll(() => next.ask("shared")).toEqual(shared);
  expect(old.program.stderr + next.program.stderr).not.toContain("RingcacheWarning");

  // An instance that starts during an outage serves without the cache.
  await next.program.kill();
  await nats.kill();
  expect(await (await start()).ask("")).toHaveLength(50);
});

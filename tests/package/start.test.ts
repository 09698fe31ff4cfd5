/** What the built command and library load when they start on a coordination folder. */
import { execFile } from "node:child_process";
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { build } from "esbuild";
import { Redis } from "ioredis";
import { afterEach, beforeEach, expect, test } from "vitest";
import { urlOf } from "../support/processes/deployment.ts";
import { Cluster, type NodeProcess } from "../support/processes/node-process.ts";
import { redisPort } from "../support/redis/subject.ts";

const dist = fileURLToPath(new URL("../../dist/", import.meta.url));
const preload = `--import=${new URL("load-log.mjs", import.meta.url)}`;
/** Text that only each part's code contains. */
const markers = {
  NATS: "$JS.API",
  PostgreSQL: "SCRAM-SHA-256",
  queryCache: "ringcache_changes",
  Lua: "luaL_loadbuffer",
  dashboard: 'importmap">\n',
};

let folder: string;
let cluster: Cluster;
let loadsFile: string;

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "ringcache-start-"));
  cluster = new Cluster(join(folder, "store"));
  loadsFile = join(folder, "loads");
});
afterEach(async () => {
  await cluster.end();
  rmSync(folder, { recursive: true });
});

const loads = (): string[] => readFileSync(loadsFile, "utf8").split("\n");

function partsIn(files: readonly string[]): string[] {
  // The thread's program is a string, which the importing thread doesn't compile.
  const isCode = (file: string) => file.startsWith(dist) && file !== join(dist, "thread", "node-program.js");
  const texts = files.filter(isCode).map((file) => readFileSync(file, "utf8"));
  expect(texts.join("")).toContain("class CacheNode");
  return Object.entries(markers).flatMap(([part, marker]) =>
    texts.some((text) => text.includes(marker)) ? [part] : [],
  );
}

function start(...args: string[]): Promise<NodeProcess> {
  const launcher = [
    "env",
    `NODE_OPTIONS=${preload}`,
    `LOADS_FILE=${loadsFile}`,
    `NODE_COMPILE_CACHE=${folder}`,
  ];
  return cluster.spawn("node-1", { launcher, args }).serving();
}

test("each marker identifies code in the package", () => {
  const files = readdirSync(dist, { recursive: true, encoding: "utf8" }).filter((name) =>
    /\.(c?js|html)$/.test(name),
  );
  expect(partsIn(files.map((name) => join(dist, name)))).toEqual(Object.keys(markers));
});

test("the command loads no store client and no Lua, and the dashboard only at its first request", async () => {
  const node = await start();
  expect((await node.http.set("k", "v")).status).toBe(200);
  expect((await node.http.request("GET", "/unknown")).status).toBe(404);
  expect(partsIn(loads())).toEqual([]);
  expect(await (await fetch(urlOf(node), { headers: { accept: "text/html" } })).text()).toContain("<title>");
  expect(partsIn(loads())).toEqual(["dashboard"]);
});

test("every chunk of the command can be loaded, including those that a start doesn't need", async () => {
  const chunks = readdirSync(join(dist, "cli")).filter((name) => name.endsWith(".cjs"));
  expect(chunks).toContain("prom-client.cjs");
  const program = `for (const name of ${JSON.stringify(chunks)}) require("./" + name)`;
  await promisify(execFile)(process.execPath, ["--eval", program], { cwd: join(dist, "cli") });
});

test("process metrics are loaded for the first scrape", async () => {
  expect(await (await fetch(`${urlOf(await start())}/metrics`)).text()).toContain(
    "process_cpu_seconds_total",
  );
});

test("the Redis server compiles the Lua interpreter for the first script", async () => {
  const redis = new Redis(redisPort(await start("--redis", "127.0.0.1:0")), "127.0.0.1");
  await redis.set("k", "v");
  expect(loads()).not.toContain("WebAssembly");
  expect(await redis.eval("return redis.call('GET', KEYS[1]) .. '!'", 1, "k")).toBe("v!");
  expect(loads()).toContain("WebAssembly");
  await redis.quit();
});

test.each([
  ["import", `const { createCache } = await import(${JSON.stringify(join(dist, "index.js"))});`],
  [
    "require",
    `const { createCache } = process.getBuiltinModule("module").createRequire(import.meta.url)(${JSON.stringify(join(dist, "index.cjs"))});`,
  ],
])("createCache loads no store client, Lua or dashboard: %s", async (_, loading) => {
  const program = join(folder, "application.mjs");
  writeFileSync(program, `${loading} await (await createCache({ coordination: process.argv[2] })).close();`);
  const env = { ...process.env, LOADS_FILE: loadsFile };
  await promisify(execFile)(process.execPath, [preload, program, cluster.nats], { env });
  expect(partsIn(loads())).toEqual([]);
});

test("the command runs if its compile cache is to be on a file system that allows no folders", async () => {
  const env = { ...process.env, NODE_COMPILE_CACHE: "/proc/missing" };
  const args = [join(dist, "cli", "main.js"), "--version"];
  const { stdout } = await promisify(execFile)(process.execPath, args, {
    env,
    timeout: 60_000,
    killSignal: "SIGKILL",
  });
  expect(stdout).toMatch(/^\d+\.\d+\.\d+\n$/);
});

test("the command serves HTTP, metrics and Lua when it is bundled into a single file", async () => {
  const script = join(folder, "ringcache.mjs");
  await build({
    ...{ entryPoints: [join(dist, "cli", "main.js")], outfile: script, external: ["@opentelemetry/api"] },
    ...{ bundle: true, platform: "node", format: "esm", logLevel: "error" },
  });
  const node = await cluster.spawn("node-1", { script, args: ["--redis", "127.0.0.1:0"] }).serving();
  expect((await node.http.set("k", "v")).status).toBe(200);
  expect(await (await fetch(`${urlOf(node)}/metrics`)).text()).toContain("process_cpu_seconds_total");
  const redis = new Redis(redisPort(node), "127.0.0.1");
  expect(await redis.eval("return redis.call('GET', KEYS[1]) .. '!'", 1, "k")).toBe("v!");
  await redis.quit();
});

test("a second start of the command accepts the bytecode that the first one saved", async () => {
  const cachedFiles = async (): Promise<Record<string, number>> => {
    await (await start()).terminate();
    const cache = join(folder, readdirSync(folder).find((name) => name.includes("compile-cache"))!);
    return Object.fromEntries(readdirSync(cache).map((name) => [name, statSync(join(cache, name)).ino]));
  };
  const first = await cachedFiles();
  expect(Object.keys(first)).toContainEqual(expect.stringMatching(/^node\.cjs-/));
  // Rejected bytecode would have been replaced by a new file.
  expect(await cachedFiles()).toEqual(first);
});

test.each([
  "--heartbeat 10ms --request-deadline 1ms --drain-timeout 0ms",
  "--heartbeat 10ms --lease 20ms --drain-timeout 0ms",
])("a node starts and stops at the lower bounds %s", async (args) => {
  const node = await start(...args.split(" "));
  node.signal("SIGTERM");
  expect(await node.exited).toEqual({ code: 0, signal: null });
});

/** The package as a user installs it. These tests are in one file so that they share the installations. */
import { execFile } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, readFileSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { transform } from "esbuild";
import { Redis } from "ioredis";
import { afterAll, describe, expect, onTestFinished, test } from "vitest";
import manifest from "../../package.json" with { type: "json" };
import { Cluster, type NodeProcess, settled } from "../support/processes/node-process.ts";
import { redisPort } from "../support/redis/subject.ts";
import { beforeAllWith } from "../support/requirements.ts";
import { type NatsServer, startNatsServer } from "../support/servers/nats.ts";
import { PostgresServer } from "../support/servers/postgres.ts";
import { bin, createProject, createRepository, installTools, pack, root, run } from "./projects.ts";
import { framesOf } from "./stack-traces.ts";

const folder = mkdtempSync(join(realpathSync(tmpdir()), "ringcache-install-"));
const fromGit = join(folder, "git");
const fromTarball = join(folder, "tarball");
const urlOf = (node: NodeProcess): string => `http://127.0.0.1:${node.httpPort}`;
let tarball: string;
let nats: NatsServer;

beforeAllWith(["nats-server", "postgres"], async () => {
  nats = await startNatsServer();
  tarball = await pack(folder);
  await Promise.all([
    createRepository(join(folder, "repository")).then((url) => createProject(fromGit, [url])),
    createProject(fromTarball, [tarball, `@types/node@${manifest.devDependencies["@types/node"]}`]),
    installTools(),
  ]);
  cpSync(new URL("application", import.meta.url), fromTarball, { recursive: true });
});
afterAll(async () => {
  await nats?.stop();
  rmSync(folder, { recursive: true, force: true });
});

describe.each([
  ["git", fromGit],
  ["tarball", fromTarball],
])("%s installation", (source, project) => {
  test("runs the first example of the caching guide", async () => {
    const example = /```ts\n(.*?)```/s.exec(readFileSync(join(root, "docs/guides/caching.md"), "utf8"))![1]!;
    writeFileSync(join(project, "example.mjs"), (await transform(example, { loader: "ts" })).code);
    const output = await run(project, process.execPath, ["example.mjs"], { FORCE_COLOR: "0" });
    expect(output).toBe("{ name: 'Alice' }\n");
  });

  test("runs a three-node cluster that serves the dashboard and survives a crash", async () => {
    const cluster = new Cluster(nats.url, ["--platform", source]);
    onTestFinished(() => cluster.end());
    const script = bin("ringcache", project);
    const nodes = await Promise.all([1, 2, 3].map((i) => cluster.spawn(`node-${i}`, { script }).serving()));
    await settled(nodes);
    const ringcache = async (url: string, ...args: string[]): Promise<string> =>
      (await run(project, script, [...args, "--url", url])).trim();
    const url = urlOf(nodes[0]!);
    expect(await (await fetch(url, { headers: { accept: "text/html" } })).text()).toContain("<title>");
    await ringcache(url, "set", "user:1", "Alice");
    await ringcache(url, "rebalance");
    const owner = await ringcache(url, "owner", "user:1");
    await nodes.find(({ id }) => id === owner)!.kill();
    const survivors = nodes.filter(({ id }) => id !== owner);
    await settled(survivors);
    for (const node of survivors) expect(await ringcache(urlOf(node), "get", "user:1")).toBe("Alice");
  });
});

test("the tarball has no install script, and npm doesn't warn of one", async () => {
  const project = mkdtempSync(join(folder, "strict-"));
  writeFileSync(join(project, "package.json"), "{}");
  const args = ["install", "--offline", "--no-audit", "--loglevel=warn", tarball];
  const { stdout, stderr } = await promisify(execFile)("npm", args, { cwd: project });
  expect(stdout + stderr).not.toMatch(/scripts/);
  const { scripts } = JSON.parse(readFileSync(join(project, "node_modules/ringcache/package.json"), "utf8"));
  for (const name of ["preinstall", "install", "postinstall", "prepare"])
    expect(scripts).not.toHaveProperty(name);
});

const entryPoints = Object.keys(manifest.exports).filter((entry) => entry !== "./package.json");
const typedProgram = `
  ${entryPoints.map((entry, i) => `export * as entry${i} from "ringcache${entry.slice(1)}";`).join("\n")}
  import { type Cache, createCache, Embedded, sharedCache } from "ringcache";
  import { KeyvRingcache } from "ringcache/keyv";
  import { nextCaches } from "ringcache/next";
  import { queryCache } from "ringcache/postgres";
  import * as registered from "ringcache/postgres/register";
  import { expressStore, fastifyStore } from "ringcache/rate-limit";
  import { RingcacheSessionStore } from "ringcache/session";
  import { backedCache } from "ringcache/store";
  import { UndiciRingcache } from "ringcache/undici";
  import driver from "ringcache/unstorage";
  export function share(): Cache<{ name: string }> {
    const untyped = sharedCache({ coordination: process.env.DATABASE_URL });
    const cache = sharedCache<{ name: string }>({ coordination: process.env.DATABASE_URL });
    ${["untyped", "cache", 'cache.namespace("a")']
      .map(
        (
          cache,
        ) => `new KeyvRingcache(${cache}); new RingcacheSessionStore(${cache}); new UndiciRingcache(${cache});
          expressStore(${cache}, { name: "a" }); fastifyStore(${cache}, { name: "a" });
          backedCache<number>(${cache}, "a", { load: async () => new Map(), save() {} }).get("k").then((n) => n?.toFixed());
          nextCaches({ cache: ${cache} }); driver({ cache: ${cache} });
          queryCache(${cache}, { url: process.env.DATABASE_URL, tables: { users: ["id"] } })
            .getOrSet("k", async () => 1, { ttl: "1h", reads: { users: { id: 1 } } }).then((n) => n.toFixed());`,
      )
      .join("\n")}
    return cache;
  }
  export async function main(): Promise<string | undefined> {
    driver({ cache: await createCache() });
    new KeyvRingcache(registered.cache);
    (await registered.queries.getOrSet("k", async () => 1, { ttl: "1h", reads: { users: { id: 1 } } })).toFixed();
    const cache = await createCache<{ name: string }>({ coordination: new Embedded() });
    const isTyped: 0 extends 1 & typeof cache ? never : true = true;
    return isTyped && (await cache.get("user"))?.name;
  }
`;

test.each([
  ["--module nodenext", "nodenext.mts"],
  ["--module esnext --moduleResolution bundler", "bundler.ts"],
  ["--module node16", "node16.cts"],
  ["--module commonjs", "commonjs.ts"],
])("TypeScript 5 compiles all entry points without skipLibCheck: %s %s", async (flags, file) => {
  writeFileSync(join(fromTarball, file), typedProgram);
  expect(
    await run(fromTarball, bin("tsc"), [
      "--strict",
      "--noEmit",
      "--skipDefaultLibCheck",
      ...flags.split(" "),
      file,
    ]),
  ).toBe("");
});

test("TypeScript refuses the node and the hooks of sharedCache, and a missing coordination", async () => {
  const lines = [
    'import { sharedCache } from "ringcache";',
    'sharedCache({ coordination: "folder" }).node.ring;',
    'sharedCache({ coordination: "folder" }).namespace("a").node.ring;',
    'sharedCache({ coordination: "folder", onOwn() {} });',
    'sharedCache({ coordination: "folder", onRelease() {} });',
    "sharedCache({});",
  ];
  writeFileSync(join(fromTarball, "refused.mts"), lines.join("\n"));
  const args = ["--strict", "--noEmit", "--skipLibCheck", "--module", "nodenext", "refused.mts"];
  const output = await run(fromTarball, bin("tsc"), args).catch(({ message }: Error) => message);
  expect(
    [...output.matchAll(/^refused\.mts\((\d+),\d+\): error (TS\d+)/gm)].map(([, ...error]) => error),
  ).toEqual([
    ["2", "TS2339"],
    ["3", "TS2339"],
    ["4", "TS2322"],
    ["5", "TS2322"],
    ["6", "TS2345"],
  ]);
});

test("are-the-types-wrong accepts all entry points", async () => {
  expect(await run(folder, bin("attw"), [tarball])).toContain("No problems found");
});

test("the package works in a default Jest 29 project", async () => {
  // Jest 29's default pattern does not match .cjs files.
  cpSync(join(fromTarball, "cache.spec.cjs"), join(fromTarball, "cache.spec.js"));
  const args = ["--json", "--cacheDirectory", join(folder, "jest")];
  const postgres = await PostgresServer.start();
  onTestFinished(() => postgres.stop());
  const report = await run(fromTarball, bin("jest"), args, {
    NATS_URL: nats.url,
    DATABASE_URL: postgres.url,
  });
  expect(JSON.parse(report)).toMatchObject({ success: true, numPassedTestSuites: 1, numPendingTests: 0 });
});

test("sharedCache works in Jest, with fake timers too, and leaves no open handle", async () => {
  const project = join(fromTarball, "shared");
  mkdirSync(project);
  writeFileSync(join(project, "package.json"), "{}");
  // Jest evaluates the package again for each file, with other globals.
  for (const name of ["a", "b"]) cpSync(join(fromTarball, "shared.cjs"), join(project, `${name}.test.js`));
  const args = ["--json", "--detectOpenHandles", "--cacheDirectory", join(folder, "jest")];
  const { stdout, stderr } = await promisify(execFile)(bin("jest"), args, {
    cwd: project,
    env: { ...process.env, NATS_URL: nats.url },
    timeout: 120_000,
  }).finally(() => rmSync(project, { recursive: true }));
  expect(JSON.parse(stdout)).toMatchObject({ success: true, numPassedTestSuites: 2, openHandles: [] });
  expect(stderr).not.toMatch(/Warning|did not exit|torn down|Cannot log/);
});

test("instanceof and Embedded work across import and require, with and without require(esm)", async () => {
  const copies = async (...flags: string[]): Promise<number> =>
    JSON.parse(await run(fromTarball, process.execPath, [...flags, "mixed.mjs"], { FORCE_COLOR: "0" }));
  expect(await copies()).toBe(1);
  expect(await copies("--no-experimental-require-module")).toBe(2);
});

describe("a stack trace names the function, and the line in the installed package,", () => {
  const preload = `--require=${join(fromTarball, "faults.cjs")}`;
  const longScript = "for i = 1, 1e8 do end";
  const faultOfScript = { name: "receive", statement: expect.stringContaining("receiveMessageOnPort") };

  /** Checks the stacks of the calls that opened a port, and returns their files. */
  function expectListenersIn(cwd: string): string[] {
    const frames = framesOf(readFileSync(join(cwd, "stacks.txt"), "utf8"), fromTarball);
    const statement = expect.stringContaining("listenOn(");
    expect(frames).toContainEqual(expect.objectContaining({ statement }));
    expect(frames.map(({ name }) => name)).toContainEqual(expect.stringMatching(/#\w{4,}$/));
    return frames.map(({ file }) => file);
  }

  describe.each([
    { build: "ESM", flags: [], load: 'await import("ringcache")', chunks: /^chunks\// },
    {
      build: "CommonJS",
      flags: ["--no-experimental-require-module"],
      load: 'require("ringcache")',
      chunks: /^commonjs\//,
    },
  ])("with $build", ({ flags, load, chunks }) => {
    async function runProgram(code: string): Promise<{ cwd: string; stdout: string }> {
      const cwd = mkdtempSync(join(fromTarball, "stacks-"));
      writeFileSync(join(cwd, "main.cjs"), `(async () => { const ringcache = ${load}; ${code} })();`);
      return { cwd, stdout: await run(cwd, process.execPath, [...flags, preload, "main.cjs"]) };
    }

    test("on the application's thread", async () => {
      const { cwd } = await runProgram(
        'await (await ringcache.createCache({ coordination: "./store" })).close();',
      );
      expect(expectListenersIn(cwd)).toContainEqual(expect.stringMatching(chunks));
    });

    test("on the threads of the node and of a script", async () => {
      const { cwd, stdout } = await runProgram(`
        const quiet = () => {};
        const log = { debug: quiet, info: quiet, warn: quiet, error: ({ err }) => console.log(err.stack), child: () => log };
        const cache = ringcache.sharedCache({ coordination: "./store", redis: true, log });
        const redis = new (require(${JSON.stringify(join(root, "node_modules", "ioredis"))}))(await cache.redisUrl());
        await redis.eval("${longScript}", 0).catch(quiet);
        await redis.quit();
        await cache.close();`);
      expect(new Set(expectListenersIn(cwd))).toEqual(
        new Set(["thread/node-program.js", "thread/redis-program.js"]),
      );
      expect(framesOf(stdout, fromTarball)[0]).toEqual({ ...faultOfScript, file: "thread/redis-program.js" });
    });
  });

  test("in the command and on its script's thread", async () => {
    const cwd = mkdtempSync(join(fromTarball, "stacks-"));
    const cluster = new Cluster(join(cwd, "store"));
    onTestFinished(() => cluster.end());
    const launcher = ["env", `STACKS_FILE=${join(cwd, "stacks.txt")}`, `NODE_OPTIONS=${preload}`];
    const script = bin("ringcache", fromTarball);
    const node = await cluster
      .spawn("node-1", { launcher, script, args: ["--redis", "127.0.0.1:0"] })
      .serving();
    const redis = new Redis(redisPort(node), "127.0.0.1");
    await expect(redis.eval(longScript, 0)).rejects.toThrow("injected fault");
    await redis.quit();
    expect(expectListenersIn(cwd)).toContain("cli/node.cjs");
    const { stack } = (await node.logged("defect-survived")).err as Error;
    expect(framesOf(stack!, fromTarball)[0]).toEqual({ ...faultOfScript, file: "cli/redis-server.cjs" });
  });
});

test("the SBOM lists the shipped libraries with their versions, and no build tool", () => {
  const dist = join(fromGit, "node_modules", "ringcache", "dist");
  const { components } = JSON.parse(readFileSync(join(dist, "sbom.cdx.json"), "utf8")) as {
    components: { name: string; version: string }[];
  };
  const names = components.map(({ name }) => name);
  // nats-core and sonic-boom are indirect dependencies.
  const shipped = [
    "@nats-io/transport-node",
    "@nats-io/nats-core",
    "sonic-boom",
    "pg",
    "pino-pretty",
    "prom-client",
    "valibot",
    "htm",
    "uplot",
    "wasmoon-lua5.1",
  ];
  expect(names).toEqual(expect.arrayContaining(shipped));
  for (const name of ["typescript", "rolldown", "vitest", "ioredis"]) expect(names).not.toContain(name);
  for (const name of ["@nats-io/jetstream", "pino", "preact"] as const) {
    const version = manifest.devDependencies[name];
    expect(components).toContainEqual(
      expect.objectContaining({ name, version, purl: `pkg:npm/${name.replace("@", "%40")}@${version}` }),
    );
  }
});

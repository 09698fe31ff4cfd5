/** Commands with `--coordination`, against applications that have no HTTP server. */
import { existsSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Redis } from "ioredis";
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, onTestFinished, test } from "vitest";
import { systemRuntime } from "../../src/base/runtime.ts";
import { type CommandLine, parse } from "../../src/cli/args/parse.ts";
import { type ClientContext, requestJson } from "../../src/cli/client/client.ts";
import { withClientNode } from "../../src/cli/store/client-node.ts";
import { parseStoreAddress } from "../../src/coordination/address.ts";
import type { StatusReport } from "../../src/reports/report.ts";
import { connectStore } from "../../src/ring/open-coordination.ts";
import { silentLog } from "../../src/telemetry/log.ts";
import { programOf, releases } from "../releases/releases.ts";
import { TestAuthority } from "../support/certificates.ts";
import { ask } from "../support/command.ts";
import { urlOf } from "../support/processes/deployment.ts";
import { LibraryProcess } from "../support/processes/library-process.ts";
import { Cluster, eventually, Program } from "../support/processes/node-process.ts";
import { PseudoTerminal } from "../support/processes/pseudo-terminal.ts";
import { PostgresServer } from "../support/servers/postgres.ts";
import { startRedisServer } from "../support/servers/redis.ts";
import { type Backend, backends, folder, type TestStore } from "../support/servers/test-store.ts";

let store: TestStore;
let cluster: Cluster;
let scratch: string;
let platform: string;
let clusterCount = 0;

function useStore(backend: Backend): void {
  beforeAll(async () => {
    store = await backend.start();
  });
  afterAll(() => store.stop());
}

beforeEach(() => {
  platform = `shop-${++clusterCount}`;
  cluster = new Cluster(store.url, ["--platform", platform, "--partitions", "4"]);
  scratch = mkdtempSync(join(tmpdir(), "ringcache-commands-"));
});
afterEach(async () => {
  await cluster.end();
  rmSync(scratch, { recursive: true });
});

const withStore = (...args: string[]): string[] => [
  "--coordination",
  store.url,
  "--platform",
  platform,
  ...args,
];
const ringcache = (...args: string[]) => ask(withStore(...args));
const status = async (): Promise<StatusReport> => JSON.parse((await ringcache("status", "--json")).stdout);
const failure = (text: string) => ({ code: 1, stdout: "", stderr: expect.stringContaining(text) });

async function outputOf(...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await ringcache(...args);
  expect(code, stdout + stderr).toBe(0);
  return stdout;
}

function application(
  node: string,
  more: object = {},
  kind: "cache" | "ring" = "cache",
): Promise<LibraryProcess> {
  const options = { coordination: store.url, platform, node, partitions: 4, ...more };
  return cluster.add(new LibraryProcess({ kind, options })).ready();
}

/** The ids that have a record in the store. */
async function recordedNodes(): Promise<string[]> {
  const address = parseStoreAddress(store.url, "the store");
  const coordination = await connectStore({ address, nats: {}, runtime: systemRuntime, log: silentLog });
  const bucket = await coordination.openBucket(`${platform}-members`);
  const ids = new Set<string>();
  await new Promise<void>((current) =>
    bucket.watch({
      change: ({ key, value }) => (value ? ids.add(key) : ids.delete(key)),
      current,
      lost() {},
    }),
  );
  await coordination.close();
  return [...ids].sort();
}

/** Replaces all members by a new one, which can't tell whether they are dead or cut off. */
async function replaceFleet<T extends Program>(
  start: (node: string) => Promise<T>,
  how: "pause" | "vanish",
): Promise<T> {
  const old = await Promise.all([start("old-1"), start("old-2")]);
  const { members }: StatusReport = JSON.parse(await outputOf("rebalance", "--json"));
  for (const member of old) member.signal("SIGSTOP");
  if (how === "vanish") {
    await Promise.all(old.map((member) => member.kill()));
    // A refused connection would prove the crash.
    for (const { peer } of members) {
      const silent = createServer((socket) => socket.on("error", () => {}).resume());
      silent.listen(Number(peer.split(":").at(-1)), "127.0.0.1");
      onTestFinished(() => void silent.close());
    }
  }
  const replacement = await start("new-1");
  const isWaiting = (report: StatusReport): boolean =>
    report.unowned_partitions === 4 && report.members.filter(({ dead }) => dead !== "").length === 2;
  await eventually(status, isWaiting, "the new member waits for the old ones");
  return replacement;
}

async function expectRecovery(): Promise<void> {
  expect(await ringcache("recover")).toMatchObject({
    code: 1,
    stdout: expect.stringContaining("4 partitions are unavailable, waiting for old-1 and old-2."),
  });
  const recover = cluster.add(new Program(withStore("recover", "--accept-loss")));
  expect((await recover.exited).code, recover.stderr).toBe(0);
  await eventually(status, (report) => report.unowned_partitions === 0, "every partition has an owner");
  expect(await outputOf("owner", "k")).toBe("new-1\n");
}

describe.each(backends)("commands through $name", (backend) => {
  useStore(backend);

  test("read, write and administer a cluster of applications, and leave no record", async () => {
    const app = await application("app", { backups: 0, eviction: "lru" });
    const before = await status();
    expect(before).toMatchObject({
      healthy: true,
      backups: 0,
      eviction: "lru",
      members: [{ id: "app" }],
      clients: [],
    });
    expect(await outputOf("set", "k", "41")).toBe("stored on app\n");
    expect(await app.do("get", "k")).toBe(41);
    await app.do("set", "k", 42);
    expect(await outputOf("get", "k")).toBe("42\n");
    expect(await outputOf("owner", "k")).toBe("app\n");
    expect(await outputOf("keys")).toMatch(/app +k\n$/);
    expect(await outputOf("backup", join(scratch, "backup"))).toContain("Saved 1 entry of 4 partitions");
    expect(await outputOf("del", "k")).toBe("deleted on app\n");
    expect(await ringcache("get", "k")).toEqual(failure("not found"));
    await outputOf("restore", join(scratch, "backup"));
    expect(await app.do("get", "k")).toBe(42);
    expect(await outputOf("upgrade")).toContain("nothing to finish");
    expect(await outputOf("upgrade", "--finish")).toContain("The cluster uses feature level");
    expect(await outputOf("rebalance")).toBe("Balanced, without replicas: 4 partitions on 1 node.\n");
    expect(await recordedNodes()).toEqual(["app"]);
  });

  test("recover --accept-loss ends the wait for a fleet that was replaced", async () => {
    const app = await replaceFleet(application, backend === folder ? "pause" : "vanish");
    await expectRecovery();
    await app.do("set", "k", 1);
    expect(await outputOf("get", "k")).toBe("1\n");
  });

  test("a mistyped platform is reported, and founds no cluster", async () => {
    const unknown = failure(`There is no cluster "${platform}" in `);
    expect(await ringcache("set", "k", "v")).toEqual(unknown);
    expect(await ringcache("status")).toEqual(unknown);
    if (backend === folder) expect(readdirSync(store.url).join()).not.toContain(platform);
    if (!(store instanceof PostgresServer)) return;
    await store.sql("CREATE DATABASE other OWNER app");
    expect(await ringcache("status", "--coordination", store.url.replace(/\/app$/, "/other"))).toEqual(
      unknown,
    );
    expect(await store.sql("SELECT FROM pg_class WHERE relname LIKE 'ringcache%'", "other")).toEqual([]);
  });
});

describe("commands through any store", () => {
  useStore(folder);

  test("a mistyped folder is not created", async () => {
    const path = join(scratch, "typo");
    expect(await ringcache("status", "--coordination", path)).toEqual(failure("There is no cluster"));
    expect(existsSync(path)).toBe(false);
  });

  test("status fails if all members have crashed, although the store still lists them", async () => {
    await (await application("app")).kill();
    const result = await ringcache("status", "--timeout", "2s");
    expect(result).toEqual(failure(`No member of cluster "${platform}" answers.`));
    expect(result.stderr).toContain("app (127.0.0.1:");
    expect(await recordedNodes()).toEqual(["app"]);
  });

  test("recover --accept-loss works on a joinRing cluster, and get is refused there", async () => {
    await replaceFleet((node) => application(node, {}, "ring"), "pause");
    await expectRecovery();
    expect(await ringcache("get", "k")).toEqual(failure("stores no entries"));
  });

  test("recover --accept-loss works on members of the previous release, and Ctrl-C declines it", async () => {
    const script = programOf(releases.at(-1)!.commit);
    await replaceFleet((node) => cluster.spawn(node, { script }).serving(), "pause");
    const prompt = cluster.add(new PseudoTerminal(withStore("recover", "--accept-loss"), 100, 24));
    await prompt.shows(/Type yes/);
    prompt.type("\x03");
    await prompt.exited;
    expect(prompt.stdout).toMatch(/exit=1\b/);
    await expectRecovery();
    expect(await outputOf("set", "k", "v")).toBe("stored on new-1\n");
    expect(await outputOf("upgrade")).toContain("nothing to finish");
  });

  test("import and export need no member with a Redis port", async () => {
    const [app, server] = await Promise.all([application("app"), startRedisServer()]);
    const redis = new Redis(server.port, "127.0.0.1");
    onTestFinished(() => redis.quit().then(() => server.stop()));
    await redis.set("in", "1");
    await outputOf("import", `redis://127.0.0.1:${server.port}`);
    expect(await app.do("get", "in")).toBe(1);
    await app.do("set", "out", 2);
    await outputOf("export", `redis://127.0.0.1:${server.port}`, "--match", "out");
    expect(await redis.get("out")).toBe("2");
  });

  test("top names the cluster, and neither it nor an interrupted command leaves a record", async () => {
    const app = await application("app");
    const top = cluster.add(new PseudoTerminal(withStore("top"), 120, 30));
    const set = cluster.add(new Program(withStore("set", "k", "-")));
    await top.shows(new RegExp(`from cluster "${platform}" in `));
    await expect.poll(recordedNodes).toHaveLength(3);
    // A running member would remove the records itself.
    await app.kill();
    set.signal("SIGINT");
    top.type("q");
    expect((await set.exited).code).toBe(130);
    await top.exited;
    expect(await recordedNodes()).toEqual(["app"]);
  });

  test("the ports of the command's node need its password", async () => {
    await application("app");
    const line = parse(withStore("import", "redis://unused"), {}) as CommandLine;
    const given = { values: line.values, runtime: systemRuntime } as ClientContext;
    expect.assertions(2);
    await withClientNode(line, given, async (context) => {
      expect((await fetch(`${context.values.url}/get?key=k`)).status).toBe(401);
      const { body } = await requestJson(context, "GET", "/status");
      const redis = new Redis(Number(body.redis_port), "127.0.0.1", { enableReadyCheck: false });
      await expect(redis.get("k").finally(() => redis.disconnect())).rejects.toThrow("NOAUTH");
      return 0;
    });
  });

  test("the peer secret and certificate flags are honoured", async () => {
    const authority = await TestAuthority.create();
    onTestFinished(() => authority.remove());
    const secretFile = join(scratch, "secret");
    writeFileSync(secretFile, "ab".repeat(32));
    await application("app", { secretFile, peerTls: "certificate", tlsFiles: await authority.make("app") });
    const { ca, cert, key } = await authority.make("ops");
    const tls = [
      "--node",
      "ops",
      "--peer-tls",
      "certificate",
      "--tls-ca",
      ca,
      "--tls-cert",
      cert,
      "--tls-key",
      key,
    ];
    expect(await outputOf("set", "k", "v", "--secret-file", secretFile, ...tls)).toBe("stored on app\n");
    expect(await ringcache("get", "k", "--timeout", "2s", ...tls)).toEqual(failure("--secret-file"));
    expect(await ringcache("get", "k", "--node", "app")).toMatchObject({ code: 2 });
  });

  test("a server's variables select the store only together with --platform", async () => {
    const server = await cluster.start("server");
    const env = { RINGCACHE_COORDINATION: store.url, RINGCACHE_NODE: "server", RINGCACHE_URL: urlOf(server) };
    const askedNode = async (...args: string[]): Promise<string> =>
      JSON.parse((await ask(["owner", "k", "--json", ...args], env)).stdout).this_node;
    expect(await askedNode()).toBe("server");
    expect(await askedNode("--platform", platform)).toMatch(/^cli-/);
    expect((await ask(["drain"], env)).stdout).toContain("server has left");
    await server.exited;
    expect(await ringcache("status", "--timeout", "2s")).toEqual(
      failure(`No member of cluster "${platform}"`),
    );
  });

  test("recover --cancel --cluster withdraws only the request for that cluster", async () => {
    const [requested, other] = ["a".repeat(16), "b".repeat(16)];
    await outputOf("recover", "--cluster", requested, "--force");
    expect(await ringcache("recover", "--cancel", "--cluster", other)).toEqual(
      failure("no pending recovery"),
    );
    expect(await ringcache("recover", "--cancel", "--cluster", requested, "--force")).toEqual({
      code: 0,
      stdout: `Cancelled the recovery of cluster ${requested}.\n`,
      stderr: "ringcache: warning: --force has no effect with --cancel.\n",
    });
  });
});

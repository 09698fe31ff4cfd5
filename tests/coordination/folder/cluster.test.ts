/** Real clusters on a folder. They need nothing but Node. */

import { spawn } from "node:child_process";
import { chmodSync, existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, onTestFinished, test } from "vitest";
import { Dashboard, fetchWithToken } from "../../http/dashboard/application.ts";
import { freePort } from "../../support/free-port.ts";
import { LibraryProcess } from "../../support/processes/library-process.ts";
import { Cluster, eventually, Program } from "../../support/processes/node-process.ts";

const library = JSON.stringify(new URL("../../../dist/index.js", import.meta.url));
let parent: string;
let coordination: string;
let cluster: Cluster;

beforeEach(() => {
  parent = mkdtempSync(join(tmpdir(), "ringcache-folder-"));
  coordination = join(parent, ".ringcache");
  cluster = new Cluster(coordination);
});
afterEach(async () => {
  await cluster.end();
  rmSync(parent, { recursive: true });
});

function application(options: object, kind: "cache" | "ring" = "cache"): Promise<LibraryProcess> {
  return cluster.add(new LibraryProcess({ kind, options: { coordination, ...options } })).ready();
}

test("applications, a client and the dashboard share a folder, over links without TLS unless one asks for it", async () => {
  const [first, second, secure] = await Promise.all([
    application({}),
    application({}),
    application({ peerTls: "secret" }),
  ]);
  const client = await application({ role: "client" });
  const url = await cluster.add(new Dashboard(coordination)).url();
  for (let i = 0; i < 30; i++) await [first, second, secure][i % 3]!.do("set", `k${i}`, i);
  expect(await (await fetchWithToken(url, "status")).json()).toMatchObject({ members: [{}, {}, {}] });
  expect(await Promise.all([first, second, secure].map((app) => app.do("links")))).toEqual([
    "plain",
    "plain",
    "secret",
  ]);
  await first.do("close");
  await secure.do("close");
  for (let i = 0; i < 30; i++) expect(await client.do("get", `k${i}`)).toBe(i);
});

test("a relative path is resolved at the call, and a script ends once it has closed its caches", async () => {
  const script = join(parent, "script.mjs");
  mkdirSync(join(parent, "elsewhere"));
  writeFileSync(
    script,
    `import { createCache } from ${library};
     process.chdir(${JSON.stringify(parent)});
     const opening = [1, 2].map(() => createCache({ coordination: "./.ringcache" }));
     process.chdir("elsewhere");
     const caches = await Promise.all(opening);
     for (const cache of caches) console.log(await cache.increment("n"));
     for (const cache of caches) await cache.close();`,
  );
  const program = cluster.add(new Program([], script));
  expect([(await program.exited).code, program.stdout]).toEqual([0, "1\n2\n"]);
});

test("joinRing takes a folder", async () => {
  const [a] = await Promise.all([application({ node: "a" }, "ring"), application({ node: "b" }, "ring")]);
  await a.do("waitForNodes", 2, 30_000);
  expect(await a.do("call", "b", "echo", 7)).toEqual({ node: "b", from: "a", payload: 7 });
});

test.each([
  ["without a node id", async () => ({})],
  ["with a node id", async () => ({ node: "web" })],
  ["with a node id and a peer port", async () => ({ node: "web", peerPort: await freePort() })],
])("a restart under node --watch doesn't wait for the lease, %s", async (_title, given) => {
  // Waiting for this lease would fail the start.
  const options = { coordination, leaseMs: 600_000, requestDeadlineMs: 30_000, ...(await given()) };
  const file = join(parent, "app.mjs");
  const save = (version: number): void =>
    writeFileSync(
      file,
      `import { createCache } from ${library};
       const cache = await createCache(${JSON.stringify(options)});
       await Promise.all([..."abcdefgh"].map((key) => cache.set(key, ${version})));
       console.log("serves", await cache.get("a"));`,
    );
  save(1);
  const watcher = spawn(process.execPath, ["--watch", file], { detached: true });
  onTestFinished(() => void process.kill(-watcher.pid!, "SIGKILL"));
  let output = "";
  for (const stream of [watcher.stdout, watcher.stderr]) stream.on("data", (chunk) => (output += chunk));
  for (const version of [1, 2, 3]) {
    if (version > 1) save(version);
    await expect.poll(() => output, { timeout: 60_000 }).toContain(`serves ${version}`);
  }
  process.kill(-watcher.pid!, "SIGSTOP");
});

test("an application joins `ringcache dev` with the printed options, and keeps working after dev restarts", async () => {
  const port = await freePort();
  const startDev = async (): Promise<Program> => {
    const dev = cluster.add(
      new Program([
        "dev",
        "--redis",
        "off",
        "--nodes",
        "1",
        "--http",
        `127.0.0.1:${port}`,
        "--platform",
        "shop",
      ]),
    );
    await dev.until(() => dev.stdout.includes("Ctrl-C") || undefined, "dev prints its addresses", 60_000);
    return dev;
  };
  let dev = await startDev();
  const printed = /sharedCache\((\{.*\})\);/.exec(dev.stdout)![1]!;
  const options = JSON.parse(printed.replace(/(\w+): /g, '"$1": '));
  const app = await application(options);
  const stored = async (key: string) => (await fetch(`http://127.0.0.1:${port}/get?key=${key}`)).status;
  await app.do("set", "first", 1);
  expect(await stored("first")).toBe(200);

  for (const signal of ["SIGINT", "SIGKILL"] as const) {
    dev.signal(signal);
    await dev.exited;
    dev = await startDev();
    expect(dev.stdout).toContain(printed);
    await eventually(
      () => app.do("set", signal, 1),
      () => true,
      "the application writes again",
      60_000,
    );
    expect([await stored("first"), await stored(signal)]).toEqual([404, 200]);
  }
  await app.do("close");
  dev.signal("SIGINT");
  await dev.exited;
  expect(existsSync(options.coordination)).toBe(false);
});

test("`ringcache dev` takes a folder of the user's choice, and still runs without a usable temporary folder", async () => {
  const args = ["dev", "--redis", "off", "--nodes", "1", "--http", "127.0.0.1:0"];
  writeFileSync(join(parent, "file"), "");
  const named = cluster.add(new Program([...args, "--coordination", coordination]));
  const confined = cluster.add(new Program(args, undefined, ["env", `TMPDIR=${join(parent, "file")}`]));
  for (const dev of [named, confined])
    await dev.until(() => dev.stdout.includes("Ctrl-C") || undefined, "the server is ready", 60_000);
  expect(named.stdout).toContain(`coordination: "${coordination}"`);
  expect(confined.stdout).toContain("Applications can't join this cluster");
  await (await application({ role: "client" })).do("set", "a", 1);
});

test("a wrong store ends a command with one message that names the cause", async () => {
  mkdirSync(coordination);
  chmodSync(coordination, 0o777);
  for (const [args, cause] of [
    [["start", "--coordination", coordination], `${coordination}: other users can write to it`],
    [
      ["recover", "--cluster", "0123456789abcdef", "--coordination", coordination],
      "other users can write to it",
    ],
    [["dashboard", "--coordination", "mysql://root:hunter2@localhost/app"], "mysql:// is not supported"],
    [["start", "--coordination", ""], "--coordination needs a value"],
    [["start", "--coordination", "./a", "--nats", "localhost"], "can't be combined with --nats"],
    [
      [
        "dev",
        "--redis",
        "off",
        "--http",
        "127.0.0.1:0",
        "--coordination",
        "postgres://u:hunter2@localhost/app",
      ],
      "takes only a folder",
    ],
  ] as const) {
    const command = cluster.add(new Program(args));
    expect((await command.exited).code).toBeGreaterThan(0);
    expect(command.stderr.trimEnd().split("\n")).toEqual([expect.stringContaining(cause)]);
    expect(command.stdout + command.stderr).not.toContain("hunter2");
  }
});

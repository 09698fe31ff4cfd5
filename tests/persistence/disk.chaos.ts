/**
 * Nodes whose disks are slow, full, failing or owned by another node. The faults are real, produced with
 * strace and small file systems.
 */
import { execFileSync, spawn } from "node:child_process";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { afterEach, beforeEach, expect, type TestContext, test } from "vitest";
import type { JsonAnswer } from "../support/clients/http-client.ts";
import { ask } from "../support/command.ts";
import {
  Cluster,
  eventually,
  type NodeProcess,
  Program,
  settled,
} from "../support/processes/node-process.ts";
import { RespConnection } from "../support/redis/resp.ts";
import { type NatsServer, startNatsServer } from "../support/servers/nats.ts";

const ids = ["node-1", "node-2", "node-3"];

let nats: NatsServer;
let folder: string;
let cluster: Cluster;
/** Mount points to unmount after the test. */
let mounted: string[];

beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), "ringcache-disk-"));
  nats = await startNatsServer();
  cluster = new Cluster(nats.url);
  mounted = [];
});
afterEach(async () => {
  await cluster.end();
  await nats.stop();
  for (const path of mounted) execFileSync("umount", [path]);
  rmSync(folder, { recursive: true, force: true });
});

function needsRoot(context: TestContext): void {
  if (process.platform === "linux" && process.getuid?.() === 0) return;
  context.skip("needs root on Linux");
}

/** A launcher that injects `fault` into the given system calls, in the syntax of `strace --inject`. */
function withFault(calls: string, fault: string): string[] {
  return ["strace", "-D", "-f", "--seccomp-bpf", "-qq", "-o", "/dev/null", "-e", `inject=${calls}:${fault}`];
}

/** Mounts a tmpfs of `sizeMb` megabytes and returns its path. */
function smallDisk(name: string, sizeMb: number): string {
  const path = join(folder, name);
  mkdirSync(path);
  execFileSync("mount", ["-t", "tmpfs", "-o", `size=${sizeMb}m`, "tmpfs", path]);
  mounted.push(path);
  return path;
}

const mebi = "v".repeat(1024 ** 2);

function redisOf(node: NodeProcess): Promise<RespConnection> {
  return RespConnection.connect(Number(String(node.events("serving")[0]!.redis).split(":")[1]));
}

test("one full disk of three blocks only writes to its partitions, allows reads and deletes, and recovers once space is freed", async (context) => {
  needsRoot(context);
  const args = ["--partitions", "16", "--redis", "127.0.0.1:0"];
  // The 64 MiB reserve is created only if twice that is free. After the deletes, that much must fit beside
  // the remaining data and an unfinished journal file.
  const small = ["--data", smallDisk("node-2", 200), ...args];
  const nodes = await Promise.all(
    ids.map((id) =>
      cluster.start(id, { args: id === "node-2" ? small : ["--data", join(folder, id), ...args] }),
    ),
  );
  await settled(nodes);
  const [one, two] = nodes as [NodeProcess, NodeProcess, NodeProcess];
  const redis = await redisOf(one);
  let count = 0;
  let reply: string;
  do reply = String(await redis.command("SET", `key:${count++}`, mebi));
  while (reply === "+OK\r\n" && count < 1_000);
  expect(reply).toMatch(/^-MISCONF the disk of /);
  expect((await two.status()).warnings.join()).toContain("the disk of node-2 is full");
  const elsewhere = await ask(["status", "--url", `http://${one.httpHost}:${one.httpPort}`]);
  expect(elsewhere.stdout).toMatch(/^state +ATTENTION[\s\S]*^warning +the disk of node-2 is full/m);
  const tried = async (): Promise<JsonAnswer[]> => {
    const answers = await Promise.all(Array.from({ length: 100 }, (_, i) => one.http.set(`try:${i}`, "v")));
    return answers.filter(({ status }) => status !== 200);
  };
  const refused = await tried();
  // Two thirds of the partitions are on that disk.
  expect([refused.length > 30, refused.length < 95]).toEqual([true, true]);
  const error = { code: "DISK_FULL", outcome: "none" };
  for (const answer of refused) expect(answer).toMatchObject({ status: 507, body: { error } });
  expect((await redis.command("GET", "key:0")).length).toBeGreaterThan(mebi.length);
  for (let i = 10; i < count - 1; i++) expect(String(await redis.command("DEL", `key:${i}`))).toBe(":1\r\n");
  redis.close();
  await eventually(
    () => two.status(),
    ({ warnings }) => warnings.length === 0,
    "the disk has free space again",
    60_000,
  );
  // The other nodes learn of it slightly later.
  await eventually(tried, ({ length }) => length === 0, "all writes are accepted again");
  const { entries, backup_entries: replicaEntries } = await two.stats();
  await two.kill();
  const back = await cluster.start("node-2", { args: small });
  expect(back.events("disk-loaded")).toMatchObject([{ entries: entries + replicaEntries }]);
});

/** Starts a node that is expected to fail, and returns its exit code and stderr. */
async function refused(node: string, ...args: string[]): Promise<{ code: number | null; said: string }> {
  const process = cluster.spawn(node, { args });
  const { code } = await process.exited;
  return { code, said: process.stderr };
}

test("a node refuses another process's or node's data folder, and reports NOT_READY with progress while loading its own", async (context) => {
  needsRoot(context);
  const args = ["--data", folder];
  const node = await cluster.start("node-1", { args });
  await Promise.all(Array.from({ length: 200 }, (_, i) => node.http.set(`key:${i}`, "v".repeat(1_000))));
  expect(await refused("node-1", ...args)).toEqual({
    code: 1,
    said: `ringcache: Another process uses ${folder}. Stop it, or give each node a folder of its own.\n`,
  });
  await node.terminate();
  const theirs = "node node-1 of cluster cache-platform with 64 partitions";
  expect(await refused("node-2", ...args, "--platform", "other", "--partitions", "32")).toEqual({
    code: 1,
    said: `ringcache: ${folder} belongs to ${theirs}; this is node node-2 of cluster other with 32. Give each node a folder of its own.\n`,
  });
  // The delay is in microseconds per read.
  const launcher = withFault("pread64", "delay_enter=300000");
  const http = `127.0.0.1:${node.httpPort}`;
  const again = cluster.spawn("node-1", { args, http, launcher });
  const ready = async () =>
    (await fetch(`http://${http}/ready`)).json() as Promise<{ error?: { message: string } }>;
  const { error } = await eventually(
    ready,
    (body) => body.error?.message.includes(" left") === true,
    "the node reports the remaining load time",
    60_000,
  );
  expect(error).toMatchObject({
    code: "NOT_READY",
    message: expect.stringMatching(
      /^node-1 is still loading from disk: \d+ %, \d+ entries so far, about \d+ s left\.$/,
    ),
  });
  await again.serving(60_000);
  expect(again.events("disk-loaded")).toMatchObject([{ entries: 200 }]);
});

test("damaged files are set aside and logged, and their data is restored from another node", async () => {
  const start = (id: string): Promise<NodeProcess> =>
    cluster.start(id, { args: ["--partitions", "16", "--data", join(folder, id)] });
  const one = await start("node-1");
  // A joining node writes checkpoints of the partitions it receives. The first node's data would be only in
  // its journal.
  const two = await start("node-2");
  await settled([one, two]);
  const keys = Array.from({ length: 200 }, (_, i) => `key:${i}`);
  await Promise.all(keys.map((key) => one.http.set(key, key)));
  await two.terminate();
  const its = join(folder, "node-2");
  const parts = join(its, "parts");
  const damaged = readdirSync(parts).filter((name) => name.endsWith(".ckpt"));
  expect(damaged.length).toBeGreaterThan(5);
  for (const name of damaged) flipBit(join(parts, name));
  const journal = join(its, "journal");
  const [oldest] = readdirSync(journal).sort((a, b) => Number.parseInt(a, 10) - Number.parseInt(b, 10));
  flipBit(join(journal, oldest!));
  const back = await start("node-2");
  await settled([one, back]);
  const named = back.events("checkpoint-damaged").map(({ file }) => String(file));
  expect(named).toHaveLength(damaged.length);
  for (const file of named) expect(existsSync(join(its, file))).toBe(true);
  expect(back.events("journal-damaged")).toHaveLength(1);
  // The node can't know yet that another has the data, so it keeps what it could read.
  expect(back.events("entries-salvaged")).toMatchObject([{ file: "attic/damaged.bak" }]);
  // Verify that node-2's disk is complete again by starting it alone.
  await one.terminate();
  await back.terminate();
  const last = await start("node-2");
  const found = await Promise.all(keys.map((key) => last.http.get(key)));
  expect(found.map(({ body }) => (body as { value?: string }).value)).toEqual(keys);
});

test("a lone node whose journal is damaged begins empty, and every write but the damaged one can be restored", async () => {
  const args = ["--partitions", "16", "--data", folder];
  const node = await cluster.start("node-1", { args });
  for (let i = 0; i < 200; i++) expect((await node.http.set(`key:${i}`, `${i}`)).status).toBe(200);
  await node.terminate();
  flipBit(join(folder, "journal", "1.log"));
  const back = await cluster.start("node-1", { args });
  const [salvaged] = back.events("entries-salvaged");
  expect(salvaged!.entries).toBe(199);
  expect((await back.http.get("key:0")).status).toBe(404);
  await back.http.set("key:1", "newer");
  const url = `http://127.0.0.1:${back.httpPort}`;
  const restore = new Program([
    "restore",
    join(folder, String(salvaged!.file)),
    "--keep-existing",
    "--url",
    url,
  ]);
  expect((await restore.exited).code).toBe(0);
  const found = await Promise.all(Array.from({ length: 200 }, (_, i) => back.http.get(`key:${i}`)));
  const values = found.map(({ body }) => (body as { value?: string }).value);
  const lost = values.indexOf(undefined);
  expect(values).toEqual(values.map((_, i) => (i === 1 ? "newer" : i === lost ? undefined : `${i}`)));
});

function flipBit(path: string): void {
  const bytes = readFileSync(path);
  bytes[bytes.length >> 1]! ^= 1;
  writeFileSync(path, bytes);
}

/** The pause between writes while waiting for the disk to fail. The node syncs once per second. */
const thinkMs = 20;

/** The fifth and all later syncs fail with EIO. */
const brokenSyncs = withFault("fdatasync", "error=EIO:when=5+");

test("a node whose disk fails hands over its partitions and exits with code 74, without client errors", async (context) => {
  needsRoot(context);
  const one = await cluster.start("node-1", { args: ["--data", join(folder, "node-1")] });
  const args = ["--data", join(folder, "node-2")];
  const broken = cluster.spawn("node-2", { args, launcher: brokenSyncs });
  await broken.serving(60_000);
  let count = 0;
  while (broken.isRunning) {
    expect([count, (await one.http.set(`key:${count}`, `${count}`)).status]).toEqual([count, 200]);
    count++;
    await sleep(thinkMs);
  }
  expect(await broken.exited).toEqual({ code: 74, signal: null });
  expect(broken.events("disk-failed")).toMatchObject([{ error: expect.stringContaining("EIO") }]);
  await settled([one]);
  const found = await Promise.all(Array.from({ length: count }, (_, i) => one.http.get(`key:${i}`)));
  expect(found.map(({ body }) => (body as { value?: string }).value)).toEqual(found.map((_, i) => `${i}`));
});

test("a node whose disk stalls appears in other nodes' warnings and exits without losing an acknowledged write", async (context) => {
  needsRoot(context);
  const args = (id: string) => ["--data", join(folder, id), "--partitions", "8"];
  const sound = await Promise.all(ids.slice(0, 2).map((id) => cluster.start(id, { args: args(id) })));
  const sick = await cluster.start("node-3", { args: args("node-3") });
  await settled([...sound, sick]);
  const delay = ["-e", "inject=fdatasync:delay_enter=600000000"];
  const tracer = spawn("strace", [
    "-f",
    "-qq",
    "-o",
    "/dev/null",
    "-e",
    "trace=fdatasync",
    ...delay,
    "-p",
    `${sick.pid}`,
  ]);
  context.onTestFinished(() => void tracer.kill("SIGKILL"));
  const acknowledged: string[] = [];
  const writes: Promise<unknown>[] = [];
  let isNamed = false;
  for (let i = 0; sick.events("stopped").length === 0; i++) {
    const key = `key:${i}`;
    writes.push(sound[0]!.http.set(key, key).then(({ status }) => status === 200 && acknowledged.push(key)));
    if (i % 20 === 0)
      isNamed ||= JSON.stringify((await sound[1]!.http.request("GET", "/warnings")).body).includes(
        "the disk of node-3",
      );
    await sleep(thinkMs);
  }
  await Promise.all(writes);
  tracer.kill("SIGKILL");
  expect(await sick.exited).toEqual({ code: 74, signal: null });
  expect([isNamed, sick.events("disk-stalled").length]).toEqual([true, 1]);
  expect(sick.events("disk-failed")).toMatchObject([{ error: expect.stringContaining("has not completed") }]);
  await settled(sound);
  for (const key of acknowledged) expect((await sound[1]!.http.get(key)).body).toMatchObject({ value: key });
  for (let i = 0; i < 50; i++) expect((await sound[0]!.http.set(`later:${i}`, "v")).status).toBe(200);
});

test("with --disk-error go-on, a node whose disk fails keeps serving from memory and reports a warning", async (context) => {
  needsRoot(context);
  const args = ["--data", folder, "--disk-error", "go-on"];
  const node = cluster.spawn("node-1", { args, launcher: brokenSyncs });
  await node.serving(60_000);
  for (let i = 0; node.events("disk-failed").length === 0; i++) {
    expect((await node.http.set(`key:${i % 100}`, "v")).status).toBe(200);
    await sleep(thinkMs);
  }
  expect((await node.http.set("later", "v")).status).toBe(200);
  expect((await node.http.get("key:0")).body).toMatchObject({ value: "v" });
  const { warnings } = await node.status();
  expect(warnings.join()).toContain("the disk of node-1 has failed");
  await eventually(
    () => node.status(),
    (status) => status.on_disks === undefined,
    "no partition depends on that disk any more",
  );
});

test("a disk that hangs for a few seconds delays writes without failing them", async (context) => {
  needsRoot(context);
  const launcher = withFault("fdatasync", "delay_enter=4000000:when=6");
  // On a busy machine, the four-second delay could exceed the default deadline of five.
  const args = ["--data", folder, "--request-deadline", "20s"];
  const node = cluster.spawn("node-1", { args, launcher });
  await node.serving(60_000);
  let longestMs = 0;
  for (let i = 0; longestMs < 1_000; i++) {
    const fromMs = performance.now();
    expect([i, (await node.http.set(`key:${i % 100}`, "v")).status]).toEqual([i, 200]);
    longestMs = Math.max(longestMs, performance.now() - fromMs);
    await sleep(thinkMs);
  }
  const metrics = await (await fetch(`http://127.0.0.1:${node.httpPort}/metrics`)).text();
  const seconds = Number(/^ringcache_disk_sync_duration_seconds_sum (\S+)/m.exec(metrics)?.[1]);
  expect(seconds).toBeGreaterThan(4);
});

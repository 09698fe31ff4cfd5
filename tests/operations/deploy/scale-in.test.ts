/** Scaling in real nodes with disks and users, as the manifests run them. `./kubectl` stands in for Kubernetes. */
import { execFile, execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterEach, beforeEach, expect, test } from "vitest";
import type { Samples } from "../../../src/reports/report.ts";
import { ask } from "../../support/command.ts";
import { Cluster, eventually, type NodeProcess } from "../../support/processes/node-process.ts";
import { commandsOf } from "../../support/runbook.ts";
import { type NatsServer, startNatsServer } from "../../support/servers/nats.ts";

const program = join(import.meta.dirname, "../../../dist/cli/main.js");
const script = join(import.meta.dirname, "../../../deploy/kubernetes/scale-in.sh");
const password = "a \\long $password";
const keys = Array.from({ length: 200 }, (_, i) => `key-${i}`);

let nats: NatsServer;
let folder: string;
let cluster: Cluster;
let url: string;
let allowsFewer: string;

beforeEach(async () => {
  allowsFewer = "";
  nats = await startNatsServer();
  folder = mkdtempSync(join(tmpdir(), "ringcache-scale-in-"));
  const users = ["--users", join(folder, "users")];
  const ringcache = join(folder, "ringcache");
  writeFileSync(ringcache, `#!/bin/sh\nexec "${process.execPath}" "${program}" "$@"\n`, { mode: 0o755 });
  for (const role of ["read", "write"]) {
    execFileSync(ringcache, ["user", "add", role, role, ...users], { input: `${password}\n` });
  }
  cluster = new Cluster(nats.url, [...users, "--partitions", "16", "--recovery-wait", "2s"]);
});
afterEach(async () => {
  await cluster.end();
  await nats.stop();
  rmSync(folder, { recursive: true });
});

/** Starts the pods from ordinal `from` on, and waits until they are ready. */
function scaleOut(from: number, replicas: number, ...args: string[]): Promise<NodeProcess[]> {
  writeFileSync(join(folder, "replicas"), String(replicas));
  const pods = Array.from({ length: replicas - from }, async (_, i) => {
    const id = `cache-${from + i}`;
    const pod = await cluster.start(id, { args: ["--data", join(folder, id), ...args] });
    writeFileSync(join(folder, `${id}.pid`), String(pod.pid));
    if (id === "cache-0") url = `http://127.0.0.1:${pod.httpPort}`;
    await pod.logged("ready");
    return pod;
  });
  return Promise.all(pods);
}

async function run(
  command: string,
  ...args: string[]
): Promise<{ code: number; stdout: string; stderr: string }> {
  const PATH = `${import.meta.dirname}:${folder}:${process.env.PATH}`;
  const env = {
    PATH,
    PODS: folder,
    RINGCACHE_USER: `read:${password}`,
    WAIT_SECONDS: "30",
    ALLOW_FEWER_COPIES: allowsFewer,
  };
  const result = await promisify(execFile)(command, [...args, "--url", url], { env }).catch((error) => error);
  return { code: result.code ?? 0, stdout: result.stdout, stderr: result.stderr };
}

const refusal = (text: string) => ({ code: 1, stdout: "", stderr: expect.stringContaining(text) });
const success = (text: string) => ({ code: 0, stdout: expect.stringContaining(text), stderr: "" });

async function entry(key: string, init?: RequestInit): Promise<string> {
  const headers = { authorization: `Basic ${btoa(`write:${password}`)}` };
  return (await fetch(`${url}/entries/${key}`, { ...init, headers })).text();
}

test("status names the disks of pods that stopped together, and scale-in.sh keeps all keys", async () => {
  const [, ...surplus] = await scaleOut(0, 3);
  for (const key of keys) await entry(key, { method: "PUT", body: key });

  await Promise.all(surplus.map((pod) => pod.terminate()));
  const status = await eventually(
    () => run("ringcache", "status"),
    ({ stdout }) => /^awaited disks +cache-1, cache-2:/m.test(stdout),
    "status names both disks",
  );
  expect(status.code).toBe(1);
  expect((await fetch(`${url}/ready`)).status).toBe(200);

  const returned = await scaleOut(1, 3);
  expect(await run(script, "cache", "1")).toEqual(refusal("--backups 1 needs at least 2 pods"));
  const printed = commandsOf("guides/servers.md", "Scaling in")
    .map((line) => line.replace(/ +#.*/, ""))
    .join("; ")
    .replace("monitor:PASSWORD", '"$RINGCACHE_USER"')
    .replace("deploy/kubernetes/scale-in.sh ringcache", `${script} cache`);
  expect(await run("sh", "-c", `${printed} "$@"`, "sh")).toEqual(
    success("scaled to 2, and no replica is missing."),
  );
  allowsFewer = "true";
  expect(await run(script, "cache", "1")).toEqual(success("some partitions have only 1 of 2 copies."));
  for (const pod of returned) expect((await pod.exited).code).toBe(0);
  for (const key of keys) expect(await entry(key)).toBe(key);
  expect((await run("ringcache", "status")).stdout).not.toContain("awaited");
});

test("scale-in.sh stops no pod on bad arguments, or if a pod has the only copy of a partition", async () => {
  const pods = await scaleOut(0, 2, "--backups", "0");
  const refusals = [
    [["1"], 1, "only one copy"],
    [["1", "--user", "read:wrong"], 1, "Cannot read the status"],
    [["3"], 1, "has only 2 pods"],
    [["0"], 2, "Usage"],
    [["one"], 2, "Usage"],
  ] as const;
  for (const [args, code, message] of refusals) {
    expect(await run(script, "cache", ...args)).toEqual({
      code,
      stdout: "",
      stderr: expect.stringContaining(message),
    });
  }
  expect(pods.map((pod) => pod.isRunning)).toEqual([true, true]);
});

test("scale-in.sh refuses to remove a pod that the replicas need; drain and rebalance report the missing ones", async () => {
  const pods = await scaleOut(0, 3, "--zone", "a", "--backups", "2");
  for (const key of keys) await entry(key, { method: "PUT", body: key });
  expect(await run(script, "cache", "2")).toEqual(refusal("--backups 2 needs at least 3 pods"));
  expect(pods.map((pod) => pod.isRunning)).toEqual([true, true, true]);

  execFileSync(join(folder, "ringcache"), ["user", "add", "ops", "admin", "--users", join(folder, "users")], {
    input: password,
  });
  for (const pod of pods) await pod.logged("user-changed");
  const asAdmin = (command: string, { httpPort }: NodeProcess) =>
    ask([command, "--url", `http://127.0.0.1:${httpPort}`], { RINGCACHE_USER: `ops:${password}` });
  expect(await asAdmin("drain", pods[2]!)).toMatchObject({
    code: 0,
    stderr: expect.stringContaining("replicas are missing"),
  });
  expect((await asAdmin("rebalance", pods[0]!)).stdout).toBe(
    "Balanced: 16 partitions on 2 nodes. 16 partitions have fewer than 3 copies, because there are too few nodes.\n",
  );
  // Running it again must not report success either.
  writeFileSync(join(folder, "replicas"), "2");
  expect(await run(script, "cache", "2")).toEqual(refusal("only 2 of 3 copies"));
  for (const key of keys) expect(await entry(key)).toBe(key);
});

test.each([
  {
    where: "in the cluster",
    zones: ["a", "a", "a"],
    refused: "replicas take \\d+ MB, but 16 MB would remain",
  },
  {
    where: "in one zone",
    zones: ["a", "b", "a", "b"],
    refused: "zone a take \\d+ MB, but 8 MB would remain",
  },
])("scale-in.sh refuses if entries that can't be evicted wouldn't fit $where", async ({ zones, refused }) => {
  const pods = [];
  for (const [i, zone] of zones.entries()) {
    const options = ["--eviction", "none", "--max-memory", "8mb", "--zone", zone];
    pods.push(...(await scaleOut(i, i + 1, ...options)));
  }
  // With its replica, this fills about 70% of three pods.
  for (const key of keys) await entry(key, { method: "PUT", body: "v".repeat(43_000) });
  const usedBytes = async (): Promise<number> => {
    const { samples } = JSON.parse((await run("ringcache", "status", "--json")).stdout) as {
      samples: Samples;
    };
    return Object.values(samples).reduce((sum, sample) => sum + sample.memory_bytes, 0);
  };
  await expect.poll(usedBytes).toBeGreaterThan(16 * 2 ** 20);
  expect(await run(script, "cache", String(zones.length - 1))).toEqual({
    code: 1,
    stdout: "",
    stderr: expect.stringMatching(`${refused}, and --eviction is none`),
  });
  expect(pods.map((pod) => pod.isRunning)).toEqual(zones.map(() => true));
});

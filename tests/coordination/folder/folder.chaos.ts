/** The coordination folder is deleted, full or read-only under load, or shared by processes that can't reach each other. */
import { execFileSync } from "node:child_process";
import { appendFileSync, chownSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, type TestContext, test } from "vitest";
import { lightLoad, onStage, pause, type Stage, type StageOptions } from "../../support/chaos/stage.ts";
import { Cluster, eventually, Program, settled } from "../../support/processes/node-process.ts";
import { needsPrograms } from "../../support/requirements.ts";
import { startFolderStore } from "../../support/servers/test-store.ts";

const leaseMs = 3_000;
let parent: string;
let cluster: Cluster;
let isMounted: boolean;

beforeEach(() => {
  parent = mkdtempSync(join(tmpdir(), "ringcache-folder-"));
  cluster = new Cluster(join(parent, ".ringcache"));
  isMounted = false;
});
afterEach(async () => {
  await cluster.end();
  if (isMounted) execFileSync("umount", [parent]);
  rmSync(parent, { recursive: true });
});

function needsRoot(context: TestContext): void {
  if (process.platform !== "linux" || process.getuid?.() !== 0) context.skip("needs root on Linux");
}

function mountSmallDisk(): void {
  execFileSync("mount", ["-t", "tmpfs", "-o", "size=4m,mode=700", "tmpfs", parent]);
  isMounted = true;
}

function optionsOf(title: string): StageOptions {
  const store = async () => ({ ...(await startFolderStore()), url: cluster.nats });
  return { title, ...lightLoad, gapMsMax: 10_000, store };
}

/** Every lease has had time to expire, and the cluster can still change. */
async function expectUnharmed(stage: Stage) {
  await pause(1.5 * leaseMs);
  for (const node of stage.nodes) {
    for (const event of ["node-died", "peer-process-gone", "fenced"]) expect(node.events(event)).toEqual([]);
  }
  return [...stage.nodes, await stage.spawn("node-4").serving()];
}

async function expectWarnings(stage: Stage, cause: string): Promise<void> {
  for (const node of stage.nodes) {
    await eventually(
      () => node.status(),
      ({ warnings }) => warnings.some((warning) => warning.includes(cause)),
      `${node.id} reports that ${cause}`,
    );
  }
}

test("the cluster survives repeated deletion of the coordination folder", async () => {
  await onStage(optionsOf("the coordination folder is deleted"), async (stage) => {
    for (let round = 1; round <= 3; round++) {
      const remove = async () => rmSync(cluster.nats, { recursive: true });
      await eventually(remove, () => true, "no node has written to the folder during its removal");
      await eventually(
        async () => stage.nodes.flatMap((node) => node.events("table-restored")).length,
        (count) => count >= round,
        "the map is restored",
      );
    }
    return expectUnharmed(stage);
  });
});

test("the folder's file system is full for three leases", async (context) => {
  needsRoot(context);
  mountSmallDisk();
  await onStage(optionsOf("the coordination folder is full"), async (stage) => {
    const ballast = join(parent, "ballast");
    // A cleanup may free space again.
    const fill = () => expect(() => appendFileSync(ballast, Buffer.alloc(8 * 1024 ** 2))).toThrow(/ENOSPC/);
    const filling = setInterval(fill, 20);
    await Promise.all([pause(3 * leaseMs), expectWarnings(stage, "its file system is full")]).finally(() =>
      clearInterval(filling),
    );
    rmSync(ballast);
    return expectUnharmed(stage);
  });
});

test("the folder's file system is read-only for three leases", async (context) => {
  needsRoot(context);
  mountSmallDisk();
  await onStage(optionsOf("the coordination folder is read-only"), async (stage) => {
    const remount = async (mode: string) =>
      execFileSync("mount", ["-o", `remount,${mode}`, parent], { stdio: "pipe" });
    await eventually(
      () => remount("ro"),
      () => true,
      "no file is open for writing",
    );
    await Promise.all([pause(3 * leaseMs), expectWarnings(stage, "its file system is read-only")]);
    const newcomer = cluster.spawn("newcomer");
    expect((await newcomer.exited).code).toBe(1);
    expect(newcomer.stderr).toContain(`${cluster.nats}: its file system is read-only`);
    await remount("rw");
    return expectUnharmed(stage);
  });
});

test("an idle cluster doesn't sync the disk", async (context) => {
  needsPrograms(context, "strace");
  const trace = join(parent, "trace");
  const launcher = [
    "strace",
    "-D",
    "-f",
    "--seccomp-bpf",
    "-qq",
    "-o",
    trace,
    "-e",
    "trace=fsync,fdatasync,link,linkat",
  ];
  await cluster.spawn("a", { launcher }).serving();
  const calls = async () => readFileSync(trace, "utf8").split("\n");
  const isHeartbeat = (call: string): boolean => call.includes("-members/");
  await eventually(calls, (all) => all.filter(isHeartbeat).length >= 3, "the node has settled");
  const before = (await calls()).length - 1;
  const all = await eventually(
    calls,
    (now) => now.slice(before).filter(isHeartbeat).length >= 10,
    "ten heartbeats",
  );
  expect(all.slice(0, before).filter((call) => call.includes("sync("))).not.toEqual([]);
  expect(all.slice(before).filter((call) => call.includes("sync("))).toEqual([]);
});

test("a node in another network namespace is refused while others run, and takes over after they were killed", async (context) => {
  needsRoot(context);
  needsPrograms(context, "ip");
  const launcher = ["unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"];
  const first = await cluster.start("a");
  const refused = cluster.spawn("b", { launcher });
  expect((await refused.exited).code).toBe(1);
  expect(refused.stderr).toContain("their containers must share one network namespace");
  expect((await first.status()).members).toHaveLength(1);
  await first.kill();
  await cluster.spawn("b", { launcher }).serving();
});

test("recover finds the running nodes present", async () => {
  const nodes = await Promise.all([cluster.start("a"), cluster.start("b")]);
  await settled(nodes);
  const args = ["recover", "--cluster", "0123456789abcdef", "--force", "--coordination", cluster.nats];
  const command = cluster.add(new Program(args));
  expect((await command.exited).code).toBe(1);
  expect(command.stderr).toMatch(/Still running: (a, b|b, a)\./);
});

test("a folder of another user is refused", async (context) => {
  needsRoot(context);
  mkdirSync(cluster.nats, { mode: 0o700 });
  chownSync(cluster.nats, 65_534, 65_534);
  const node = cluster.spawn("a");
  expect((await node.exited).code).toBe(1);
  expect(node.stderr).toContain("it belongs to user 65534, and this process runs as user 0");
});

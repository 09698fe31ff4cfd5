/** State survives signals and pauses of real processes. */
import { rmSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { describe, expect, onTestFinished, test } from "vitest";
import { ask } from "../../support/command.ts";
import { checkHooks, LibraryProcess } from "../../support/processes/library-process.ts";
import { startNatsServer } from "../../support/servers/nats.ts";
import { newCluster, useNats } from "./counters.ts";
import { StorageFolder } from "./storage-folder.ts";

useNats();

const script = fileURLToPath(new URL("counter-app.mjs", import.meta.url));
const all = (value: number) => Array.from({ length: 200 }, () => value);

function deployment(kind: "ring" | "cache", shared: object = {}) {
  const storage = new StorageFolder();
  const cluster = newCluster();
  const spawn = (options: object = {}) => {
    const child = new LibraryProcess({
      kind,
      script,
      options: { ...cluster, folder: storage.path, ...shared, ...options },
    });
    onTestFinished(async () => void (await child.kill()));
    return child;
  };
  return { storage, cluster, spawn, start: (options?: object) => spawn(options).ready() };
}

async function signal(name: NodeJS.Signals, ...children: LibraryProcess[]): Promise<void> {
  for (const child of children) child.signal(name);
  await Promise.all(children.map((child) => child.exited));
}

describe.each([
  ["ring", undefined],
  ["ring", "exit"],
  ["cache", undefined],
  ["cache", "exit"],
  ["cache", "close"],
] as const)("a %s with the signal listener %s", (kind, listener) => {
  test("loses no counter on SIGTERM to one of two members, and then to the last", async () => {
    const { start, storage } = deployment(kind, { listener, saveMs: 20 });
    const a = await start({ node: "a" });
    const b = await start({ node: "b" });
    await a.do("add", 1);
    await signal("SIGTERM", a);
    expect(await b.do("add", 1)).toEqual(all(2));
    await signal("SIGTERM", b);
    expect([...storage.values.values()]).toEqual(all(2));
    expect(storage.reasons("release", "a")).toEqual(["handover"]);
    expect(storage.reasons("release", "b")).toEqual(["closing"]);
    expect(new Set(checkHooks(storage.hooksFile).values())).toEqual(new Set(["free"]));
    expect(a.stderr + b.stderr).toBe("");
  });

  test("serves every counter again after two unnamed members get Ctrl-C together", async () => {
    const { start } = deployment(kind, { listener });
    const before = [await start(), await start()];
    await before[0]!.do("add", 1);
    await signal("SIGINT", ...before);
    const [first] = await Promise.all([start(), start()]);
    // A cache whose processes exit without close() is served again once they have been given up.
    if (kind === "cache") await expect.poll(() => first.do("add", 0)).toEqual(all(1));
    expect(await first.do("add", 1)).toEqual(all(2));
    expect(before.map((child) => child.stderr)).toEqual(["", ""]);
  });
});

describe.each(["ring", "cache"] as const)("the last member of a %s", (kind) => {
  test.each([undefined, "exit"])(
    "saves on SIGTERM while NATS is down, with the signal listener %s",
    async (listener) => {
      const nats = await startNatsServer();
      onTestFinished(() => nats.stop());
      const { start, storage } = deployment(kind, { listener, coordination: nats.url });
      const member = await start({ node: "a" });
      await member.do("add", 1);
      await nats.kill();
      await signal("SIGTERM", member);
      expect([...storage.values.values()]).toEqual(all(1));
      expect(storage.reasons("release", "a")).toEqual(["closing"]);
    },
  );

  test.each(["SIGTERM", "SIGHUP", "SIGUSR2"] as const)(
    "saves on %s without bindToProcess()",
    async (name) => {
      const { start, storage } = deployment(kind, { binds: false, saveMs: 20 });
      const member = await start();
      await member.do("add", 1);
      await signal(name, member);
      expect([[...storage.values.values()], member.stderr]).toEqual([all(1), ""]);
    },
  );

  test.each(["exit", "crash"])("warns of unsaved state at an %s", async (ending) => {
    const member = await deployment(kind).start();
    await member.do("add", 1);
    member.send(JSON.stringify([0, ending]));
    await member.exited;
    expect(member.stderr).toContain("the process is ending before onRelease has saved 64 partitions");
  });

  test("warns, and exits with code 1, if its onRelease keeps failing", async () => {
    const { start, storage } = deployment(kind, { drainTimeoutMs: 500 });
    const member = await start();
    await member.do("add", 1);
    rmSync(storage.path, { recursive: true });
    await signal("SIGTERM", member);
    expect(await member.exited).toMatchObject({ code: 1 });
    expect(member.stderr).toContain("onRelease has not saved all partitions");
  });
});

test("after all members of a ring are killed, the next one waits, and a warning says why", async () => {
  const { start, spawn, cluster } = deployment("ring");
  await signal("SIGKILL", await start(), await start());
  const next = spawn();
  await expect
    .poll(() => next.stderr)
    .toMatch(/64 partitions are unavailable, waiting for .*ringcache recover --accept-loss/);
  expect(next.stdout).toBe("");
  const recovery = await ask([
    "recover",
    "--accept-loss",
    "--coordination",
    cluster.coordination,
    "--platform",
    cluster.platform,
  ]);
  expect(recovery.code).toBe(0);
  expect(await (await next.ready()).do("add", 1)).toEqual(all(1));
});

test("the late onRelease of a paused member is told that it has lost, and its token rejects the save", async () => {
  const { start, storage } = deployment("ring");
  const a = await start({ node: "a" });
  const b = await start({ node: "b" });
  await a.do("add", 1);
  b.signal("SIGSTOP");
  await expect.poll(() => a.do("owned")).toBe(64);
  const newer = await a.do<number[]>("add", 5);
  const c = await start({ node: "c" });
  await signal("SIGTERM", a);
  b.signal("SIGCONT");
  await expect.poll(() => storage.reasons("release", "b")).toEqual(["lost"]);
  await expect.poll(() => b.do("owned")).toBe(32);
  expect(await c.do("add", 0)).toEqual(newer);
});

test.each([undefined, "exit"])(
  "a member with data finishes onRelease before the next onOwn, with the signal listener %s",
  async (listener) => {
    const { start, storage } = deployment("cache", { listener, saveMs: 300, partitions: 8 });
    const withData = (node: string) => start({ node, data: { dir: join(storage.path, node) } });
    const a = await withData("a");
    const b = await withData("b");
    await a.do("add", 1);
    await signal("SIGTERM", a);
    expect(await b.do("add", 1)).toEqual(all(2));
    await signal("SIGTERM", b);
    expect(new Set(checkHooks(storage.hooksFile).values())).toEqual(new Set(["free"]));
    expect([...storage.values.values()]).toEqual(all(2));
    expect(storage.reasons("release", "a")).toEqual(["handover", "closing"]);
    const [again] = await Promise.all([withData("b"), withData("a")]);
    expect(await again.do("add", 1)).toEqual(all(3));
    expect(storage.reasons("own", "b").slice(0, 3)).toEqual(["handover", "failover", "resumed"]);
  },
);

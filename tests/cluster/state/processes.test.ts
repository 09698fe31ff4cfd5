/** State survives signals and pauses of real processes. */
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { describe, expect, onTestFinished, test } from "vitest";
import { ask } from "../../support/command.ts";
import { checkHooks, LibraryProcess } from "../../support/processes/library-process.ts";
import { startNatsServer } from "../../support/servers/nats.ts";
import { backends } from "../../support/servers/test-store.ts";
import { newCluster, useNats } from "./counters.ts";
import { StorageFolder } from "./storage-folder.ts";

useNats();

const script = fileURLToPath(new URL("counter-app.mjs", import.meta.url));
const patiently = { timeout: 45_000 };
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
      // Without a lease, another member may have taken over.
      expect(storage.reasons("release", "a")).toEqual(["lost"]);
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
    expect(member.stderr).toContain("the process is ending before onRelease has finished for 64 partitions");
  });

  test("warns, and exits with code 1, if its onRelease keeps failing", async () => {
    const { start, storage } = deployment(kind, { drainTimeoutMs: 500 });
    const member = await start();
    await member.do("add", 1);
    rmSync(storage.path, { recursive: true });
    await signal("SIGTERM", member);
    expect(await member.exited).toMatchObject({ code: 1 });
    expect(member.stderr).toContain("onRelease has not saved 64 partitions");
  });
});

test.each(["ring", "cache"] as const)(
  "a %s in a node:cluster worker saves when its primary is killed",
  async (kind) => {
    const { storage, cluster } = deployment(kind);
    const primary = join(storage.path, "primary.mjs");
    writeFileSync(
      primary,
      `import cluster from "node:cluster"; cluster.setupPrimary({ exec: ${JSON.stringify(script)} }); cluster.fork();`,
    );
    const child = new LibraryProcess({
      kind,
      script: primary,
      options: { ...cluster, folder: storage.path, saveMs: 100 },
    });
    onTestFinished(async () => void (await child.kill()));
    await (await child.ready()).do("add", 1);
    await signal("SIGKILL", child);
    await expect.poll(() => [...storage.values.values()]).toEqual(all(1));
  },
);

test.each(["ring", "cache"] as const)(
  "a %s gets its counters back from a member whose onOwn throws, which is ready once it recovers",
  async (kind) => {
    const { start, spawn, storage } = deployment(kind);
    const [a, b] = [await start(), await start()];
    await a.do("add", 1);
    const brokenBy = join(storage.path, "broken");
    writeFileSync(brokenBy, "");
    const broken = spawn({ brokenBy });
    await expect
      .poll(() => broken.stderr, patiently)
      .toMatch(/onOwn.*leaves its partitions to other members/);
    await expect.poll(async () => (await a.do<number>("owned")) + (await b.do<number>("owned"))).toBe(64);
    expect(await a.do("add", 1)).toEqual(all(2));
    expect(broken.stdout).toBe("");
    rmSync(brokenBy);
    await broken.ready();
    expect(await broken.do("owned")).toBe(21);
    expect(await broken.do("add", 1)).toEqual(all(3));
  },
);

describe.each(backends)("with $name", (backend) => {
  async function onStore() {
    const store = await backend.start();
    onTestFinished(() => store.stop());
    return deployment("ring", { coordination: store.url });
  }

  test("unnamed members serve the saved counters after all were killed on this machine", async () => {
    const { start } = await onStore();
    const first = await start();
    await first.do("add", 1);
    const before = [await start(), await start()];
    await signal("SIGTERM", first);
    await signal("SIGKILL", ...before);
    const after = await Promise.all([start(), start()]);
    expect(await after[0].do("add", 1)).toEqual(all(2));
    expect(after.map((child) => child.stderr)).toEqual(["", ""]);
  });

  test("the last member serves everything after owners and their standbys were killed together", async () => {
    const { start } = await onStore();
    const [a, b, c] = [await start(), await start(), await start()];
    await signal("SIGKILL", a, b);
    await expect.poll(() => c.do("owned"), patiently).toBe(64);
  });
});

describe("a blocked event loop", () => {
  const warning = (cause: string) =>
    new RegExp(`RINGCACHE_OPTION.*event loop was blocked for \\d{4,} ms${cause}, .*leaseMs`);

  test("is named in a warning with its hook, and a longer leaseMs makes the members ready", async () => {
    const options = { parseMs: 4_500, partitions: 4 };
    const { spawn } = deployment("ring", options);
    const members = [spawn(), spawn()];
    await expect
      .poll(() => members.map(({ stderr }) => stderr).join(), patiently)
      .toMatch(warning(" while onOwn was running"));
    await signal("SIGKILL", ...members);

    const { start } = deployment("ring", { ...options, leaseMs: 10_000 });
    const advised = await Promise.all([start(), start()]);
    expect(await advised[0].do("add", 1)).toEqual(all(1));
    expect(advised.map((child) => child.stderr)).toEqual(["", ""]);
  });

  test.each(["parse", "parseInHandler"])("is named in a warning without a hook: %s", async (command) => {
    const { start } = deployment("ring", { leaseMs: 1_500, heartbeatMs: 300 });
    const [, blocked] = [await start(), await start()];
    await blocked.do(command, 4_000).catch(() => undefined);
    await expect.poll(() => blocked.stderr).toMatch(warning(""));
  });
});

test("after all members of a ring are killed on another machine, the next one waits, and a warning says why", async () => {
  const { start, spawn, cluster } = deployment("ring");
  const elsewhere = { advertiseHost: "127.0.0.2" };
  await signal("SIGKILL", await start(elsewhere), await start(elsewhere));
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

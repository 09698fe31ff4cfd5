/** A `joinRing` program with hooks and calls, as it was written for 0.8.0, during its upgrade. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { thisRelease } from "../../src/config/release.ts";
import { createCache } from "../../src/index.ts";
import { joinRing, type RingStats } from "../../src/ring/index.ts";
import { silentLog } from "../../src/telemetry/log.ts";
import { ringcache } from "../support/processes/deployment.ts";
import { projectWith } from "../support/processes/development-project.ts";
import { checkHooks, LibraryProcess } from "../support/processes/library-process.ts";
import { nats } from "../support/servers/test-store.ts";
import { installBuild, root } from "../support/upstream.ts";
import { folderOf } from "./releases.ts";

const nodes = ["a", "b", "c"];
const partitions = 12;
const keys = Array.from({ length: 24 }, (_, i) => `key ${i}`);

async function expectOwnersToAnswer(caller: LibraryProcess): Promise<void> {
  const answers = await Promise.all(keys.map((key) => caller.do("callOwner", key, "owns", key)));
  expect(answers).toEqual(keys.map(() => true));
}

async function expectCalls(caller: LibraryProcess, from: string): Promise<void> {
  const payload = { list: [1, "two", null] };
  const broadcast = async (method: string) =>
    (await caller.do<{ node: string }[]>("broadcast", method, payload)).sort((a, b) =>
      a.node.localeCompare(b.node),
    );
  const failure = { code: "HANDLER_FAILED", message: "no luck today", outcome: "unknown" };
  for (const node of nodes) {
    expect(await caller.do("call", node, "echo", payload)).toEqual({ node, from, payload });
    await expect(caller.do("call", node, "nothing")).rejects.toMatchObject({ code: "METHOD_UNKNOWN" });
    const thrown = node === from ? { code: undefined, message: failure.message } : failure;
    await expect(caller.do("call", node, "fail")).rejects.toMatchObject(thrown);
    const owners = await Promise.all(keys.map((key) => caller.do("nodeFor", key)));
    const key = keys[owners.indexOf(node)];
    expect(await caller.do("callOwner", key, "echo", payload)).toEqual({ node, from, payload });
    await expect(caller.do("callOwner", key, "fail")).rejects.toMatchObject(thrown);
  }
  expect(await broadcast("echo")).toEqual(
    nodes.map((node) => ({ node, ok: true, payload: { node, from, payload } })),
  );
  expect(await broadcast("fail")).toMatchObject(nodes.map((node) => ({ node, ok: false })));
}

test("a ring's hooks keep their order, and its calls their results, through an upgrade from 0.8.0", async () => {
  const released = folderOf("9beead67");
  const files = {
    "program.mjs": readFileSync(join(released, "tests/support/processes/library-child.mjs"), "utf8"),
  };
  const [old, current] = [released, root].map((build) => {
    const project = projectWith(join(root, "node_modules"), files);
    installBuild(project, build);
    return project;
  }) as [string, string];
  const hooksFile = join(old, "hooks");
  const store = await nats.start();
  onTestFinished(() => store.stop());
  const start = (node: string, project: string): Promise<LibraryProcess> => {
    const options = { coordination: store.url, node, partitions };
    const script = join(project, "program.mjs");
    const child = new LibraryProcess({ kind: "ring", options, hooksFile, hookMs: 20, script });
    onTestFinished(async () => void (await child.kill()));
    return child.ready();
  };
  const running = await Promise.all(nodes.map((node) => start(node, old)));

  const during = async (change: Promise<unknown>, callers: readonly LibraryProcess[]): Promise<void> => {
    let isOver = false;
    const call = async (caller: LibraryProcess): Promise<void> => {
      while (!isOver) await expectOwnersToAnswer(caller);
    };
    await Promise.all([...callers.map(call), change.finally(() => (isOver = true))]);
    for (const child of running)
      await expect
        .poll(() => child.do<RingStats>("stats"))
        .toMatchObject({
          owned_partitions: 4,
          is_rebalancing: false,
          partitions_by_node: { a: 4, b: 4, c: 4 },
        });
    for (const [i, child] of running.entries()) await expectCalls(child, nodes[i]!);
    const holders = nodes.flatMap((node) => Array(4).fill(`own ends ${node}`));
    expect([...checkHooks(hooksFile).values()].sort()).toEqual(holders);
  };
  const replace = async (i: number, project: string): Promise<void> => {
    await running[i]!.do("close");
    running[i] = await start(nodes[i]!, project);
  };
  // The second step is a rollback.
  for (const [i, project] of [
    [0, current],
    [0, old],
    [0, current],
    [1, current],
    [2, current],
  ] as const)
    await during(replace(i, project), running.toSpliced(i, 1));

  const finish = () => ringcache("upgrade", "--finish", "--coordination", store.url);
  const finished = { code: 0, text: expect.stringContaining(`level ${thisRelease.level}`) };
  await during(Promise.resolve(expect.poll(finish).toMatchObject(finished)), running);
  for (const child of running) await child.do("close");
  expect([...checkHooks(hooksFile).values()]).toEqual(Array(partitions).fill("free"));
});

/** Starts the program of 0.8.0 as the founder of a cluster, which therefore has feature level 8. */
async function releasedFounder(
  kind: "ring" | "cache",
): Promise<{ old: LibraryProcess; options: { coordination: string; partitions: number } }> {
  const released = folderOf("9beead67");
  const program = readFileSync(join(released, "tests/support/processes/library-child.mjs"), "utf8");
  const project = projectWith(join(root, "node_modules"), { "program.mjs": program });
  installBuild(project, released);
  const store = await nats.start();
  onTestFinished(() => store.stop());
  const options = { coordination: store.url, partitions };
  const old = new LibraryProcess({
    kind,
    options: { ...options, node: "old" },
    script: join(project, "program.mjs"),
  });
  onTestFinished(async () => void (await old.kill()));
  return { old: await old.ready(), options };
}

test("handlers serve this release's callers at feature level 8, and give a caller of 0.8.0 an error", async () => {
  const { old, options } = await releasedFounder("ring");
  const handlers = { key: (_: undefined, { key }: { key: string }) => key };
  const member = await joinRing({ ...options, handlers });
  const client = await joinRing({ ...options, role: "client" });
  await expect.poll(() => member.ownedPartitions()).toHaveLength(partitions / 2);
  const key = keys.find((one) => member.ownsKey(one))!;
  expect([client.featureLevel, await client.callOwner(key, "key")]).toEqual([8, key]);
  await expect(old.do("callOwner", key, "key")).rejects.toMatchObject({
    code: "HANDLER_FAILED",
    message: expect.stringContaining("from release 0.9.0 or later"),
  });
  await client.close();
  await member.close();
});

test("onOwn stores no entries until the cluster has feature level 9", async () => {
  const { old, options } = await releasedFounder("cache");
  await old.do("close");
  const codes = new Set<string>();
  const cache = await createCache({
    ...options,
    log: silentLog,
    whenHookFails: "retry",
    onOwn: (_, { cache }) =>
      cache.setMany(keys.map((key) => [key, 1])).catch((error) => {
        codes.add(error.code);
        throw error;
      }),
  });
  await expect.poll(() => [...codes]).toEqual(["UPGRADE_INCOMPLETE"]);
  expect(await ringcache("upgrade", "--finish", "--coordination", options.coordination)).toMatchObject({
    code: 0,
  });
  await cache.node.whenReady();
  expect((await cache.getMany(keys)).size).toBe(keys.length);
  await cache.close();
});

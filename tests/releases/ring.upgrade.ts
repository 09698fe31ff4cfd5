/** A `joinRing` program with hooks and calls, as it was written for the last release, during its upgrade. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { thisRelease } from "../../src/config/release.ts";
import type { RingStats } from "../../src/ring/index.ts";
import { driver, RecipeProcess } from "../docs/recipes/recipe-process.ts";
import { ringcache } from "../support/processes/deployment.ts";
import { projectWith } from "../support/processes/development-project.ts";
import { checkHooks, LibraryProcess } from "../support/processes/library-process.ts";
import { nats } from "../support/servers/test-store.ts";
import { installBuild, root } from "../support/upstream.ts";
import { folderOf, lastRelease, prebuild } from "./releases.ts";

prebuild(lastRelease.commit);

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

test("handlers exchange clones with the last release, and `handle()` gets JSON from it", async () => {
  const store = await nats.start();
  onTestFinished(() => store.stop());
  const program = `
    import { joinRing } from "ringcache/ring";
    const handlers = { echo: (payload) => [typeof payload.when, new Date(0)], forward: (key, { ring }) => ring.callOwner(key, "echo", {}) };
    const ring = await joinRing({ coordination: "${store.url}", node: process.env.NODE_ID, handlers });
    ring.handle("plain", (payload) => typeof payload.when);
    await ring.bindToProcess();
    const keyOn = (node) => ${JSON.stringify(keys)}.find((key) => ring.nodeFor(key) === node);
    const typesOn = (node) => ring.callOwner(keyOn(node), "echo", { when: new Date(0), method() {} }).then(([type, when]) => [type, typeof when]);
    ${driver}`;
  const start = async (node: string, build: string): Promise<RecipeProcess> => {
    const project = projectWith(join(root, "node_modules"), { "app.mjs": program });
    installBuild(project, build);
    const started = new RecipeProcess(project, [`NODE_ID=${node}`]);
    await started.output();
    return started;
  };
  const old = await start("old", folderOf(lastRelease.commit));
  await start("a", root);
  const current = await start("b", root);
  for (const caller of [old, current])
    expect(await caller.evaluate('Promise.all(["old", "a", "b"].map(typesOn))')).toEqual(
      Array(3).fill(["object", "object"]),
    );
  for (const [caller, owner] of [
    [old, "b"],
    [current, "old"],
    [current, "a"],
  ] as const)
    expect(await caller.evaluate(`ring.callOwner(keyOn("${owner}"), "plain", { when: new Date(0) })`)).toBe(
      "string",
    );
  expect(await current.evaluate('ring.callOwner(keyOn("a"), "forward", keyOn("old"))')).toEqual([
    "undefined",
    new Date(0).toJSON(),
  ]);
});

test("a ring's hooks keep their order, and its calls their results, through an upgrade from the last release", async () => {
  const released = folderOf(lastRelease.commit);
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

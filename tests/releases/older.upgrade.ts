/** Releases before the last one can't share a live cluster with this tree, but what they leave behind resumes. */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { thisRelease } from "../../src/config/release.ts";
import { expectEntries, writeEntries } from "../support/clients/numbered-entries.ts";
import { adviceIn, ringcache } from "../support/processes/deployment.ts";
import { Cluster, type NodeProcess, settled } from "../support/processes/node-process.ts";
import { type Backend, folder, nats, postgres } from "../support/servers/test-store.ts";
import { temporaryFolder } from "./compatibility/stored-cluster.ts";
import { lastRelease, programOf, releases, tooOldRelease } from "./releases.ts";

const older = releases.slice(0, -1);
const ids = ["node-1", "node-2"];

/** Two members of the release with entries, and with data folders if it has persistence. */
async function deploy({ commit, level }: (typeof releases)[number], backend: Backend = nats) {
  const [store, data, old] = [await backend.start(), temporaryFolder(), programOf(commit)];
  const cluster = new Cluster(store.url, ["--partitions", "4"]);
  onTestFinished(async () => {
    await cluster.end();
    await store.stop();
  });
  const spawn = (id: string, options: { script?: string; nats?: string } = {}) =>
    cluster.spawn(id, { ...options, args: level < 2 ? [] : ["--data", join(data, id)] });
  const nodes = await Promise.all(ids.map((id) => spawn(id, { script: old }).serving()));
  await settled(nodes);
  await writeEntries(nodes[0]!, 1);
  const files = () =>
    readdirSync(data, { recursive: true, withFileTypes: true })
      .filter((file) => file.isFile() && file.name !== "reserve" && file.parentPath.includes("node-2"))
      .map(({ parentPath, name }) => [name, readFileSync(join(parentPath, name), "base64")]);
  return { cluster, store, old, spawn, nodes: nodes as [NodeProcess, NodeProcess], files };
}

async function expectResumed(started: NodeProcess[], hasEntries = true): Promise<void> {
  const nodes = await Promise.all(started.map((node) => node.serving()));
  for (const node of nodes) expect((await node.status()).feature_level).toBe(thisRelease.level);
  await settled(nodes);
  if (!hasEntries) await writeEntries(nodes[0]!, 1);
  await expectEntries(nodes.at(-1)!, 1);
}

test.each([
  ...older.map((release) => ({ release, backend: nats })),
  ...[folder, postgres].map((backend) => ({ release: releases[4], backend })),
])(
  "a live member of $release.version on $backend.name is named and left intact, and its stopped cluster resumes",
  async ({ release, backend }) => {
    const { cluster, store, old, spawn, nodes, files } = await deploy(release, backend);
    const [running, replaced] = nodes;
    await replaced.terminate();
    const before = files();
    const refusal = `node-1 runs ringcache ${release.version}, and ringcache ${thisRelease.release} runs only beside ${lastRelease.version} or later`;
    const [member, diskless] = [spawn("node-2"), cluster.spawn("node-3")];
    const client = await ringcache("status", "--coordination", store.url);
    expect(client).toEqual({ code: 1, text: expect.stringContaining(refusal) });
    for (const node of [member, diskless])
      expect([(await node.exited).code, node.stderr]).toEqual([1, expect.stringContaining(refusal)]);
    expect(files()).toEqual(before);
    expect((await running.status()).feature_level ?? 1).toBe(release.level);

    const returned = await spawn("node-2", { script: old }).serving();
    await settled([running, returned]);
    await expectEntries(returned, 1);
    await cluster.end();
    await expectResumed(
      ids.map((id) => spawn(id)),
      release.level >= 2,
    );
  },
);

test("a member that was only paused is fenced, and can't rejoin", async () => {
  const { spawn, nodes } = await deploy(tooOldRelease);
  const [paused, stopped] = nodes;
  paused.signal("SIGSTOP");
  await stopped.kill();
  const node = await spawn("node-2").serving();
  paused.signal("SIGCONT");
  const { msg } = await node.logged("member-refused", 30_000, ({ member }) => member === paused.id);
  expect(msg).toContain(`it runs ringcache ${tooOldRelease.version}`);
  await expectEntries(node, 1);
});

test("a command doesn't raise the level of a cluster that has crashed", async () => {
  const { cluster, store, old, spawn } = await deploy(tooOldRelease);
  await cluster.end();
  expect((await ringcache("status", "--coordination", store.url, "--timeout", "8s")).code).toBe(1);
  await expectEntries(await spawn("node-1", { script: old }).serving(), 1);
});

test.each([releases[1], releases[2]])(
  "the map of $version is restored from its data folders to an empty store, and by recover",
  async (release) => {
    const [empty, taken] = [await nats.start(), await nats.start()];
    onTestFinished(async () => void (await Promise.all([empty.stop(), taken.stop()])));
    const restored = await deploy(release);
    await restored.cluster.end();
    await expectResumed(ids.map((id) => restored.spawn(id, { nats: empty.url })));

    const { cluster, spawn } = await deploy(release);
    await cluster.end();
    await (await cluster.spawn("other", { nats: taken.url }).serving()).terminate();
    const refused = spawn("node-1", { nats: taken.url });
    await refused.exited;
    expect(await ringcache(...adviceIn(refused.stderr).split(" ").slice(1))).toMatchObject({ code: 0 });
    await expectResumed(ids.map((id) => spawn(id, { nats: taken.url })));
  },
);

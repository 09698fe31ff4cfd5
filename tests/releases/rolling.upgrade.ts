/** Upgrades a cluster from the last release, node by node under constant load, including a rollback. */
import { expect, test } from "vitest";
import { thisRelease } from "../../src/config/release.ts";
import type { Endpoint } from "../support/chaos/load.ts";
import { lightLoad, onStage, type Stage } from "../support/chaos/stage.ts";
import { eventually, type NodeProcess, Program } from "../support/processes/node-process.ts";
import { fakeRelease, lastRelease, programOf, tooOldRelease } from "./releases.ts";

/** Only distinguishes a hung partition from a busy machine. */
const gapMsMax = 10_000;
const readyMsMax = 40_000;

const { version } = lastRelease;
// A build blocks this process, and with it the clients, so none may happen under load.
const previousRelease = programOf(lastRelease.commit);
const tooOldProgram = programOf(tooOldRelease.commit);

test("a rolling upgrade from the last release under load", async () => {
  const options = { title: `from ${version}`, suite: "upgrade", gapMsMax, script: previousRelease };
  await onStage(options, async (stage) => {
    const [first, second, third] = stage.endpoints as [Endpoint, Endpoint, Endpoint];
    await replace(stage, first);
    // Kill an old node in the mixed cluster, so that replicas on one release take over from an owner on the
    // other.
    await stage.kill(second);
    await begin(stage, second, previousRelease);
    await replace(stage, second);
    // Roll one node back, then upgrade it again.
    await replace(stage, first, previousRelease);
    await replace(stage, first);
    const { stdout } = await ringcache(stage, "upgrade");
    expect(stdout).toMatch(new RegExp(`^${version} +node-3$`, "m"));
    expect(stdout).toMatch(new RegExp(`^${thisRelease.release} +node-\\d, node-\\d$`, "m"));
    await replace(stage, third);
    expect((await ringcache(stage, "upgrade", "--finish")).code).toBe(0);
    await expectLevel(stage, thisRelease.level);
    await refusesOthers(stage);
    return stage.nodes;
  });
});

test("an older cluster goes through the last release under load, without waiting for its level", async () => {
  const title = `from ${tooOldRelease.version}`;
  await onStage({ title, suite: "upgrade", gapMsMax, script: tooOldProgram }, async (stage) => {
    for (const endpoint of stage.endpoints) await replace(stage, endpoint, previousRelease);
    await expectLevel(stage, tooOldRelease.level);
    const [first] = stage.endpoints as [Endpoint];
    await replace(stage, first);
    await expectLevel(stage, lastRelease.level);
    // The raised level still allows a rollback.
    await replace(stage, first, previousRelease);
    for (const endpoint of stage.endpoints) {
      await replace(stage, endpoint);
      await expectLevel(stage, lastRelease.level);
    }
    return stage.nodes;
  });
});

test("the level of a later release waits for this one, and then refuses it", async () => {
  const next = { ...thisRelease, release: "1.0.0", level: thisRelease.level + 1 };
  await onStage({ title: "to a later release", suite: "upgrade", gapMsMax, ...lightLoad }, async (stage) => {
    const script = fakeRelease(next);
    const [last, ...others] = stage.endpoints as [Endpoint, ...Endpoint[]];
    for (const endpoint of others) await replace(stage, endpoint, script);
    const early = await ringcache(stage, "upgrade", "--finish");
    expect([early.code, early.stderr]).toEqual([
      1,
      expect.stringContaining(`node-1 (ringcache ${thisRelease.release})`),
    ]);
    await replace(stage, last, script);
    await expectLevel(stage, thisRelease.level);
    expect((await ringcache(stage, "upgrade", "--finish")).code).toBe(0);
    await expectLevel(stage, next.level);
    const refused = stage.cluster.spawn("old");
    expect([(await refused.exited).code, refused.stderr]).toEqual([
      1,
      expect.stringContaining("requires ringcache 1.0.0"),
    ]);
    return stage.nodes;
  });
});

async function expectLevel(stage: Stage, level: number): Promise<void> {
  for (const node of stage.nodes)
    await eventually(
      () => node.status(),
      (status) => status.feature_level === level,
      `${node.id} reports feature level ${level}`,
    );
}

/**
 * Restarts the node gracefully. Its clients detect the shutdown from its responses and use other nodes until
 * it is back.
 */
async function replace(stage: Stage, endpoint: Endpoint, script?: string): Promise<void> {
  await endpoint.node.terminate();
  await expect.poll(() => endpoint.state).toBe("leaving");
  await begin(stage, endpoint, script);
}

async function begin(stage: Stage, endpoint: Endpoint, script?: string): Promise<void> {
  const node = await stage.spawn(endpoint.id, script).serving();
  endpoint.reopen(node);
  // As in any rolling restart, wait until this node is ready before restarting the next.
  await node.logged("ready", readyMsMax);
}

/**
 * A node that is too old or too new exits with a one-line error that names both releases, without affecting
 * the cluster.
 */
async function refusesOthers(stage: Stage): Promise<void> {
  const { epoch } = await stage.nodes[0]!.status();
  const said = /runs ringcache (\S+?),? .*ringcache (\S+) /;
  const cases = [
    [tooOldProgram, tooOldRelease.version],
    [fakeRelease({ release: "9.0.0", protocols: [8, 9], level: thisRelease.level }), "9.0.0"],
  ] as const;
  const ends = cases.map(async ([script, release]) => {
    const node = stage.cluster.spawn(`other-${release}`, { script, args: ["--start-timeout", "8s"] });
    const { code } = await node.exited;
    const lines = node.stderr.trimEnd().split("\n");
    expect([code, lines.length, said.exec(lines[0]!)?.slice(1)], node.stderr).toEqual([
      1,
      1,
      [release, thisRelease.release],
    ]);
  });
  await Promise.all(ends);
  const status = await stage.nodes[0]!.status();
  expect([status.epoch, status.members.length]).toEqual([epoch, 3]);
}

async function ringcache(
  stage: Stage,
  ...args: string[]
): Promise<Pick<NodeProcess, "stdout" | "stderr"> & { code: number | null }> {
  const { httpHost, httpPort } = stage.nodes[0]!;
  const program = stage.cluster.add(new Program([...args, "--url", `http://${httpHost}:${httpPort}`]));
  const { code } = await program.exited;
  return { code, stdout: program.stdout, stderr: program.stderr };
}

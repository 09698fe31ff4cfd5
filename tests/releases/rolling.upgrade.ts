/** Upgrades a cluster from each earlier release, node by node under constant load, including a rollback. */
import { expect, test } from "vitest";
import { thisRelease } from "../../src/config/release.ts";
import type { Endpoint } from "../support/chaos/load.ts";
import { onStage, type Stage } from "../support/chaos/stage.ts";
import { eventually, type NodeProcess, Program, settled } from "../support/processes/node-process.ts";
import { releasesOfTier } from "../support/tier.ts";
import { fakeRelease, programOf, releases } from "./releases.ts";

/** Only distinguishes a hung partition from a busy machine. */
const gapMsMax = 10_000;
const readyMsMax = 40_000;

test.each(releasesOfTier(releases))(
  "a rolling upgrade from $version under load",
  async ({ version, level, commit }) => {
    const previousRelease = programOf(commit);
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
      expect((await ringcache(stage, "upgrade")).stdout).toMatch(
        new RegExp(`^${version} +node-3\n${thisRelease.release} +node-\\d, node-\\d\n`),
      );
      const early = await ringcache(stage, "upgrade", "--finish");
      expect([early.code, early.stderr]).toEqual([
        1,
        expect.stringContaining(`node-3 (ringcache ${version})`),
      ]);
      await replace(stage, third);
      expect((await first.node.status()).feature_level).toBe(level);
      expect((await ringcache(stage, "upgrade", "--finish")).code).toBe(0);
      const isFinished = ({ feature_level }: { feature_level?: number }): boolean =>
        feature_level === thisRelease.level;
      for (const { node } of stage.endpoints) {
        await eventually(() => node.status(), isFinished, `${node.id} reports the new feature level`);
      }
      await (level === 1
        ? refusesFirstRelease(stage, previousRelease)
        : refusesOthers(stage, previousRelease, version));
      return stage.nodes;
    });
  },
);

/**
 * Restarts the node gracefully. Its clients detect the shutdown from its responses and use other nodes until
 * it is back.
 */
async function replace(stage: Stage, endpoint: Endpoint, script?: string): Promise<void> {
  if (endpoint.node.script.includes(releases[0].commit)) await takeOutOfRotation(endpoint);
  await endpoint.node.terminate();
  await expect.poll(() => endpoint.state).toBe("leaving");
  await begin(stage, endpoint, script);
}

/** As the changelog advises: a busy 0.1.0 node closes connections with unread requests when it stops. */
async function takeOutOfRotation(endpoint: Endpoint): Promise<void> {
  endpoint.state = "leaving";
  await expect.poll(() => endpoint.pending).toBe(0);
}

async function begin(stage: Stage, endpoint: Endpoint, script?: string): Promise<void> {
  const node = await stage.spawn(endpoint.id, script).serving();
  endpoint.reopen(node);
  // As in any rolling restart, wait until this node is ready before restarting the next.
  if (script === undefined) await node.logged("ready", readyMsMax);
  // 0.1.0 doesn't log that event.
  else await settled(stage.nodes, readyMsMax);
}

/** 0.1.0 can't read a refusal and waits for its start timeout, so the reason is in the coordinator's log. */
async function refusesFirstRelease(stage: Stage, script: string): Promise<void> {
  const { node: coordinator } = await stage.coordinator();
  const { epoch } = await coordinator.status();
  const node = stage.cluster.spawn("other", { script });
  const { msg } = await coordinator.logged("member-refused", readyMsMax, ({ member }) => member === node.id);
  expect(msg).toMatch(new RegExp(`runs ringcache 0.1.0, .*ringcache ${thisRelease.release} `));
  const status = await coordinator.status();
  expect([status.epoch, status.members.length]).toEqual([epoch, 3]);
  await node.kill();
}

/**
 * A node that is too old or too new exits with a one-line error that names both releases, without affecting
 * the cluster.
 */
async function refusesOthers(stage: Stage, previousRelease: string, version: string): Promise<void> {
  const { epoch } = await stage.nodes[0]!.status();
  const said = /runs ringcache (\S+?),? .*ringcache (\S+) /;
  const cases = [
    [previousRelease, version],
    [fakeRelease({ release: "0.1.9", protocols: [2, 3], level: 1 }), "0.1.9"],
    [fakeRelease({ release: "9.0.0", protocols: [8, 9], level: 9 }), "9.0.0"],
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

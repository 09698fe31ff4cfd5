/**
 * Sends the same random commands to a real redis-server and to a cluster whose nodes are being upgraded and
 * rolled back. Replies must match, whichever release receives the request, owns the key or replicates it.
 */
import fc from "fast-check";
import { afterAll, afterEach, beforeAll, test } from "vitest";
import { play, type SendMode } from "../redis/commands/play.ts";
import { stringsOfOne, stringsOfTwo } from "../redis/commands/random-commands.ts";
import { Cluster, type NodeProcess, settled } from "../support/processes/node-process.ts";
import { redisPort } from "../support/redis/subject.ts";
import { testSeed } from "../support/seed.ts";
import { type NatsServer, startNatsServer } from "../support/servers/nats.ts";
import { type RedisServer, startRedisServer } from "../support/servers/redis.ts";
import { releasesOfTier } from "../support/tier.ts";
import { programOf, releases } from "./releases.ts";

let redis: RedisServer;
let nats: NatsServer;
let cluster: Cluster;
let previousRelease: string;

beforeAll(async () => {
  [redis, nats] = await Promise.all([startRedisServer(), startNatsServer()]);
});
afterEach(() => cluster?.end());
afterAll(async () => {
  await Promise.all([redis?.stop(), nats?.stop()]);
});

function start(id: string, release: "old" | "new"): Promise<NodeProcess> {
  return cluster.spawn(id, release === "old" ? { script: previousRelease } : {}).serving();
}

test.each(releasesOfTier(releases))(
  "a cluster mixed with $version replies as Redis does",
  async ({ commit }) => {
    previousRelease = programOf(commit);
    cluster = new Cluster(nats.url, ["--redis", "127.0.0.1:0", "--platform", commit]);
    const old = await start("old", "old");
    const others = [await start("other-0", "old"), await start("other-1", "old")];
    await settled([old, ...others]);
    await playThrough(old, restartAs([old], others, ["new", "new"]));
    const [first, second] = others as [NodeProcess, NodeProcess];
    await playThrough(first, restartAs([first], [second, old], ["old", "new"]));
  },
);

/** Restarts the nodes in `others` one at a time, each on the corresponding release. */
async function restartAs(
  stay: readonly NodeProcess[],
  others: NodeProcess[],
  releases: readonly ("old" | "new")[],
): Promise<void> {
  for (const [i, release] of releases.entries()) {
    const { id } = others[i]!;
    await others[i]!.terminate();
    others[i] = await start(id, release);
    await settled([...stay, ...others]);
  }
}

async function playThrough(node: NodeProcess, changes: Promise<void>): Promise<void> {
  let isOver = false;
  const changing = changes.finally(() => {
    isOver = true;
  });
  const sides = { expected: redis.port, actual: redisPort(node) };
  const modes: readonly SendMode[] = ["steps", "whole"];
  try {
    for (let played = 0; !isOver; played++) {
      const mode = modes[played % modes.length]!;
      const sequence = mode === "steps" ? stringsOfTwo : stringsOfOne;
      // A failure during a restart may not reproduce, so report the first one without shrinking.
      await fc.assert(
        fc.asyncProperty(sequence, (steps) => play(steps, sides, played % 4 < 2 ? 2 : 3, mode)),
        { seed: testSeed - 1 + played, numRuns: 5, endOnFailure: true },
      );
    }
  } finally {
    await changing;
  }
}

/**
 * Runs the differential test's random commands while nodes join and leave. Clients of a node that stays must
 * not notice.
 */
import * as fc from "fast-check";
import { Redis } from "ioredis";
import { createCluster, DisconnectsClientError, SocketClosedUnexpectedlyError } from "redis";
import { afterAll, beforeAll, expect, test } from "vitest";
import { type NodeProcess, settled } from "../../support/processes/node-process.ts";
import { type RedisNodes, startRedisNodes } from "../../support/redis/subject.ts";
import { type RedisServer, startRedisServer } from "../../support/servers/redis.ts";
import { play, type SendMode } from "./play.ts";
import { sequenceOfOne, sequenceOfTwo } from "./random-commands.ts";

let redis: RedisServer;
let subject: RedisNodes;
/** A departing node closes connections after 250 ms without a request, which a stalled client notices too late. */
let isDeparting = false;

beforeAll(async () => {
  [redis, subject] = await Promise.all([startRedisServer(), startRedisNodes()]);
});
afterAll(async () => {
  await Promise.all([redis?.stop(), subject?.end()]);
});

/**
 * Retries as an application would. With any server, node-redis aborts its in-flight commands to a node as
 * soon as another node reports that it has left.
 */
async function repeated<T>(run: () => Promise<T>): Promise<T> {
  for (;;) {
    try {
      return await run();
    } catch (error) {
      const isClosed =
        error instanceof SocketClosedUnexpectedlyError || /ECONNRESET|EPIPE/.test(String(error));
      if (!(error instanceof DisconnectsClientError || (isDeparting && isClosed))) throw error;
    }
  }
}

test("Redis Cluster clients see every key once while nodes join and leave", async () => {
  const rootNodes = subject.clusterPorts.map((port) => ({ host: "127.0.0.1", port }));
  const ioredis = new Redis.Cluster(rootNodes);
  const nodeRedis = createCluster({
    rootNodes: rootNodes.map(({ port }) => ({ url: `redis://127.0.0.1:${port}` })),
    topologyRefreshOnReconnectionAttemptStrategy: 100,
  });
  nodeRedis.on("error", () => {});
  await nodeRedis.connect();
  const keys = Array.from({ length: 300 }, (_, i) => `seen:${i}`);
  await Promise.all(keys.map((key) => ioredis.set(key, key)));
  /** Reads and writes all keys, which makes the clients discover new nodes. */
  const use = async (): Promise<void> => {
    expect(await Promise.all(keys.map((key) => ioredis.get(key)))).toEqual(keys);
    expect(await Promise.all(keys.map((key) => repeated(() => nodeRedis.set(key, key))))).toEqual(
      keys.map(() => "OK"),
    );
  };
  const scan = async (): Promise<string[]> => {
    const pages = await Promise.all(
      nodeRedis.masters.map(async (master) => {
        const node = await nodeRedis.nodeClient(master);
        const found: string[] = [];
        for await (const page of node.scanIterator({ MATCH: "seen:*" })) found.push(...page);
        return found;
      }),
    );
    return pages.flat().sort();
  };
  const seen = (): Promise<string[]> => repeated(scan);
  const all = [...keys].sort();
  const nodeCount = subject.clusterPorts.length;
  /**
   * Keeps the clients busy during `change`. A client scans one node at a time, so it may miss or repeat keys
   * that move meanwhile.
   */
  const meanwhile = async <T>(change: Promise<T>): Promise<T> => {
    let isOver = false;
    const changing = change.finally(() => {
      isOver = true;
    });
    while (!isOver) {
      await use();
      expect(all).toEqual(expect.arrayContaining(await seen()));
    }
    return changing;
  };
  const join = async (): Promise<NodeProcess> => {
    const joined = await subject.cluster.start("joined-0");
    await settled([...subject.nodes, joined]);
    return joined;
  };
  const leave = async (joined: NodeProcess): Promise<void> => {
    isDeparting = true;
    await joined.terminate();
    await settled(subject.nodes);
  };
  try {
    const joined = await meanwhile(join());
    await use();
    expect([nodeRedis.masters.length, await seen()]).toEqual([nodeCount + 1, all]);
    await meanwhile(leave(joined));
    await use();
    expect([nodeRedis.masters.length, await seen()]).toEqual([nodeCount, all]);
  } finally {
    ioredis.disconnect();
    nodeRedis.destroy();
  }
});

const joinsMin = Number(process.env.REDIS_JOINS || 3);
/** Enough rounds of random commands to use each entry of `modes` twice. */
const playedMin = 6;

test("replies match Redis while nodes join and leave", { timeout: 240_000 }, async () => {
  const [first, ...others] = subject.nodes;
  let isOver = false;
  let joins = 0;
  let played = 0;
  /**
   * Repeatedly adds a node, waits for the rebalance and removes the oldest one except `first`, until enough
   * rounds have run.
   */
  const changes = async (): Promise<void> => {
    const members = [...others];
    while (joins < joinsMin || played < playedMin) {
      members.push(await subject.cluster.start(`joined-${joins + 1}`));
      await settled([first, ...members]);
      joins++;
      await members.shift()!.terminate();
      await settled([first, ...members]);
    }
  };
  const changing = changes().finally(() => {
    isOver = true;
  });
  const modes: readonly SendMode[] = ["steps", "whole", "whole"];
  const sides = { expected: redis.port, actual: subject.ports[0] };
  try {
    while (!isOver) {
      const mode = modes[played++ % modes.length]!;
      const protocol = played % 2 === 0 ? 2 : 3;
      // A failure during membership changes may not be reproducible, so report the first one without
      // shrinking.
      const sequence = mode === "steps" ? sequenceOfTwo : sequenceOfOne;
      await fc.assert(
        fc.property(sequence, (steps) => play(steps, sides, protocol, mode)),
        { numRuns: 5, endOnFailure: true },
      );
    }
  } finally {
    await changing;
  }
  expect(joins).toBeGreaterThanOrEqual(joinsMin);
});

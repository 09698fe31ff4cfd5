/**
 * Sends the same random commands to a real redis-server and, through one node, to a ringcache cluster.
 * Compares every reply byte by byte, and then the final data. `docs/reference/redis.md` lists the known differences.
 */
import * as fc from "fast-check";
import { afterAll, beforeAll, describe, onTestFinished, test } from "vitest";
import { type RedisSubject, startRedisSubject } from "../../support/redis/subject.ts";
import { needsPrograms } from "../../support/requirements.ts";
import { type RedisServer, startRedisServer } from "../../support/servers/redis.ts";
import { play, type SendMode } from "./play.ts";
import {
  databases,
  databasesOfOne,
  databasesOfTwo,
  fieldsOfOne,
  sequenceOfOne,
  sequenceOfTwo,
} from "./random-commands.ts";

/** `REDIS_RUNS` overrides the number of sequences in each test. */
const runs = (usual: number): number => Number(process.env.REDIS_RUNS || usual);

// Without replicas, many commands take a shorter code path.
describe.each([0, 1])("%i replicas", (replicaCount) => {
  let redis: RedisServer;
  let subject: RedisSubject;
  beforeAll(async () => {
    const args = ["--backups", String(replicaCount)];
    [redis, subject] = await Promise.all([startRedisServer(), startRedisSubject(args)]);
  });
  afterAll(async () => {
    await Promise.all([redis?.stop(), subject?.end()]);
  });

  test.each<SendMode>(["steps", "whole"])(
    "replies match Redis across several databases: %s",
    async (mode) => {
      const sides = { expected: redis.port, actual: subject.ports[2] };
      const sequence = mode === "steps" ? databasesOfTwo : databasesOfOne;
      await fc.assert(
        fc.property(sequence, (steps) => play(steps, sides, 2, mode, databases)),
        { numRuns: runs(30) },
      );
    },
  );

  test("replies to HGETDEL, HGETEX and HSETEX are those of Valkey", async (context) => {
    needsPrograms(context, "valkey-server");
    const valkey = await startRedisServer(false, [], "valkey-server");
    onTestFinished(valkey.stop);
    const sides = { expected: valkey.port, actual: subject.ports[replicaCount]! };
    await fc.assert(
      fc.property(fieldsOfOne, (steps) => play(steps, sides, 3, "whole")),
      { numRuns: runs(40) },
    );
  });

  describe.each([2, 3] as const)("RESP%i", (protocol) => {
    test.each<[SendMode, number]>([
      ["steps", 30],
      ["whole", 75],
      ["bytes", 15],
    ])("replies match Redis: %s", async (mode, usual) => {
      const sides = { expected: redis.port, actual: subject.ports[protocol === 2 ? 0 : 1] };
      const sequence = mode === "steps" ? sequenceOfTwo : sequenceOfOne;
      await fc.assert(
        fc.property(sequence, (steps) => play(steps, sides, protocol, mode)),
        { numRuns: runs(usual) },
      );
    });
  });
});

/**
 * `callOwner` of `joinRing` with `handlers`, against `handle()` and against the same change as a Lua script on a Redis with
 * one replica. The ring's state has no replica, and isn't saved.
 *
 * Each subject has four processes with 16 callers each. A call reads one of 1,000 uniformly chosen counters, adds to it and
 * returns it. The Redis client is ioredis with auto-pipelining. The run fails unless every counter equals its calls.
 */
import { isDeepStrictEqual } from "node:util";
import { compare, measure, sum } from "./support/compare.mjs";
import { startBaseline } from "./support/deployments.mjs";
import { startNats, startWorker } from "./support/processes.mjs";

const processCount = 4;
const callers = 16;
const keyCount = 1_000;

/** @param {Parameters<typeof measure>[1]} plan */
export async function run(plan) {
  const nats = await startNats();
  const redis = await startBaseline("Redis", true);
  const ring = { coordination: nats.url, processCount };
  const subjects = {
    handlers: await startSubject("handlers", ring, []),
    "handle()": await startSubject("handle()", ring, []),
    Redis: await startSubject("Redis", { port: redis.port }, redis.processes),
  };
  const measured = await measure(subjects, plan);
  for (const subject of Object.values(subjects)) await subject.verify();
  return [
    ["handlers", "Redis"],
    ["handle()", "Redis"],
    ["handlers", "handle()", 0.8],
  ].map(([subject, baseline, target]) =>
    compare({
      name: `${subject}, against ${baseline}`,
      unit: "calls/s",
      field: "perSecond",
      subject: measured[subject],
      baseline: measured[baseline],
      target,
    }),
  );
}

/**
 * Each subject has its own processes, because the async context of `handlers` can slow every promise of a process.
 *
 * @type {(name: string, settings: object, servers: object[]) => Promise<object>}
 */
async function startSubject(name, settings, servers) {
  const workers = Array.from({ length: processCount }, (_, i) =>
    startWorker(`${name} application ${i + 1}`, "counter-application.mjs"),
  );
  const callAll = (method, ...args) => Promise.all(workers.map((one) => one.call(method, ...args)));
  await callAll("open", name, { ...settings, keyCount });
  await callAll("settled");
  return {
    servers,
    processes: [...workers, ...servers],
    /** @param {number} seconds */
    async run(seconds) {
      const runs = await callAll("run", callers, seconds);
      return {
        operations: sum(runs.map(({ operations }) => operations)),
        perSecond: sum(runs.map(({ perSecond }) => perSecond)),
      };
    },
    async verify() {
      const calls = await callAll("calls");
      const expected = calls[0].map((_, key) => sum(calls.map((byKey) => byKey[key])));
      const counts = await workers[0].call("counts");
      if (!isDeepStrictEqual(counts, expected))
        throw new Error(`${name}: the counters differ from the calls (${sum(counts)} for ${sum(expected)})`);
    },
  };
}

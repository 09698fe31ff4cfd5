/** One application process of the handlers benchmark; `../handlers.mjs` describes its load. */
import { setTimeout as sleep } from "node:timers/promises";
import { Redis } from "ioredis";
import { joinRing } from "../../dist/ring/index.js";
import { closedLoop } from "../support/closed-loop.mjs";
import { serve } from "../support/serve.mjs";

const script = [
  "local count = tonumber(redis.call('GET', KEYS[1]) or 0) + ARGV[1]",
  "redis.call('SET', KEYS[1], count)",
  "return count",
].join(" ");

const counts = new Map();
/** @type {string[]} */
let keys;
/** This process's acknowledged calls, by the index of the key. */
let calls;
/** @type {(key: string, by: number) => Promise<number>} */
let add;
let ring;
let share;

/** @type {(key: string, by: number) => number} */
function addHere(key, by) {
  const count = (counts.get(key) ?? 0) + by;
  counts.set(key, count);
  return count;
}

/** Each resolves with its {@link add}. */
const subjects = {
  async handlers({ coordination }) {
    const handlers = { add: (by, { key }) => addHere(key, by) };
    ring = await joinRing({ coordination, platform: "handlers", handlers });
    return (key, by) => ring.callOwner(key, "add", by);
  },
  async "handle()"({ coordination }) {
    ring = await joinRing({ coordination, platform: "handle" });
    ring.handle("add", ({ key, by }) => addHere(key, by));
    return (key, by) => ring.callOwner(key, "add", { key, by });
  },
  async Redis({ port }) {
    const redis = new Redis(port, "127.0.0.1", { enableAutoPipelining: true });
    redis.defineCommand("add", { numberOfKeys: 1, lua: script });
    return (key, by) => redis.add(key, by);
  },
};

serve({
  async open(subject, settings) {
    keys = Array.from({ length: settings.keyCount }, (_, i) => `counter:${i}`);
    calls = keys.map(() => 0);
    add = await subjects[subject](settings);
    share = ring && ring.table.rows.length / settings.processCount;
  },
  /** The counters have no hooks, so no partition may move after this. */
  async settled() {
    while (ring !== undefined && ring.ownedPartitions().length !== share) await sleep(50);
    await ring?.waitForPartitions();
  },
  run(callers, seconds) {
    const issue = (done) => {
      const i = Math.floor(Math.random() * keys.length);
      add(keys[i], 1).then(() => {
        calls[i]++;
        done();
      }, done);
    };
    return closedLoop(issue, callers, seconds);
  },
  calls: () => calls,
  counts: () => Promise.all(keys.map((key) => add(key, 0))),
});

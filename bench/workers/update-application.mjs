/** One application process of the updates benchmark; `../updates.mjs` describes its load. */
import { setTimeout as sleep } from "node:timers/promises";
import { Redis } from "ioredis";
import { sharedCache } from "../../dist/index.js";
import { closedLoop } from "../support/closed-loop.mjs";
import { sum } from "../support/compare.mjs";
import { zipfKeys } from "../support/eviction-workloads.mjs";
import { serve } from "../support/serve.mjs";

/** @typedef {{ count: number, padding: string }} Value */

const padding = "x".repeat(275);
/** @type {(value?: Value) => Value} */
const next = (value) => ({ count: (value?.count ?? 0) + 1, padding });

/** @type {{ update(key: string): Promise<unknown>, get(key: string): Promise<Value | undefined>, status?(): unknown }} */
let subject;
let calls = 0;

const subjects = {
  async update({ coordination }) {
    const cache = sharedCache({ coordination });
    await cache.bindToProcess();
    return {
      update: (key) => cache.update(key, next),
      get: (key) => cache.get(key),
      status: () => cache.status(),
    };
  },
  async WATCH({ port, callers }) {
    const idle = Array.from({ length: callers }, () => new Redis(port, "127.0.0.1"));
    const parse = (text) => JSON.parse(text) ?? undefined;
    return {
      async update(key) {
        const redis = idle.pop();
        for (let attempt = 1; ; attempt++) {
          const [, [, text]] = await redis.pipeline().watch(key).get(key).exec();
          if (
            (await redis
              .multi()
              .set(key, JSON.stringify(next(parse(text))))
              .exec()) !== null
          )
            break;
          await sleep(Math.random() * Math.min(2 ** attempt, 250));
        }
        idle.push(redis);
      },
      get: async (key) => parse(await idle[0].get(key)),
    };
  },
};

serve({
  async open(name, settings) {
    subject = await subjects[name](settings);
  },
  status: () => subject.status(),
  async run(callers, seconds, keyCount) {
    const nextKey = zipfKeys(1, keyCount, process.pid);
    let slowestMs = 0;
    const issue = (done) => {
      const startedMs = performance.now();
      subject.update(`value:${nextKey()}`).then(() => {
        calls++;
        slowestMs = Math.max(slowestMs, performance.now() - startedMs);
        done();
      }, done);
    };
    return { ...(await closedLoop(issue, callers, seconds)), slowestMs };
  },
  calls: () => calls,
  async total(keyCount) {
    const values = await Promise.all(Array.from({ length: keyCount }, (_, i) => subject.get(`value:${i}`)));
    return sum(values.map((value) => value?.count ?? 0));
  },
});

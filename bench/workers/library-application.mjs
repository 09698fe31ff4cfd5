/** One application process of the libraries benchmark; `../libraries.mjs` describes its load. */
import { setTimeout as sleep } from "node:timers/promises";
import { createAdapter, RedisAdapter } from "@socket.io/redis-adapter";
import { Redis } from "ioredis";
import { RateLimiterRedis } from "rate-limiter-flexible";
import { Server } from "socket.io";
import { sharedCache } from "../../dist/index.js";
import { blockRepeatedly } from "../support/busy-loop.mjs";
import { closedLoop } from "../support/closed-loop.mjs";
import { openLoop } from "../support/open-loop.mjs";
import { serve } from "../support/serve.mjs";

/**
 * @typedef {object} Workload
 * @property {keyof typeof calls} call
 * @property {number} [perSecond] Calls of each process. Default: as many as possible.
 */

const inFlight = 32;
const keyCount = 20_000;
const limit = 1e9;
const windowSeconds = 900;
const text = "x".repeat(100);

let cache;
let limiter;
let io;
/** The adapter doesn't return the promise of its PUBLISH. */
let published;
/** Undefined while latencies aren't recorded. */
let latenciesMs;
let deliveries = 0;

/** This clock is the same in all processes. */
const nowMs = () => Number(process.hrtime.bigint()) / 1e6;
const randomKey = () => `client:${Math.floor(Math.random() * keyCount)}`;

/** @type {(call: () => Promise<unknown>) => Promise<void>} */
async function timed(call) {
  const fromMs = nowMs();
  await call();
  latenciesMs?.push(nowMs() - fromMs);
}

const calls = {
  consume: () => timed(() => limiter.consume(randomKey())),
  rateLimit: () =>
    cache === undefined
      ? calls.consume()
      : timed(() => cache.rateLimit(randomKey(), { limit, window: windowSeconds })),
  broadcast() {
    io.emit("message", process.pid, nowMs(), text);
    return published;
  },
  nothing: () => timed(async () => randomKey()),
};

// The last step of a broadcast, which would write to this server's clients.
Object.getPrototypeOf(RedisAdapter.prototype).broadcast = ({ data: [, sender, sentMs] }) => {
  deliveries++;
  if (sender !== process.pid) latenciesMs?.push(nowMs() - sentMs);
};

serve({
  /** @type {(subject: string, address: { coordination?: string, port?: number }) => Promise<void>} */
  async open(subject, { coordination, port }) {
    if (subject === "no cache") return;
    if (subject === "sharedCache") cache = sharedCache({ coordination, redis: true, noEvict: ["limit:*"] });
    await cache?.bindToProcess();
    const redis = new Redis((await cache?.redisUrl()) ?? port);
    const [subscriber, publish] = [redis.duplicate(), redis.publish.bind(redis)];
    redis.publish = (...args) => {
      published = publish(...args);
      return published;
    };
    limiter = new RateLimiterRedis({
      storeClient: redis,
      keyPrefix: "limit",
      points: limit,
      duration: windowSeconds,
    });
    io = new Server({ adapter: createAdapter(redis, subscriber) });
    await subscriber.subscribe("confirms-the-adapter's-subscriptions");
  },
  status: () => cache.status(),
  /** @type {(workload: Workload, seconds: number, isBusy: boolean) => Promise<number>} */
  async run({ call, perSecond }, seconds, isBusy) {
    latenciesMs = perSecond === undefined ? undefined : [];
    const stopBlocking = isBusy ? blockRepeatedly() : undefined;
    /** @param {(error?: Error) => void} done */
    const issue = (done) => calls[call]().then(() => done(), done);
    const load =
      perSecond === undefined ? closedLoop(issue, inFlight, seconds) : openLoop(issue, perSecond, seconds);
    return (await load.finally(stopBlocking)).operations;
  },
  /**
   * Waits for the broadcasts of all processes, so that a lost one fails the run. Returns the latencies.
   *
   * @param {number} broadcasts
   */
  async finish(broadcasts) {
    while (deliveries < broadcasts) await sleep(10);
    deliveries = 0;
    return latenciesMs ?? [];
  },
});

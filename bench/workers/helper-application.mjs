/** One application process of the helpers benchmark; `../helpers.mjs` describes its load. */
import { hash, randomUUID } from "node:crypto";
import { promisify } from "node:util";
import { Redis } from "ioredis";
import { Mutex } from "redis-semaphore";
import { throttlerStorage } from "../../dist/adapters/rate-limit.js";
import { RingcacheSessionStore } from "../../dist/adapters/session.js";
import { sharedCache } from "../../dist/index.js";
import { closedLoop } from "../support/closed-loop.mjs";
import { serve } from "../support/serve.mjs";

const keyCount = 1_000;
const row = { name: "Alice", notes: "x".repeat(275) };
const unreached = 1e12;
const ids = Array.from({ length: 500 }, (_, i) => 1_000_000 + i);

/** What both sides provide, from which the cases are built. */
let side;

const cases = {
  "set, for comparison": (key) => side.set(key),
  "withLock, own names": () => side.withLock(randomUUID()),
  "withLock, one name": () => side.withLock("job"),
  "memoize, hit": (key) => side.memoized({ status: "open", page: 1 }, key),
  "memoize, hit with 500 IDs": (key) => side.memoized({ status: "open", ids }, key),
  "getOrSet, hit with a version and a tag": (key) => side.read(key),
  "rateLimit with a cost, allowed": (key) => side.charge(key, unreached),
  "rateLimit with a cost, denied": (key) => side.charge(key, 1),
  peekRateLimit: (key) => side.peek(key),
  "rateLimit and resetRateLimit": (key) => side.charge(key, unreached).then(() => side.reset(key)),
  "throttler storage": (key) => side.throttle(key),
  async "three logins and destroyUser"() {
    const user = randomUUID();
    await Promise.all([1, 2, 3].map(() => side.logIn(randomUUID(), { cookie: {}, user })));
    await side.logOut(user);
  },
};

const chargeScript = `
  local count = tonumber(redis.call("GET", KEYS[1]) or 0)
  if count + ARGV[1] > tonumber(ARGV[2]) then return {0, count, redis.call("PTTL", KEYS[1])} end
  count = redis.call("INCRBY", KEYS[1], ARGV[1])
  redis.call("PEXPIRE", KEYS[1], ARGV[3], "NX")
  return {1, count, redis.call("PTTL", KEYS[1])}`;

const sides = {
  async ringcache({ coordination }) {
    const cache = sharedCache({ coordination });
    await cache.bindToProcess();
    const rows = cache.namespace("rows", { version: 2, defaults: { ttl: "1h" } });
    const store = new RingcacheSessionStore(cache, { userOf: ({ user }) => user });
    const storage = throttlerStorage(cache);
    const plan = (limit) => ({ name: "plan", limit, window: "1h", cost: 5 });
    return {
      status: () => cache.status(),
      set: (key) => cache.set(`plain:${key}`, row),
      withLock: (name) => cache.withLock(name, () => {}, { wait: "1m" }),
      memoized: cache.memoize(async () => row, { name: "list", ttl: "1h" }),
      read: (key) => rows.getOrSet(key, async () => row, { tags: [`tenant:${key}`] }),
      charge: (key, limit) => cache.rateLimit(key, plan(limit)),
      peek: (key) => cache.peekRateLimit(key, plan(unreached)),
      reset: (key) => cache.resetRateLimit(key, plan(unreached)),
      throttle: (key) => storage.increment(key, 60_000, unreached, 60_000, "default"),
      logIn: promisify(store.set).bind(store),
      logOut: (user) => store.destroyUser(user),
    };
  },
  async Redis({ port }) {
    const redis = new Redis(port, "127.0.0.1", { enableAutoPipelining: true });
    redis.defineCommand("charge", { numberOfKeys: 1, lua: chargeScript });
    const read = async (key) =>
      JSON.parse(await redis.get(key)) ?? redis.set(key, JSON.stringify(row), "EX", 3_600);
    return {
      set: (key) => redis.set(`plain:${key}`, JSON.stringify(row)),
      async withLock(name) {
        const mutex = new Mutex(redis, name, { acquireTimeout: 60_000 });
        await mutex.acquire();
        await mutex.release();
      },
      memoized: (...args) => read(`list:${hash("sha256", JSON.stringify(args), "base64url")}`),
      read: (key) => read(`rows:2:${key}`),
      charge: (key, limit) => redis.charge(`plan:${key}`, 5, limit, 3_600_000),
      peek: (key) => Promise.all([redis.get(`plan:${key}`), redis.pttl(`plan:${key}`)]),
      reset: (key) => redis.del(`plan:${key}`),
      throttle: (key) => redis.charge(`throttler:${key}`, 1, unreached, 60_000),
      logIn: (id, data) =>
        Promise.all([
          redis.set(`session:${id}`, JSON.stringify(data), "EX", 86_400),
          redis.sadd(`user:${data.user}`, `session:${id}`),
        ]),
      logOut: async (user) => redis.del(`user:${user}`, ...(await redis.smembers(`user:${user}`))),
    };
  },
};

serve({
  async open(name, settings) {
    side = await sides[name](settings);
  },
  names: () => Object.keys(cases),
  status: () => side.status(),
  run(name, callers, seconds) {
    const issue = (done) => cases[name](`${Math.floor(Math.random() * keyCount)}`).then(() => done(), done);
    return closedLoop(issue, callers, seconds);
  },
});

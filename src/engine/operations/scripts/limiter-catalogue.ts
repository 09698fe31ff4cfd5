/** The scripts of rate limiters and counters, with the package versions that send them. */
import {
  blockingWindow,
  countIsAmount,
  countIsOne,
  countOnly,
  everyHitIfEnabled,
  fixedWindow,
  hasNoTtl,
  increment,
  incrementExisting,
  overLimitIfEnabled,
  readRawWindow,
  readWindow,
  withBan,
} from "./fixed-window.ts";
import {
  binarySearch,
  countRequests,
  linearSearch,
  logRequest,
  oldestAsInteger,
  oldestAsText,
} from "./request-log.ts";
import type { Catalogue } from "./script.ts";
import { secondMs } from "./script-key.ts";
import { takeInSlice } from "./semaphore.ts";
import { acquireSlidingWindow, readSlidingWindow } from "./sliding-window.ts";

export const stringLimiters: Catalogue = {
  // @fastify/rate-limit 9
  "3f481dd9e75a7c63c2facb091af19e1ab17f2cc7": {
    run: fixedWindow({ restartsIf: [hasNoTtl, overLimitIfEnabled], reply: withBan }),
    args: { ttl: 0, limit: 1, ban: 2, mode: 3 },
    lines: { update: 14, expire: 21 },
  },
  // @fastify/rate-limit 10.0 to 10.2
  f80d0c65a05e27559602a2b43fbe989df31fc5f6: {
    run: fixedWindow({ restartsIf: [hasNoTtl, overLimitIfEnabled] }),
    args: { ttl: 0, limit: 1, mode: 2 },
    lines: { update: 12, expire: 19 },
  },
  // @fastify/rate-limit 10.3 to 11
  b8a19d47785922bb04e7a9fdb49e90d89be1b8af: {
    run: fixedWindow({ restartsIf: [countIsOne, overLimitIfEnabled] }),
    args: { ttl: 0, limit: 1, mode: 2, backoff: 3 },
    lines: { update: 17, expire: 20 },
  },
  // @fastify/rate-limit 11.2
  "4c7d9ef62b3d4f8efd8d11d5d2fd1a56b1e723bc": {
    run: readWindow({ ifAbsent: [0, 0], noTtl: 0 }),
    lines: { read: 6 },
  },
  // rate-limit-redis 3 to 4.0
  "3f424a504987d231baa2e19159bb5def8ad32f87": {
    run: fixedWindow({ restartsIf: [hasNoTtl, everyHitIfEnabled] }),
    args: { mode: 0, ttl: 1 },
    lines: { expire: 5 },
  },
  // rate-limit-redis 4.2 to 5
  "81dbecea94d2d10514719b20ed51faf711529d9d": {
    run: fixedWindow({ starts: "reset", restartsIf: [everyHitIfEnabled] }),
    args: { mode: 0, ttl: 1 },
    lines: { set: 5, update: 8, expire: 10 },
  },
  // rate-limit-redis 6
  "895b92e1712734e1b464999be23953485475357b": {
    run: fixedWindow({ starts: "reset" }),
    args: { ttl: 0 },
    lines: { set: 4, update: 7 },
  },
  // rate-limit-redis 4.2 to 6
  "6aeb97ed6086dcdeafdc6fda3999a0d0e38ec96a": { run: readRawWindow },
  // rate-limiter-flexible 2 to 11
  a1de965f42e177aa339706bd580f049065eca79a: {
    run: fixedWindow({ starts: "newKey", restartsIf: [hasNoTtl], unitMs: secondMs }),
    args: { amount: 0, ttl: 1 },
  },
  // rate-limiter-flexible 11.4 with iovalkey
  "0aa93fe6a34317527000a66828426c0ae2104618": {
    run: fixedWindow({ starts: "newKey", unitMs: secondMs }),
    args: { amount: 0, ttl: 1 },
    lines: { set: 2, update: 3 },
  },
  // rate-limiter-flexible 11.4 with GLIDE
  c2dd110244ccc4448172c0148049c05a426917b4: {
    run: fixedWindow({ starts: "newKeyIfTimed", unitMs: secondMs }),
    args: { amount: 0, ttl: 1 },
    lines: { set: 4, update: 5 },
  },
  "6604c8152bea174562b6b8a690770c3e9b617594": {
    run: readWindow({ ifAbsent: [], noTtl: -1 }),
    lines: { read: 2 },
  },
  // django-redis 5 to 7
  f4a7da3e5d8ea3b46642af08427151cae0190400: {
    run: incrementExisting,
    args: { amount: 0 },
    lines: { update: 4 },
  },
  "4d15273b16b10c15e1d9202cbe93c959ab7d250b": { run: increment, args: { amount: 0 }, lines: { update: 2 } },
  // cashews 5 to 7
  "0f8a745c1b5efe281bd1299ea0d1b2994c6ae601": {
    run: fixedWindow({ restartsIf: [countIsOne], reply: countOnly }),
    args: { amount: 0, ttl: 1 },
  },
  // limits 2 to 5, used by flask-limiter and slowapi
  "628bd136a573a06b346879695681af12ccef300f": {
    run: fixedWindow({ restartsIf: [countIsAmount], unitMs: secondMs, numeric: "amount", reply: countOnly }),
    args: { ttl: 0, amount: 1 },
    lines: { update: 3, expire: 6 },
  },
  // limits 4.2 to 5
  e7a0a27d4101baabb124af209bb0245197a359a1: {
    run: readSlidingWindow,
    args: { ttl: 0 },
    lines: { read: 2, set: 10 },
    secondKeyLines: { read: 4 },
  },
  e8ac2a60cb040b0dbb56815a1e9c6fd032ce62e7: {
    run: acquireSlidingWindow,
    args: { limit: 0, ttl: 1, amount: 2 },
    lines: { read: 19, update: 39, set: 42 },
    secondKeyLines: { read: 21 },
  },
  // @nest-lab/throttler-storage-redis 1
  f1e0da9c495676ab6904eb80db1f2811d5347f58: {
    run: blockingWindow,
    args: { ttl: 1, limit: 2, blockTtl: 3 },
    lines: { update: 7, set: 24 },
    secondKeyLines: { read: 13, set: 18 },
  },
};

export const collectionLimiters: Catalogue = {
  // cashews 5 to 7
  "53548387e7d55085744d3d5523e5df1bf0b86325": {
    run: takeInSlice,
    args: { since: 0, now: 1, limit: 2, ttl: 3 },
  },
  // limits 5
  "741eab638ba93ed71020bb821c45c022d0fa02c4": {
    run: logRequest,
    args: { now: 0, limit: 1, ttl: 2, amount: 3 },
    lines: { read: 10, parse: 12, update: 21, expire: 24 },
  },
  ad795214f59fe26d6fdec07973836dd16586f5ec: {
    run: countRequests(binarySearch, oldestAsText),
    args: { since: 0, limit: 1 },
    lines: { read: 11 },
  },
  // limits 3.12 to 4
  "19c9778cd6391e2ee9f90aa518bf56256d15b4ae": {
    run: logRequest,
    args: { now: 0, limit: 1, ttl: 2, amount: 3 },
    lines: { read: 10, parse: 12, update: 17, expire: 21 },
  },
  // limits 4
  f2ef2962263bbe72f66f5bbd0da234e74d880068: {
    run: countRequests(linearSearch, oldestAsText),
    args: { since: 0, limit: 1 },
    lines: { parse: 7 },
  },
  // limits 3.12 to 3.14
  bf95c654b6be0a54713252ef2362a25546faf877: {
    run: countRequests(linearSearch, oldestAsInteger),
    args: { since: 0, limit: 1 },
    lines: { parse: 7 },
  },
};

/**
 * The scripts that well-known packages send, in native code, which works at every feature level. A script is known by the SHA-1 of its
 * text, and does what the text says, its errors included.
 */

import { limitPrefix } from "../../keyspace/result.ts";
import type { Execute } from "../types/strings.ts";
import * as limiters from "./limiters.ts";
import * as locks from "./locks.ts";
import * as movingWindows from "./moving-windows.ts";
import * as redisson from "./redisson.ts";
import { type Native, Script, ScriptError } from "./script.ts";
import * as semaphores from "./semaphores.ts";

/** These SELECT the database in their first argument: @sesamecare-oss/redlock since 1.4. */
export const selecting: ReadonlyMap<string, Native> = new Map([
  ["1b77b94aa78451d55dfa97e18819bfbfc596cb5b", locks.acquireAll({ first: 1, get: 9, set: 16 })],
  ["820e9778d2b6733e9ed771e4be90ae73a95a6f3b", locks.extendAll({ first: 1, get: 9, set: 16 })],
  ["df51f6837dcfe303d334e6abea9aeae192bab216", locks.releaseAll({ first: 1, get: 10, set: 16 })],
]);

/** By SHA-1, with the packages and versions that send it: those that work with strings alone. */
const ofStrings: ReadonlyMap<string, Native> = new Map([
  // @fastify/rate-limit 9, 10.0 to 10.2, from 10.3 on, and its reading since 11.2.
  ["3f481dd9e75a7c63c2facb091af19e1ab17f2cc7", limiters.fastifyRateLimit9],
  ["f80d0c65a05e27559602a2b43fbe989df31fc5f6", limiters.fastifyRateLimit10],
  ["b8a19d47785922bb04e7a9fdb49e90d89be1b8af", limiters.fastifyRateLimit11],
  ["4c7d9ef62b3d4f8efd8d11d5d2fd1a56b1e723bc", limiters.fastifyRateLimitRead],
  // rate-limit-redis 3 and 4.0, 4.2 to 5, 6, and its reading.
  ["3f424a504987d231baa2e19159bb5def8ad32f87", limiters.rateLimitRedis4],
  ["81dbecea94d2d10514719b20ed51faf711529d9d", limiters.rateLimitRedis5],
  ["895b92e1712734e1b464999be23953485475357b", limiters.rateLimitRedis6],
  ["6aeb97ed6086dcdeafdc6fda3999a0d0e38ec96a", limiters.rateLimitRedisGet],
  // rate-limiter-flexible 2 to 11; of 11.4 with iovalkey, and with GLIDE.
  ["a1de965f42e177aa339706bd580f049065eca79a", limiters.rateLimiterFlexible],
  ["0aa93fe6a34317527000a66828426c0ae2104618", limiters.rateLimiterFlexibleValkey],
  ["c2dd110244ccc4448172c0148049c05a426917b4", limiters.rateLimiterFlexibleGlide],
  ["6604c8152bea174562b6b8a690770c3e9b617594", limiters.rateLimiterFlexibleGlideGet],
  // redis-py: Lock of 3 to 8.
  ["c3f8721cbb97f72bc19e972846bd7aaf91901658", locks.release(2)],
  ["a4e8783852e6b949f9ef3a97212805108459a890", locks.extendPy(false)],
  ["1cac51482acf5858da00f6d685d68f886cd6b6b2", locks.renew(2, 6)],
  ["f335028e570b0f7f958d558097d9857b8dd9b09b", locks.extendPy(true)],
  ["86adac77e1e4eac7090cbbe12386ad98a2b4124c", locks.reacquirePy],
  // django-redis 5 to 7.
  ["f4a7da3e5d8ea3b46642af08427151cae0190400", limiters.djangoIncr],
  ["4d15273b16b10c15e1d9202cbe93c959ab7d250b", limiters.djangoIncrAlways],
  // cashews 5 to 7, which sends each as one line.
  ["b948f76fda6b97319d3426a2fb42b0d4f02c7146", locks.release(1)],
  ["0f8a745c1b5efe281bd1299ea0d1b2994c6ae601", limiters.cashewsIncr],
  // aiocache 0.11 and 0.12.
  ["ae3671744a5dbb24ea37ef607b8b10ac7856d43e", locks.release(1)],
  ["782e993d12091daacc7a3164ddf5c4624fe56042", locks.compareAndSet],
  // limits 2 to 5, of flask-limiter and slowapi.
  ["628bd136a573a06b346879695681af12ccef300f", limiters.limitsIncr],
  ["e7a0a27d4101baabb124af209bb0245197a359a1", limiters.limitsSliding],
  ["e8ac2a60cb040b0dbb56815a1e9c6fd032ce62e7", limiters.limitsAcquireSliding],
  // redlock 4; 5 and @sesamecare-oss/redlock up to 1.2.
  ["e5a322e2634ef59a516e8ea150cb085afafee684", locks.acquireAll({ first: 0, get: 4, set: 11 })],
  ["ce46f80993d5dac20dd066eb301a4e37994bdbed", locks.extendAll({ first: 0, get: 4, set: 11 })],
  ["0f0f23b9048b36752b5be114f357ba083449f908", locks.releaseAll({ first: 0, get: 5, set: 11 })],
  ["96da70f7716f27d278a5218544df37fd8b0a5e4c", locks.acquireAll({ first: 0, get: 4, set: 11 })],
  ["aed6f382e410db8ba7926d4e5e9aab410bf2a78a", locks.extendAll({ first: 0, get: 4, set: 11 })],
  ["e4612211c9f8f51c257e26e056b0a654b3187242", locks.releaseAll({ first: 0, get: 5, set: 11 })],
  ...selecting,
  // redis-semaphore 5: its mutex; up to 5.4 who had it got it back.
  ["7157921a7cc7cfba979acf6d63f073151df17d12", locks.release(5)],
  ["594683e49a64ebaf975caf5f8079a1d097c438f1", locks.renew(6, 9)],
  ["15c8f9866a66624fdde522d8ee86a463c6a7b821", locks.renewOrTake],
  // Redisson 3: compareAndSet of its buckets.
  ["1793494438fbdde0eb16b1400afe7d24b471a0ce", redisson.swap],
  ["77d5e03159a6dd8e9f173bbb038a5a223a22b9c4", locks.release(1)],
  // @nest-lab/throttler-storage-redis 1.
  ["f1e0da9c495676ab6904eb80db1f2811d5347f58", limiters.nestThrottler],
]);

/** Those that make hashes, sorted sets or lists. */
const ofCollections: ReadonlyMap<string, Native> = new Map([
  // cashews 5 to 7.
  ["53548387e7d55085744d3d5523e5df1bf0b86325", semaphores.countSlice],
  // limits: moving windows of 5; of 4; and of 3.12 to 3.14, which takes requests in as 4 does.
  ["741eab638ba93ed71020bb821c45c022d0fa02c4", movingWindows.acquire(21, 24)],
  ["ad795214f59fe26d6fdec07973836dd16586f5ec", movingWindows.count],
  ["19c9778cd6391e2ee9f90aa518bf56256d15b4ae", movingWindows.acquire(17, 21)],
  ["f2ef2962263bbe72f66f5bbd0da234e74d880068", movingWindows.countEach(false)],
  ["bf95c654b6be0a54713252ef2362a25546faf877", movingWindows.countEach(true)],
  // redis-semaphore 5: its semaphore and multi-semaphore; up to 5.4 who had a place got it back.
  [
    "43ebdb49120d170e08af560cb4e46e36f8585936",
    semaphores.hold({ mayEnter: true, mayStay: false, hasPermits: false }),
  ],
  [
    "999a49a1d07671a8027165641001f5bad44608b3",
    semaphores.hold({ mayEnter: false, mayStay: true, hasPermits: false }),
  ],
  [
    "e30ad491f44e8ff122037a52cb0b0148234a6a4e",
    semaphores.hold({ mayEnter: true, mayStay: true, hasPermits: false }),
  ],
  [
    "10c1c2e05e7c48aa5824d227b8c51abcde87b18e",
    semaphores.hold({ mayEnter: true, mayStay: false, hasPermits: true }),
  ],
  [
    "2327bcdc5edb5b8687f6d19b5e1f42b815ebddab",
    semaphores.hold({ mayEnter: false, mayStay: true, hasPermits: true }),
  ],
  [
    "fbd0699b47ff9ffcd58dcfc4937c5373669018f4",
    semaphores.hold({ mayEnter: true, mayStay: true, hasPermits: true }),
  ],
  ["0bd1010c98f1ddd70a6024fd374489a8ea3d2c12", semaphores.leave],
  // Redisson 3.30 to 3.52: its locks, which are kept by one script up to 3.40 and by another since.
  ["149c5a8bf18676fd99e9e6e24923bd64d9b62f94", redisson.lock],
  ["6866459238a13a701d42f4971f12d9f3a50e2442", redisson.unlock],
  ["605e338249a7a1d40df83b04f7658354f883b41b", redisson.forceUnlock],
  ["8e19a1ddbdee9138df9f32a480c57addab4353d1", redisson.renew],
  ["6a3d31570dc6f4b0bd32bcdc8e75667747c6f635", redisson.renewEach],
]);

const natives: ReadonlyMap<string, Native> = new Map([...ofStrings, ...ofCollections]);

/**
 * Those that publish their first argument in the channel that is their second key, if they result in 1; and which argument says whether by PUBLISH or SPUBLISH. The door does that
 * when the script has been carried out. Of a lock that was freed before it tells again, which is no harm.
 */
export const publishing: ReadonlyMap<string, number> = new Map([
  ["6866459238a13a701d42f4971f12d9f3a50e2442", 3],
  ["605e338249a7a1d40df83b04f7658354f883b41b", 1],
]);

/** `sha`: 40 hexadecimal digits in lower case. */
export function isKnownScript(sha: string): boolean {
  return natives.has(sha);
}

/** Whether it may leave a collection behind. */
export function makesCollections(sha: string): boolean {
  return ofCollections.has(sha);
}

/** Keys: those of the script. Values: its SHA-1 in hexadecimal, then its arguments. */
export const script: Execute = (space, { keys, values }) => {
  const [sha, ...args] = values.map((value) => value.buffer.toString("latin1"));
  const native = natives.get(sha!);
  if (native === undefined) return { failure: "NOSCRIPT No matching script. Please use EVAL." };
  try {
    return native(new Script(space, keys, args));
  } catch (error) {
    if (!(error instanceof ScriptError)) throw error;
    return { failure: `${error.message} script: ${sha}, on @user_script:${error.line}.` };
  }
};

/** Any other script. The limit failure makes the client's node run it instead. */
export const evaluate: Execute = (space, operation) =>
  space.host?.scripts?.run(space, operation) ?? { failure: `${limitPrefix}the key's owner does not run Lua` };

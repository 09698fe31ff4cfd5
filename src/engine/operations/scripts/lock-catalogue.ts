/** The scripts of locks and semaphores, with the package versions that send them. */
import { ok } from "../../results/result.ts";
import * as reentrant from "./reentrant-lock.ts";
import type { Catalogue } from "./script.ts";
import { grantIf, hasCapacity, isHolder, releasePermits } from "./semaphore.ts";
import { acquireAll, compareAndSet, extendAll, release, releaseAll, renew } from "./token-lock.ts";

/** The first argument is a database number. */
export const selectingLocks: Catalogue = {
  // @sesamecare-oss/redlock 1.4
  "1b77b94aa78451d55dfa97e18819bfbfc596cb5b": {
    run: acquireAll,
    args: { token: 1, ttl: 2 },
    lines: { set: 16 },
  },
  "820e9778d2b6733e9ed771e4be90ae73a95a6f3b": {
    run: extendAll,
    args: { token: 1, ttl: 2 },
    lines: { read: 9, set: 16 },
  },
  df51f6837dcfe303d334e6abea9aeae192bab216: { run: releaseAll, args: { token: 1 }, lines: { read: 10 } },
};

export const stringLocks: Catalogue = {
  ...selectingLocks,
  // redis-py 3 to 8
  c3f8721cbb97f72bc19e972846bd7aaf91901658: { run: release, args: { token: 0 }, lines: { read: 2 } },
  // redis-py 3 to 6
  a4e8783852e6b949f9ef3a97212805108459a890: {
    run: renew({ requiresTtl: true }),
    args: { token: 0, ttl: 1, mode: 2 },
    lines: { read: 2, expire: 18 },
  },
  "1cac51482acf5858da00f6d685d68f886cd6b6b2": {
    run: renew(),
    args: { token: 0, ttl: 1 },
    lines: { read: 2, expire: 6 },
  },
  // redis-py 8
  f335028e570b0f7f958d558097d9857b8dd9b09b: {
    run: renew({ requiresTtl: true, ignoresZero: true }),
    args: { token: 0, ttl: 1, mode: 2 },
    lines: { read: 2, expire: 18 },
  },
  "86adac77e1e4eac7090cbbe12386ad98a2b4124c": {
    run: renew({ ignoresZero: true }),
    args: { token: 0, ttl: 1 },
    lines: { read: 2, expire: 7 },
  },
  // cashews 5 to 7
  b948f76fda6b97319d3426a2fb42b0d4f02c7146: { run: release, args: { token: 0 } },
  // aiocache 0.11 and 0.12
  ae3671744a5dbb24ea37ef607b8b10ac7856d43e: { run: release, args: { token: 0 } },
  "782e993d12091daacc7a3164ddf5c4624fe56042": {
    run: compareAndSet(ok),
    args: { value: 0, token: 1, unit: 2, ttl: 3 },
  },
  // redlock 4
  e5a322e2634ef59a516e8ea150cb085afafee684: {
    run: acquireAll,
    args: { token: 0, ttl: 1 },
    lines: { set: 11 },
  },
  ce46f80993d5dac20dd066eb301a4e37994bdbed: {
    run: extendAll,
    args: { token: 0, ttl: 1 },
    lines: { read: 4, set: 11 },
  },
  "0f0f23b9048b36752b5be114f357ba083449f908": { run: releaseAll, args: { token: 0 }, lines: { read: 5 } },
  // redlock 5, and @sesamecare-oss/redlock up to 1.2
  "96da70f7716f27d278a5218544df37fd8b0a5e4c": {
    run: acquireAll,
    args: { token: 0, ttl: 1 },
    lines: { set: 11 },
  },
  aed6f382e410db8ba7926d4e5e9aab410bf2a78a: {
    run: extendAll,
    args: { token: 0, ttl: 1 },
    lines: { read: 4, set: 11 },
  },
  e4612211c9f8f51c257e26e056b0a654b3187242: { run: releaseAll, args: { token: 0 }, lines: { read: 5 } },
  // redis-semaphore 5
  "7157921a7cc7cfba979acf6d63f073151df17d12": { run: release, args: { token: 0 }, lines: { read: 5 } },
  // redis-semaphore up to 5.4
  "15c8f9866a66624fdde522d8ee86a463c6a7b821": {
    run: renew({ retakes: true }),
    args: { token: 0, ttl: 1 },
    lines: { read: 6, expire: 9 },
  },
  // redis-semaphore from 5.5
  "594683e49a64ebaf975caf5f8079a1d097c438f1": {
    run: renew(),
    args: { token: 0, ttl: 1 },
    lines: { read: 6, expire: 9 },
  },
  // Redisson 3: compareAndSet of a bucket
  "1793494438fbdde0eb16b1400afe7d24b471a0ce": { run: compareAndSet(1), args: { token: 0, value: 1 } },
  "77d5e03159a6dd8e9f173bbb038a5a223a22b9c4": { run: release, args: { token: 0 } },
};

export const collectionLocks: Catalogue = {
  // redis-semaphore 5
  "43ebdb49120d170e08af560cb4e46e36f8585936": {
    run: grantIf(hasCapacity),
    args: { limit: 0, token: 1, ttl: 2, now: 3 },
    lines: { read: 9, update: 12, expire: 13 },
  },
  "10c1c2e05e7c48aa5824d227b8c51abcde87b18e": {
    run: grantIf(hasCapacity),
    args: { limit: 0, amount: 1, token: 2, ttl: 3, now: 4 },
    lines: { read: 11, update: 18, expire: 19 },
  },
  "0bd1010c98f1ddd70a6024fd374489a8ea3d2c12": {
    run: releasePermits,
    args: { amount: 0, token: 1 },
    lines: { update: 11 },
  },
  // redis-semaphore up to 5.4
  e30ad491f44e8ff122037a52cb0b0148234a6a4e: {
    run: grantIf(isHolder, hasCapacity),
    args: { limit: 0, token: 1, ttl: 2, now: 3 },
    lines: { read: 9, update: 12, expire: 13 },
  },
  fbd0699b47ff9ffcd58dcfc4937c5373669018f4: {
    run: grantIf(isHolder, hasCapacity),
    args: { limit: 0, amount: 1, token: 2, ttl: 3, now: 4 },
    lines: { read: 11, update: 18, expire: 19 },
  },
  // redis-semaphore from 5.5
  "999a49a1d07671a8027165641001f5bad44608b3": {
    run: grantIf(isHolder),
    args: { limit: 0, token: 1, ttl: 2, now: 3 },
    lines: { read: 9, update: 12, expire: 13 },
  },
  "2327bcdc5edb5b8687f6d19b5e1f42b815ebddab": {
    run: grantIf(isHolder),
    args: { limit: 0, amount: 1, token: 2, ttl: 3, now: 4 },
    lines: { read: 11, update: 18, expire: 19 },
  },
  // Redisson 3.30 to 3.52
  "149c5a8bf18676fd99e9e6e24923bd64d9b62f94": { run: reentrant.lock, args: { ttl: 0, token: 1 } },
  "6866459238a13a701d42f4971f12d9f3a50e2442": {
    run: reentrant.unlock,
    args: { ttl: 1, token: 2, resultTtl: 4 },
  },
  "605e338249a7a1d40df83b04f7658354f883b41b": { run: reentrant.forceUnlock },
  // Redisson up to 3.40
  "8e19a1ddbdee9138df9f32a480c57addab4353d1": { run: reentrant.renew, args: { ttl: 0, token: 1 } },
  // Redisson from 3.45
  "6a3d31570dc6f4b0bd32bcdc8e75667747c6f635": { run: reentrant.renewEach, args: { ttl: 0, token: 1 } },
};

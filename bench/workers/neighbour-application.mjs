/** One process of the neighbours benchmark; `../neighbours.mjs` describes its requests. */
import { cacheStore, keys, redisStore, takeMisses, valueFor } from "../support/application-stores.mjs";
import { spin, spinForever } from "../support/busy-loop.mjs";
import { repeat } from "../support/closed-loop.mjs";
import { threadMicrosOf } from "../support/cpu.mjs";
import { zipfKeys } from "../support/eviction-workloads.mjs";
import { loadMethods } from "../support/open-loop.mjs";
import { serve } from "../support/serve.mjs";
import { openCache } from "../web/release.mjs";

/** @typedef {{ coordination?: string, port?: number, release: string, onlyReads?: boolean }} Settings */

const ttl = 3_600;
const row = valueFor({ valueBytes: 1_000 });
const setting = valueFor({ valueBytes: 100 });
const settingKeys = Array.from({ length: 500 }, (_, i) => `setting:${i}`);
const settingsPerRequest = 50;
const nextRow = zipfKeys(1, keys.length, Math.imul(process.pid, 0x9e3779b9));

/** @type {import("../support/application-stores.mjs").Store} */
let store;
/** @type {import("../../dist/index.js").Cache} */
let cache;
let onlyReads = false;
let requests = 0;

async function request() {
  const number = requests++;
  const writes = !onlyReads && number % 5 === 4;
  let failures = 0;
  const fail = () => failures++;
  if (!onlyReads) {
    spin(1);
    for (let i = 0; i < 3; i++) await store.getOrSet(keys[nextRow()], row, ttl).catch(fail);
  }
  const nextSetting = (i) => settingKeys[onlyReads ? i : Math.floor(Math.random() * settingKeys.length)];
  await repeat(settingsPerRequest, settingsPerRequest, (i) =>
    store.getOrSet(nextSetting(i), setting, ttl).catch(fail),
  );
  if (writes) await store.set(`written:${process.pid}:${number % 1_000}`, row, ttl).catch(fail);
  return { writes, failures, loads: takeMisses() };
}

serve({
  /** @type {(subject: "sharedCache" | "Redis", settings: Settings) => Promise<void>} */
  async open(subject, settings) {
    onlyReads = settings.onlyReads === true;
    if (subject === "sharedCache") cache = await openCache(settings.release, settings.coordination);
    store = subject === "sharedCache" ? cacheStore(cache) : redisStore(settings.port, false);
  },
  status: () => cache.status(),
  async fill() {
    await repeat(settingKeys.length, 32, (i) => store.set(settingKeys[i], setting, ttl));
    if (!onlyReads) await repeat(keys.length, 32, (i) => store.set(keys[i], row, ttl));
  },
  /** @param {number} count */
  warmUp: (count) => repeat(count, 4, request),
  ...loadMethods(request),
  spinForever,
  mainThreadMicros: () => threadMicrosOf(process.pid, process.pid),
});

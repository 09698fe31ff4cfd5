/**
 * Makes overlapping loads of two keys for each line of input, and prints their history. A value is the time at which its
 * factory started, on the monotonic clock that all processes of a machine share.
 */
import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";
import { createCache } from "ringcache";

const cache = await createCache(JSON.parse(process.argv[2]));
await cache.bindToProcess();
let state = Number(process.argv[3]);
const pick = (count) => {
  state = (state * 48_271) % 2_147_483_647;
  return state % count;
};
const now = () => Number(process.hrtime.bigint() / 1_000n);
const modes = [{}, { revalidate: "background" }, { eager: 0.1 }, { forceFresh: true }];

async function load() {
  const [key, mode] = [`key ${pick(2)}`, modes[pick(modes.length)]];
  const call = { key, start: now(), isForced: mode.forceFresh === true };
  const factory = async () => {
    const value = now();
    await setTimeout(pick(8));
    const ending = pick(5);
    if (ending === 0) throw Object.assign(new Error("not found"), { statusCode: 404 });
    return ending === 1 ? undefined : value;
  };
  const options = { ttl: "20ms", stale: "1h", retryAfter: 0, whenUnavailable: "throw", ...mode };
  const outcome = await cache.getOrSet(key, factory, options).then(
    (value) => ({ value, end: now() }),
    ({ code, cause }) => ({ error: `${code} ${cause?.statusCode}` }),
  );
  await setTimeout(pick(4));
  return { ...call, ...outcome };
}

console.log("ready");
for await (const _ of createInterface({ input: process.stdin })) {
  const history = [];
  const caller = async () => {
    for (let i = 0; i < 150; i++) history.push(await load());
  };
  await Promise.all([caller(), caller(), caller(), caller()]);
  console.log(JSON.stringify(history));
}

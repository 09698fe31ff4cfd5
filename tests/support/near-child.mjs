/**
 * An application with a near cache that reads and writes a few shared keys. It prints JSON lines: `["begin",
 * id, key, value, invokedAt]` before a write, and `["end", id, key, kind, value, invokedAt, completedAt,
 * isNear]` after every call. Times are milliseconds on the machine's monotonic clock. Arguments: the
 * `createCache` options and the number of keys.
 */
import { createCache } from "ringcache";

const [optionsJson, keyCount] = process.argv.slice(2);
const options = JSON.parse(optionsJson);
const clients = 4;
const thinkMsMax = 25;
const writeShare = 0.15;
let calls = 0;

const say = (...line) => process.stdout.write(`${JSON.stringify(line)}\n`);
const nowMs = () => Number(process.hrtime.bigint()) / 1e6;
const note = ({ event }, message) => console.error(nowMs().toFixed(3), options.node, event, message);
const cache = await createCache({ ...options, log: { debug() {}, info: note, warn: note, error: note } });
say("ready");

async function call() {
  const key = `key-${Math.floor(Math.random() * keyCount)}`;
  const id = `${process.pid}.${++calls}`;
  if (Math.random() < writeShare) {
    const invokedAt = nowMs();
    say("begin", id, key, id, invokedAt);
    await cache.set(key, id);
    say("end", id, key, "set", id, invokedAt, nowMs(), false);
    return;
  }
  const invokedAt = nowMs();
  const near = cache.peek(key);
  const value = near ?? (await cache.get(key));
  say("end", id, key, "get", value, invokedAt, nowMs(), near !== undefined);
}

async function client() {
  for (;;) {
    try {
      await call();
    } catch (error) {
      say("failed", error.code, error.message);
    }
    await new Promise((resolve) => setTimeout(resolve, Math.random() * thinkMsMax));
  }
}

for (let i = 0; i < clients; i++) void client();
process.on("SIGTERM", async () => {
  await cache.close();
  process.exit(0);
});

/**
 * An application with a near cache that reads and writes a few shared keys. It prints JSON lines: `["begin",
 * id, key, value, invokedAt]` before a write, and `["end", id, key, kind, value, invokedAt, completedAt,
 * isNear]` after every call. Times are milliseconds on the machine's monotonic clock. Arguments: the
 * cache's options, the number of keys and the entry point. With `sharedCache` it also blocks its event loop, sometimes
 * reading meanwhile, and the line "kill the thread" on stdin ends only its node's thread.
 */
import { createCache, sharedCache } from "ringcache";

const [optionsJson, keyCount, entryPoint] = process.argv.slice(2);
const options = JSON.parse(optionsJson);
const clients = 4;
const thinkMsMax = 25;
const writeShare = 0.15;
let calls = 0;

const say = (...line) => process.stdout.write(`${JSON.stringify(line)}\n`);
const nowMs = () => Number(process.hrtime.bigint()) / 1e6;
const note = ({ event }, message) => console.error(nowMs().toFixed(3), options.node, event, message);
const log = { debug() {}, info: note, warn: note, error: note };
let thread;
process.on("worker", (started) => {
  thread = started;
});
const cache = await { createCache, sharedCache }[entryPoint]({ ...options, log });
await cache.whenJoined();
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

/** Blocks the event loop, and reads the near cache meanwhile. */
function block(forMs) {
  for (const untilMs = nowMs() + forMs; nowMs() < untilMs;) {
    const key = `key-${Math.floor(Math.random() * keyCount)}`;
    const invokedAt = nowMs();
    const value = cache.peek(key);
    if (value !== undefined)
      say("end", `${process.pid}.${++calls}`, key, "get", value, invokedAt, nowMs(), true);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 4);
  }
}

if (entryPoint === "sharedCache") {
  setInterval(() => block(Math.random() < 0.05 ? 1_500 : 60), 200);
  process.stdin.on("data", () => {
    void thread.terminate();
    block(1_500);
  });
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

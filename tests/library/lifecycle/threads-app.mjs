/**
 * An application whose threads each execute the code that they are sent. No thread loads ringcache before its code
 * calls `open`. Reads JSON lines, `[id, thread, code]`, and replies with `[id, result]` or `[id, null, error]`.
 */
import { writeSync } from "node:fs";
import { createInterface } from "node:readline";
import { isMainThread, parentPort, Worker } from "node:worker_threads";

const AsyncFunction = (async () => {}).constructor;
const options = JSON.parse(process.argv[2]);
const say = (message) => writeSync(1, `${JSON.stringify(message)}\n`);
const workers = new Map();

async function open(more = {}, name = "sharedCache") {
  globalThis.cache = await (await import("ringcache"))[name]({ ...options, ...more });
  await globalThis.cache.bindToProcess();
}

async function execute([id, , code]) {
  try {
    say([id, (await new AsyncFunction("open", "options", "workers", code)(open, options, workers)) ?? null]);
  } catch (error) {
    say([id, null, error.stack]);
  }
}

if (isMainThread) {
  createInterface({ input: process.stdin }).on("line", (line) => {
    const command = JSON.parse(line);
    const [, thread] = command;
    if (thread === 0) return void execute(command);
    if (!workers.has(thread))
      workers.set(thread, new Worker(new URL(import.meta.url), { argv: [process.argv[2]] }));
    workers.get(thread).postMessage(command);
    workers.get(thread).unref();
  });
} else parentPort.on("message", execute);

/**
 * CPU profiles of every JavaScript thread of this process, for a chosen period. `--cpu-prof` covers the whole life
 * of a process, and omits worker threads that were started with their own `execArgv`.
 */
import { mkdirSync, writeFileSync } from "node:fs";
import { Session } from "node:inspector/promises";
import { dirname } from "node:path";

/** @typedef {(method: string, params?: object) => Promise<{ profile?: object }>} Post */

const samplingMicros = 200;

/**
 * Starts profiling. The returned function stops it, and writes `PREFIX-THREAD.cpuprofile` for each thread.
 *
 * @param {string} prefix
 */
export async function profileThreads(prefix) {
  const inspector = new Session();
  inspector.connect();
  const threads = { main: inspector.post.bind(inspector), ...(await workerThreads(inspector)) };
  for (const post of Object.values(threads)) {
    await post("Profiler.enable");
    await post("Profiler.setSamplingInterval", { interval: samplingMicros });
    await post("Profiler.start");
  }
  return async () => {
    mkdirSync(dirname(prefix), { recursive: true });
    for (const [name, post] of Object.entries(threads)) {
      const { profile } = await post("Profiler.stop");
      writeFileSync(`${prefix}-${name}.cpuprofile`, JSON.stringify(profile));
    }
    inspector.disconnect();
  };
}

/** @type {(inspector: Session) => Promise<Record<string, Post>>} */
async function workerThreads(inspector) {
  /** @type {Record<string, Post>} */
  const threads = {};
  const waiting = new Map();
  let lastId = 0;
  inspector.on("NodeWorker.receivedMessageFromWorker", ({ params }) => {
    const { id, result } = JSON.parse(params.message);
    waiting.get(id)?.(result);
  });
  inspector.on("NodeWorker.attachedToWorker", ({ params: { sessionId, workerInfo } }) => {
    threads[`thread-${workerInfo.workerId}`] = (method, params) =>
      new Promise((resolve, reject) => {
        waiting.set(++lastId, resolve);
        const message = JSON.stringify({ id: lastId, method, params });
        inspector.post("NodeWorker.sendMessageToWorker", { sessionId, message }).catch(reject);
      });
  });
  await inspector.post("NodeWorker.enable", { waitForDebuggerOnStart: false });
  return threads;
}

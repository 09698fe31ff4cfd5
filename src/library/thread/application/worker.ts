/** Runs a node in a worker thread. */
import { isDeepStrictEqual } from "node:util";
import { runInThisContext } from "node:vm";
import { MessageChannel, type MessagePort, receiveMessageOnPort, Worker } from "node:worker_threads";
import { type Chunks, nodeProgram, type Program } from "#node-program";
import { messageOf } from "../../../base/errors.ts";
import { keptAlive, systemRuntime } from "../../../base/runtime.ts";
import { nodeThreadFlags } from "../../../base/thread-flags.ts";
import type { CredentialSource } from "../../../coordination/postgres/credentials.ts";
import { serveCredentials } from "../shared/credential-port.ts";
import { Flag, type FromNode, newFlags } from "../shared/messages.ts";
import { type NetworkDefaults, readNetworkDefaults } from "../shared/network-defaults.ts";
import { type NodeSetup, type PortSetup, postTo } from "../shared/port.ts";
import type { Thread, ThreadListener } from "./thread.ts";

/** V8's default lets the young generation grow to 48 MB, although the node keeps its entries outside the heap. */
const youngGenerationMb = 6;

/** See `StartThread`. Neither the thread nor its port keeps the process alive. */
export function startThread(
  setup: NodeSetup,
  listener: ThreadListener,
  isFallback: boolean,
  credentials?: CredentialSource,
): Thread {
  const { port1: port, port2 } = new MessageChannel();
  const flags = newFlags();
  const closing = new AbortController();
  const shared = {
    port: port2,
    flags,
    credentialPort: credentials && serveCredentials(credentials, closing.signal),
  };
  let isClosed = false;
  let isStarted = false;
  let network: NetworkDefaults | undefined;
  const died = (error: unknown): void => {
    if (!isClosed) listener.died(error);
  };
  const start = (redisProgram?: Chunks): void => {
    if (isStarted || isClosed) return;
    isStarted = true;
    const redis = redisProgram === undefined ? undefined : setup.redis;
    const { loader, chunks } = nodeProgram();
    const program = { loader, chunks: { ...chunks, ...redisProgram } };
    if (isFallback) serveHere(program, { ...setup, ...shared, redis });
    else {
      network = readNetworkDefaults();
      startWorker(program, { ...setup, ...shared, redis, network }, died);
    }
  };
  // Messages wait in the port while the Redis server's code is loaded.
  if (setup.redis === undefined) start();
  else {
    const started = keptAlive(systemRuntime, importRedisProgram().then(start));
    // `died` starts the fallback if the worker can't be created. The fallback itself has no replacement.
    if (!isFallback) started.catch(died);
  }
  port.on("message", listener.received);
  port.unref();
  return {
    flags,
    isSeparate: !isFallback,
    post: (message) => postTo(port, message),
    updateNetworkDefaults: () => {
      if (network === undefined) return;
      const defaults = readNetworkDefaults();
      if (!isDeepStrictEqual(defaults, network)) postTo(port, { type: "network", defaults });
      network = defaults;
    },
    receive: () => (isClosed ? undefined : nextOf(port)),
    waitFor: (step, timeoutMs) => {
      if (isFallback) return;
      // Start without the Redis server if it is still loading: the import can't finish, and writes don't need it.
      start();
      Atomics.wait(flags, Flag[step], 0, timeoutMs);
    },
    close: () => {
      isClosed = true;
      // The worker ends by itself once its port has closed.
      port.off("message", listener.received);
      port.close();
      closing.abort();
    },
  };
}

/** Loads the Redis server's code. On failure it warns and returns undefined, and the cache runs without the server. */
async function importRedisProgram(): Promise<Chunks | undefined> {
  try {
    return (await import("#redis-program")).redisProgram();
  } catch (error) {
    const message = `ringcache could not load its Redis server: ${messageOf(error)}`;
    process.emitWarning(message, { type: "RingcacheWarning", code: "RINGCACHE_THREAD" });
    return undefined;
  }
}

function serveHere({ loader, chunks }: Program, setup: PortSetup): void {
  const { servePort } = runInThisContext(`(${loader})`)(chunks) as {
    servePort(setup: PortSetup): Promise<unknown>;
  };
  void servePort(setup).then(() => setup.port.unref());
}

function nextOf(port: MessagePort): FromNode | undefined {
  return receiveMessageOnPort(port)?.message;
}

function startWorker({ loader, chunks }: Program, setup: PortSetup, died: (error: unknown) => void): void {
  const worker = new Worker(`(${loader})().runWorker()`, {
    eval: true,
    name: "ringcache",
    workerData: { ...setup, chunks },
    transferList: [setup.port, setup.credentialPort ?? []].flat(),
    ...nodeThreadFlags(),
    resourceLimits: { maxYoungGenerationSizeMb: youngGenerationMb },
  });
  let failure: unknown;
  worker.on("error", (error) => {
    failure = error;
  });
  worker.on("exit", (code) => died(failure ?? new Error(`the thread exited with code ${code}`)));
  worker.unref();
}

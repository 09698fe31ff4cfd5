/**
 * Manages a benchmark's child processes. None outlives the benchmark, even after a failure, Ctrl-C or
 * SIGKILL: workers exit when their IPC channel closes, and a watchdog kills each external program.
 */
import { fork, spawn } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { connect, createServer } from "node:net";
import { constants, tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { programPath } from "../../scripts/programs.mjs";
import { root } from "../../scripts/setup.mjs";
import { cpuMicrosOf } from "./cpu.mjs";
import { getJson } from "./settle.mjs";

/** Detects a hang. A fleet's warm-up alone can take over a minute on two slow cores. */
const callTimeoutMs = 300_000;
const natsReadyMsMax = 20_000;
/** A folder in which each worker leaves a CPU profile when the benchmark is done. */
export const profileFolder = process.env.BENCH_PROFILE;
/** For each process, a function that kills it immediately. */
const running = new Set();
const workers = new Set();
const profiling = ["--cpu-prof", "--cpu-prof-interval=200", `--cpu-prof-dir=${profileFolder}`];

for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) {
  process.once(signal, () => process.exit(128 + constants.signals[signal]));
}
process.on("exit", () => {
  for (const stopNow of running) stopNow();
});

/** Ends every process that was started; with `BENCH_PROFILE`, workers get the time to write their profiles. */
export async function stopProcesses() {
  if (profileFolder !== undefined) await Promise.allSettled([...workers].map((worker) => worker.exit()));
  for (const stopNow of running) stopNow();
  running.clear();
}

/** A Node process that answers calls; see `serve.mjs` for its side. */
class Worker {
  #child;
  #name;
  #calls = new Map();
  #lastCall = 0;
  #over;
  #ended;
  #whenEnded = new Promise((resolve) => {
    this.#ended = resolve;
  });

  constructor(name, module, args = [], execArgv = [], env = {}) {
    this.#name = name;
    this.#child = fork(module, args, {
      execArgv: profileFolder === undefined ? execArgv : [...execArgv, ...profiling],
      env: { ...process.env, ...env },
      // Pipe the worker's stdout, because the benchmark's own stdout is reserved for results.
      stdio: ["ignore", "pipe", "inherit", "ipc"],
      // Otherwise Ctrl-C would reach the worker directly, and its exit would look like a failure.
      detached: true,
    });
    this.#child.on("message", ({ call, result, error }) => {
      const waiting = this.#calls.get(call);
      this.#calls.delete(call);
      if (error !== undefined) waiting?.reject(new Error(`${name}: ${error}`));
      else waiting?.resolve(result);
    });
    this.#child.on("error", (error) => this.#end(error.message));
    this.#child.on("exit", (code, signal) => this.#end(`ended (${signal ?? `exit code ${code}`})`));
    running.add(this.#stopNow);
    workers.add(this);
  }

  get pid() {
    return this.#child.pid;
  }

  /** Resolves when the process has exited. */
  get ended() {
    return this.#whenEnded;
  }

  get stdout() {
    return this.#child.stdout;
  }

  #stopNow = () => this.#child.kill("SIGKILL");

  #end(why) {
    this.#over = new Error(`the benchmark's process ${this.#name} ${why}`);
    running.delete(this.#stopNow);
    workers.delete(this);
    this.#ended();
    for (const { reject } of this.#calls.values()) reject(this.#over);
    this.#calls.clear();
  }

  /** Calls a method of the worker. Rejects if the method throws or the worker has exited. */
  call(method, ...args) {
    if (this.#over !== undefined) return Promise.reject(this.#over);
    const call = ++this.#lastCall;
    return new Promise((resolve, reject) => {
      const timer = setTimeout(
        () => reject(new Error(`${this.#name}: no answer to ${method}`)),
        callTimeoutMs,
      );
      const settle = (how) => (value) => {
        clearTimeout(timer);
        how(value);
      };
      this.#calls.set(call, { resolve: settle(resolve), reject: settle(reject) });
      this.#child.send({ call, method, args });
    });
  }

  /** @param {NodeJS.Signals} name */
  signal(name) {
    this.#child.kill(name);
  }

  /** Sends SIGKILL and waits for the exit. */
  async kill() {
    this.#stopNow();
    await this.#whenEnded;
  }

  /** Sends SIGTERM, as a supervisor would, and waits for the exit. */
  async stop() {
    this.#child.kill("SIGTERM");
    await this.#whenEnded;
  }

  /** Makes the worker exit normally. */
  async exit() {
    await this.call("exit");
    await this.#whenEnded;
  }

  /** Memory of the process, in bytes. */
  rssBytes() {
    return this.call("rssBytes");
  }

  /** CPU time of the whole process so far, in microseconds: user and system, all threads. */
  cpuMicros() {
    return this.call("cpuMicros");
  }
}

/** Starts `bench/workers/FILE`, or a worker of another revision by its whole path; it uses `serve.mjs`. */
export function startWorker(name, file, execArgv = [], env = {}) {
  const folder = fileURLToPath(new URL("../workers", import.meta.url));
  return new Worker(name, resolve(folder, file), [], execArgv, env);
}

/**
 * Runs `ringcache start` with the extra arguments `more`. Once it is serving, resolves with the worker, its
 * HTTP port and its Redis port, if any. `folder` is the checkout to run, by default this one.
 */
export async function startServer(storeUrl, node, more = [], folder = root) {
  const main = join(folder, "dist", "cli", "main.js");
  const preload = new URL("./serve.mjs", import.meta.url).href;
  const args = [
    "start",
    "--node",
    node,
    // Earlier revisions know only --nats.
    storeUrl.startsWith("nats:") ? "--nats" : "--coordination",
    storeUrl,
    "--http",
    "127.0.0.1:0",
    "--log-format",
    "json",
    ...more,
  ];
  const worker = new Worker(node, main, args, ["--import", preload]);
  const ports = await new Promise((resolve, reject) => {
    let text = "";
    const portOf = (address) => (address === undefined ? undefined : Number(/:(\d+)$/.exec(address)[1]));
    worker.stdout.on("data", (chunk) => {
      text += chunk;
      for (let end = text.indexOf("\n"); end !== -1; end = text.indexOf("\n")) {
        const line = JSON.parse(text.slice(0, end));
        text = text.slice(end + 1);
        if (line.event === "serving") resolve({ port: portOf(line.http), redisPort: portOf(line.redis) });
      }
    });
    worker.stdout.on("end", () => reject(new Error(`${node} exited before it was ready`)));
  });
  return { worker, ...ports };
}

/**
 * Starts an external program with the arguments `argsIn(folder)`. The folder is temporary and is removed when
 * the program is stopped. `failure()` returns why the program exited, or undefined while it runs.
 */
export function startProgram(path, argsIn) {
  const folder = mkdtempSync(join(tmpdir(), "ringcache-bench-"));
  // Detached, so that Ctrl-C doesn't stop it before the processes that depend on it.
  const child = spawn(path, argsIn(folder), { stdio: "ignore", detached: true });
  let failure;
  child.on("error", (error) => {
    failure = error.message;
  });
  child.on("exit", (code, signal) => {
    failure ??= `it exited (${signal ?? `exit code ${code}`})`;
  });
  const watch = 'read -r _; kill -9 "$0" 2>/dev/null; rm -rf "$1"';
  const watchdog = spawn("sh", ["-c", watch, String(child.pid), folder], {
    stdio: ["pipe", "ignore", "ignore"],
    detached: true,
  });
  const stop = () => {
    child.kill("SIGKILL");
    rmSync(folder, { recursive: true, force: true });
    watchdog.kill("SIGKILL");
    running.delete(stop);
  };
  running.add(stop);
  return { name: path, pid: child.pid, folder, failure: () => failure, stop };
}

/** Starts a private nats-server with JetStream on a free port. */
export async function startNats() {
  const port = await freePort();
  const monitorPort = await freePort();
  const path = programPath("nats-server");
  const server = startProgram(path, (folder) => [
    ...["-a", "127.0.0.1", "-p", String(port), "-m", String(monitorPort)],
    ...["-js", "-sd", folder],
  ]);
  const giveUpAt = performance.now() + natsReadyMsMax;
  while (!(await hasJetStream(port))) {
    if (server.failure() !== undefined || performance.now() > giveUpAt) {
      throw new Error(`nats-server (${path}) didn't start: ${server.failure() ?? "no answer"}`);
    }
    await sleep(20);
  }
  return {
    url: `nats://127.0.0.1:${port}`,
    pid: server.pid,
    stop: server.stop,
    cpuMicros: () => cpuMicrosOf(server.pid),
    /** Cumulative inbound and outbound traffic over all client connections. */
    async traffic() {
      const { in_msgs, out_msgs, in_bytes, out_bytes } = await getJson(monitorPort, "/varz");
      return { messages: in_msgs + out_msgs, inBytes: in_bytes, outBytes: out_bytes };
    },
  };
}

/** Creates a temporary coordination folder. */
export function startFolder() {
  const url = mkdtempSync(join(tmpdir(), "ringcache-bench-"));
  const stop = () => {
    running.delete(stop);
    try {
      rmSync(url, { recursive: true, force: true });
    } catch {
      // A node that has yet to end has written a heartbeat. That must not keep the others from being stopped.
    }
  };
  running.add(stop);
  return { url, stop, cpuMicros: () => 0 };
}

/** The first line that a server sends says whether it has JetStream, which it has once it is ready. */
function hasJetStream(port) {
  return new Promise((resolve) => {
    const socket = connect(port, "127.0.0.1");
    let text = "";
    socket.on("data", (chunk) => {
      text += chunk;
      if (!text.includes("\r\n")) return;
      resolve(text.includes('"jetstream":true'));
      socket.destroy();
    });
    socket.on("error", () => {});
    socket.on("close", () => resolve(false));
  });
}

/** Finds an unused local port. */
export function freePort() {
  return new Promise((resolve, reject) => {
    const server = createServer();
    server.on("error", reject);
    server.listen(0, "127.0.0.1", () => {
      const { port } = server.address();
      server.close(() => resolve(port));
    });
  });
}

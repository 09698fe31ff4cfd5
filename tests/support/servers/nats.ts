/**
 * A private nats-server with a free port and its own directory. It is removed when the test or its process
 * ends.
 */
import { type ChildProcess, spawn } from "node:child_process";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { programPath } from "../../../scripts/programs.mjs";
import { freePort } from "../free-port.ts";

export interface NatsServerOptions {
  /** Where it listens; 127.0.0.1 if absent. */
  readonly host?: string;
  /** Any free one if absent. */
  readonly port?: number;
  /** Kept at the end; without it, a temporary directory that is removed. */
  readonly storeDir?: string;
  readonly jetstream?: boolean;
  /** More command-line arguments, like `--user`. */
  readonly args?: readonly string[];
  /** The text of a configuration file. */
  readonly config?: string;
  /** A command prefix that execs the server, such as `ip netns exec NAME`. */
  readonly launcher?: readonly string[];
}

export interface NatsServer {
  readonly url: string;
  readonly port: number;
  readonly pid: number;
  /** The tail of the server's log, across restarts. */
  readonly output: string;
  /** Sends SIGTERM, or SIGKILL after 10 s, and removes the temporary directory. Idempotent. Rejects after a panic. */
  stop(): Promise<void>;
  /** SIGKILL; the data stay. */
  kill(): Promise<void>;
  /** SIGTERM, or SIGKILL after 10 s; the data stay. */
  terminate(): Promise<void>;
  /**
   * Restarts with the same port and data, after SIGTERM if it is running. `config` replaces the
   * configuration.
   */
  restart(config?: string): Promise<void>;
  /** Deletes the data of a server that isn't running. */
  wipe(): void;
  /** Resolves when the server is stopped: until then it may still answer. */
  pause(): Promise<void>;
  resume(): void;
  /** Replaces {@link NatsServerOptions.config} and reloads the running server. */
  reload(config: string): Promise<void>;
}

const readyMsMax = 20_000;
const outputSizeMax = 100_000;
const defaultHost = "127.0.0.1";

export async function startNatsServer(options: NatsServerOptions = {}): Promise<NatsServer> {
  const storeDir = options.storeDir ?? mkdtempSync(join(tmpdir(), "ringcache-nats-"));
  const isTemporary = options.storeDir === undefined;
  const port = options.port ?? (await freePort());
  let running = await launch(port, storeDir, options, isTemporary);
  let before = "";
  return {
    url: `nats://${options.host?.includes(":") ? `[${options.host}]` : (options.host ?? defaultHost)}:${port}`,
    port,
    get pid() {
      return running.child.pid ?? -1;
    },
    get output() {
      return before + running.output();
    },
    async stop() {
      await end(running, "SIGTERM");
      if (isTemporary) rmSync(storeDir, { recursive: true, force: true });
      const panic = /^panic: .{0,600}/ms.exec(before + running.output());
      if (panic !== null) throw new Error(`nats-server has crashed: ${panic[0]}`);
    },
    kill: () => end(running, "SIGKILL"),
    terminate: () => end(running, "SIGTERM"),
    async restart(config) {
      await end(running, "SIGTERM");
      before = (before + running.output()).slice(-outputSizeMax);
      running = await launch(port, storeDir, { ...options, ...(config && { config }) }, isTemporary);
    },
    wipe() {
      if (!hasEnded(running.child)) throw new Error("wipe() while the nats-server runs");
      rmSync(storeDir, { recursive: true, force: true });
    },
    async pause() {
      running.child.kill("SIGSTOP");
      await untilStopped(running.child.pid ?? -1);
    },
    resume: () => void running.child.kill("SIGCONT"),
    async reload(config) {
      const reloads = (): number => running.output().split("Reloaded server configuration").length;
      const before = reloads();
      writeFileSync(configFileOf(storeDir), config);
      running.child.kill("SIGHUP");
      const giveUpAt = performance.now() + readyMsMax;
      while (reloads() === before) {
        if (performance.now() > giveUpAt) throw new Error(`nats-server doesn't reload: ${running.output()}`);
        await pause(10);
      }
    },
  };
}

function configFileOf(storeDir: string): string {
  return join(storeDir, "server.conf");
}

interface Running {
  readonly child: ChildProcess;
  /** Ends the server if this process dies without doing so: its end of the pipe closes. */
  readonly watchdog: ChildProcess;
  readonly exited: Promise<void>;
  readonly output: () => string;
}

async function launch(
  port: number,
  storeDir: string,
  options: NatsServerOptions,
  isTemporary: boolean,
): Promise<Running> {
  const { host = defaultHost, jetstream = true, launcher = [] } = options;
  const args = ["-a", host, "-p", String(port), ...(options.args ?? [])];
  if (jetstream) args.push("-js", "-sd", storeDir);
  if (options.config !== undefined) {
    mkdirSync(storeDir, { recursive: true });
    writeFileSync(configFileOf(storeDir), options.config);
    args.push("-c", configFileOf(storeDir));
  }
  const [command, ...rest] = [...launcher, programPath("nats-server"), ...args];
  const child = spawn(command!, rest, { stdio: ["ignore", "ignore", "pipe"] });
  let output = "";
  child.stderr?.on("data", (chunk: Buffer) => {
    output = (output + chunk.toString()).slice(-outputSizeMax);
  });
  let failed: Error | undefined;
  const exited = new Promise<void>((resolve) => {
    child.once("exit", () => resolve());
    child.once("error", (error) => {
      failed = error;
      resolve();
    });
  });
  const script = 'read -r _; kill -9 "$0" 2>/dev/null; if [ -n "$1" ]; then rm -rf "$1"; fi';
  const watchdog = spawn("sh", ["-c", script, String(child.pid), isTemporary ? storeDir : ""], {
    stdio: ["pipe", "ignore", "ignore"],
    // Ctrl-C goes to the whole process group, and the watchdog must survive it.
    detached: true,
  });
  const running = { child, watchdog, exited, output: () => output };
  const giveUpAt = performance.now() + readyMsMax;
  while (!(await isReady(host, port, jetstream))) {
    if (hasEnded(child) || failed !== undefined || performance.now() > giveUpAt) {
      await end(running, "SIGKILL");
      throw new Error(`nats-server didn't start on port ${port}: ${failed?.message ?? output.slice(-4_000)}`);
    }
    await pause(20);
  }
  return running;
}

async function end(running: Running, signal: "SIGTERM" | "SIGKILL"): Promise<void> {
  const { child, watchdog, exited } = running;
  if (!hasEnded(child) && child.pid !== undefined) {
    child.kill(signal);
    // A stopped process gets its SIGTERM only once it runs again.
    child.kill("SIGCONT");
    const late = setTimeout(() => child.kill("SIGKILL"), 10_000);
    await exited;
    clearTimeout(late);
  }
  watchdog.kill("SIGKILL");
}

/**
 * Waits until SIGSTOP has reached every thread. Only Linux exposes thread states, so other systems get a
 * fixed delay.
 */
async function untilStopped(pid: number): Promise<void> {
  const tasks = `/proc/${pid}/task`;
  if (!existsSync(tasks)) return pause(100);
  const giveUpAt = performance.now() + readyMsMax;
  // The state follows the name in parentheses. T means stopped.
  const isStopped = (task: string): boolean =>
    /^T/.test(readFileSync(`${tasks}/${task}/stat`, "utf8").replace(/^.*\) /, ""));
  while (!readdirSync(tasks).every(isStopped)) {
    if (performance.now() > giveUpAt) throw new Error(`process ${pid} doesn't stop`);
    await pause(1);
  }
}

function hasEnded(child: ChildProcess): boolean {
  return child.exitCode !== null || child.signalCode !== null;
}

/** The first line that a server sends says whether it has JetStream; it listens only once its data are recovered. */
function isReady(host: string, port: number, jetstream: boolean): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(port, host);
    let text = "";
    socket.setTimeout(1_000, () => socket.destroy());
    socket.on("data", (chunk) => {
      text += chunk.toString();
      if (!text.includes("\r\n")) return;
      resolve(!jetstream || text.includes('"jetstream":true'));
      socket.destroy();
    });
    socket.on("error", () => {});
    socket.on("close", () => resolve(false));
  });
}

function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

/** Real nodes: `dist/cli/main.js` in processes of their own, that a test starts, watches, signals and never leaves behind. */
import { type ChildProcess, spawn } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import type { StatsReport, StatusReport } from "../../../src/reports/report.ts";
import { HttpClient } from "../clients/http-client.ts";

const program = fileURLToPath(new URL("../../../dist/cli/main.js", import.meta.url));
const servingMsMax = 30_000;

export interface Exit {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
}

/** One line of a node's log: the common fields plus those of its event. */
export interface LogLine {
  readonly level: string;
  readonly time: string;
  readonly event?: string;
  readonly msg: string;
  readonly [field: string]: unknown;
}

/**
 * Runs one of this project's programs as a user would, and captures its output and exit. A watchdog kills it
 * when the test process ends.
 */
export class Program {
  readonly script: string;
  readonly exited: Promise<Exit>;
  readonly startedAtMs: number = performance.now();
  stdout = "";
  stderr = "";
  /** It has been sent SIGTERM. */
  isTerminating = false;
  readonly #child: ChildProcess;
  readonly #watchdog: ChildProcess;
  readonly #listeners = new Set<() => void>();

  /**
   * `launcher` is a command prefix that execs the program, such as `ip netns exec NAME`. `binary` is the
   * Node.js executable.
   */
  constructor(
    args: readonly string[],
    script: string = program,
    launcher: readonly string[] = [],
    binary: string = process.execPath,
  ) {
    if (!existsSync(script)) throw new Error(`${script} is missing: run \`npm run build\` first`);
    this.script = script;
    const [command, ...rest] = [...launcher, binary, script, ...args];
    this.#child = spawn(command!, rest, {
      stdio: ["pipe", "pipe", "pipe"],
      env: { ...process.env, NODE_OPTIONS: "" },
    });
    // The watchdog's stdin closes when this process exits for any reason.
    const untilClosed = 'read -r _; kill -9 "$0" 2>/dev/null';
    this.#watchdog = spawn("sh", ["-c", untilClosed, String(this.#child.pid)], {
      stdio: ["pipe", "ignore", "ignore"],
      detached: true,
    });
    this.#child.stdin?.on("error", () => {});
    this.#child.stdout?.setEncoding("utf8").on("data", (chunk: string) => {
      this.stdout += chunk;
      this.#notify();
    });
    this.#child.stderr?.setEncoding("utf8").on("data", (chunk: string) => {
      this.stderr += chunk;
      this.#notify();
    });
    this.exited = new Promise((resolve) => {
      // `close`, not `exit`: by then all output has been read.
      this.#child.once("close", (code, signal) => {
        this.#watchdog.kill("SIGKILL");
        resolve({ code, signal });
        this.#notify();
      });
    });
  }

  get pid(): number {
    return this.#child.pid ?? -1;
  }

  get isRunning(): boolean {
    return this.#child.exitCode === null && this.#child.signalCode === null;
  }

  signal(signal: NodeJS.Signals): void {
    this.isTerminating ||= signal === "SIGTERM";
    this.#child.kill(signal);
  }

  /** Writes one line to its stdin. */
  send(line: string): void {
    this.write(`${line}\n`);
  }

  write(text: string): void {
    this.#child.stdin?.write(text);
  }

  /** Calls `find` whenever there is new output, and resolves with its first defined result. */
  async until<T>(find: () => T | undefined, what: string, waitMs: number): Promise<T> {
    const giveUpAt = performance.now() + waitMs;
    for (;;) {
      const found = find();
      if (found !== undefined) return found;
      const leftMs = giveUpAt - performance.now();
      if (!this.isRunning || leftMs <= 0) {
        const why = this.isRunning ? `timed out after ${waitMs} ms` : "the process exited";
        throw new Error(`${what}: ${why}\n${this.stdout.slice(-4_000)}\n${this.stderr.slice(-4_000)}`);
      }
      await new Promise<void>((resolve) => {
        const timer = setTimeout(done, Math.min(leftMs, 1_000));
        const { exited } = this;
        const listeners = this.#listeners;
        listeners.add(done);
        void exited.then(done);
        function done(): void {
          clearTimeout(timer);
          listeners.delete(done);
          resolve();
        }
      });
    }
  }

  /** SIGKILL, also to a stopped process; resolves when it is gone. */
  async kill(): Promise<Exit> {
    this.signal("SIGKILL");
    return this.exited;
  }

  #notify(): void {
    for (const listener of [...this.#listeners]) listener();
  }
}

export interface NodeOptions {
  readonly node: string;
  /** A NATS URL, a PostgreSQL URL or an absolute path. Empty if the environment names the store. */
  readonly nats: string;
  /** Default `127.0.0.1:0`. */
  readonly http?: string;
  /** Additional command-line arguments. */
  readonly args?: readonly string[];
  /** See {@link Program}. */
  readonly launcher?: readonly string[];
  /** The entry point of another release. Default: this tree's build. */
  readonly script?: string;
}

/** One `ringcache start`. */
export class NodeProcess extends Program {
  readonly id: string;
  /** The CA bundle for clients, if the node's servers use TLS. */
  readonly #ca: Buffer | undefined;
  #readLength = 0;
  readonly #lines: LogLine[] = [];
  #client: HttpClient | undefined;

  constructor(options: NodeOptions) {
    const { node, nats, http = "127.0.0.1:0", args = [], script, launcher } = options;
    // Released versions know only the flag for NATS.
    const flag = /^(\/|postgres)/.test(nats) ? "--coordination" : "-nats";
    const store = nats === "" ? [] : [flag, nats];
    super(["-node", node, ...store, "-http", http, ...args], script, launcher);
    this.id = options.node;
    this.#ca = args.includes("--tls-cert") ? readFileSync(args[args.indexOf("--tls-ca") + 1]!) : undefined;
    void this.exited.then(() => this.#client?.close());
  }

  /** The node's log lines, oldest first. */
  get log(): readonly LogLine[] {
    const end = this.stdout.lastIndexOf("\n") + 1;
    for (const line of this.stdout.slice(this.#readLength, end).split("\n")) {
      if (line.startsWith("{")) this.#lines.push(JSON.parse(line) as LogLine);
    }
    this.#readLength = Math.max(this.#readLength, end);
    return this.#lines;
  }

  events(event: string): LogLine[] {
    return this.log.filter((line) => line.event === event);
  }

  /** Resolves with the first line of that event which `matches`. */
  logged(event: string, waitMs = 15_000, matches: (line: LogLine) => boolean = () => true): Promise<LogLine> {
    return this.until(() => this.events(event).find(matches), `${this.id} logs "${event}"`, waitMs);
  }

  /** Resolves once the node logs `serving`. */
  async serving(waitMs = servingMsMax): Promise<this> {
    await this.logged("serving", waitMs);
    return this;
  }

  /** The HTTP port from the node's `serving` log line. */
  get httpPort(): number {
    return Number(this.#httpAddress[1]);
  }

  get httpHost(): string {
    return this.#httpAddress[0]!;
  }

  get #httpAddress(): string[] {
    const line = this.events("serving")[0];
    if (line === undefined) throw new Error(`${this.id} doesn't serve yet`);
    const [, host = "", port = ""] = /^\[?(.*?)\]?:(\d+)$/.exec(String(line.http)) ?? [];
    return [host, port];
  }

  get http(): HttpClient {
    this.#client ??= new HttpClient(this.httpPort, undefined, this.httpHost, this.#ca);
    return this.#client;
  }

  async stats(): Promise<StatsReport> {
    return (await this.http.request("GET", "/stats")).body as StatsReport;
  }

  async status(): Promise<StatusReport> {
    return (await this.http.request("GET", "/status")).body as StatusReport;
  }

  /** SIGTERM, as an operator stops it; throws if it doesn't end with exit code 0 in time. */
  async terminate(waitMs = 30_000): Promise<void> {
    this.signal("SIGTERM");
    const timer = setTimeout(() => this.signal("SIGKILL"), waitMs);
    const { code, signal } = await this.exited;
    clearTimeout(timer);
    if (code !== 0)
      throw new Error(`${this.id} exited with ${code ?? signal} after SIGTERM\n${this.stdout.slice(-4_000)}`);
  }
}

/** The processes of one test; `end` leaves none behind. */
export class Cluster {
  readonly nats: string;
  readonly args: readonly string[];
  readonly #programs: Program[] = [];

  constructor(nats: string, args: readonly string[] = []) {
    this.nats = nats;
    this.args = args;
  }

  /** Starts a node without waiting for it. */
  spawn(node: string, options: Partial<Omit<NodeOptions, "node">> = {}): NodeProcess {
    const { args = [], ...rest } = options;
    return this.add(new NodeProcess({ node, nats: this.nats, ...rest, args: [...this.args, ...args] }));
  }

  start(node: string, options: { http?: string; args?: readonly string[] } = {}): Promise<NodeProcess> {
    return this.spawn(node, options).serving();
  }

  add<T extends Program>(program: T): T {
    this.#programs.push(program);
    return program;
  }

  async end(): Promise<void> {
    await Promise.all(this.#programs.map((program) => (program.isRunning ? program.kill() : undefined)));
  }
}

/**
 * Polls `ask` until its result satisfies `holds`. On timeout, the error includes the last result or
 * exception.
 */
export async function eventually<T>(
  ask: () => Promise<T>,
  holds: (answer: T) => boolean,
  what: string,
  waitMs = 20_000,
): Promise<T> {
  const giveUpAt = performance.now() + waitMs;
  for (;;) {
    let last: unknown;
    try {
      const answer = await ask();
      if (holds(answer)) return answer;
      last = answer;
    } catch (error) {
      last = error;
    }
    if (performance.now() > giveUpAt) {
      const shown = last instanceof Error ? last.message : JSON.stringify(last);
      throw new Error(`timed out after ${waitMs} ms waiting until ${what}; last value: ${shown}`);
    }
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
}

/**
 * Resolves when every node's map has exactly these members, and all partitions are owned, fully replicated
 * and not moving.
 */
export async function settled(
  nodes: readonly NodeProcess[],
  waitMs = 20_000,
): Promise<Record<string, number>> {
  const ids = nodes.map((node) => node.id).sort();
  const isSettled = (status: StatusReport): boolean =>
    status.unsettled_partitions === 0 &&
    JSON.stringify(status.members.map((member) => member.id).sort()) === JSON.stringify(ids);
  for (const node of nodes) {
    await eventually(() => node.status(), isSettled, `${node.id} sees ${ids.join(", ")} settled`, waitMs);
    // The map may assign partitions that the node has yet to activate.
    await eventually(
      () => node.stats(),
      (stats) => stats.partition_count === (stats.ring.partitions_by_node[node.id] ?? 0),
      `${node.id} serves its assigned partitions`,
      waitMs,
    );
  }
  return (await nodes[0]!.stats()).ring.partitions_by_node;
}

/** By how much the largest count exceeds the smallest. */
export function spread(partitionsByNode: Readonly<Record<string, number>> | readonly number[]): number {
  const counts = Object.values(partitionsByNode);
  return Math.max(...counts) - Math.min(...counts);
}

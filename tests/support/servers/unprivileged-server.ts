/** Runs a server's programs in a temporary folder. Root runs them as `nobody`, because PostgreSQL's refuse to run as root. */
import { type ChildProcess, execFileSync, type SpawnOptions, spawn } from "node:child_process";
import {
  chownSync,
  cpSync,
  existsSync,
  mkdtempSync,
  readdirSync,
  realpathSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, relative } from "node:path";
import { programPath, toolsFolder } from "../../../scripts/programs.mjs";
import { until } from "../recorder.ts";

const outputSizeMax = 20_000_000;
const readyMsMax = 120_000;

export class ServerFolder {
  readonly path = mkdtempSync(join(tmpdir(), "ringcache-pg-"));
  /** Everything that its servers have logged. */
  output = "";
  readonly #account = process.getuid?.() === 0 ? nobody() : undefined;
  readonly #program: string;
  readonly #options: SpawnOptions;
  #running: { child: ChildProcess; watchdog: ChildProcess; exited: Promise<unknown> } | undefined;

  constructor(name: string) {
    this.#own(this.path);
    this.#program = programPath(name);
    const env: NodeJS.ProcessEnv = { PATH: process.env.PATH, LC_ALL: "C" };
    if (this.#program.startsWith(toolsFolder)) {
      // The checkout may be in a folder that only root can enter.
      const root = this.#account === undefined ? toolsFolder : this.#copyTools(name);
      this.#program = join(root, relative(toolsFolder, this.#program));
      env.LD_LIBRARY_PATH = libraryFolders()
        .map((folder) => join(root, folder))
        .join(":");
    }
    this.#options = { ...this.#account, cwd: this.path, env };
  }

  get pid(): number {
    return this.#running?.child.pid ?? -1;
  }

  /** Writes a file that only the server can read, and returns its path. */
  write(name: string, content: string | Buffer): string {
    const path = join(this.path, name);
    writeFileSync(path, content, { mode: 0o600 });
    this.#own(path);
    return path;
  }

  /** Runs a program to its end: one beside the server's, or one on the PATH. */
  async run(name: string, args: string[]): Promise<void> {
    const beside = join(dirname(realpathSync(this.#program)), name);
    const child = this.#spawn(existsSync(beside) ? beside : name, args);
    const code = await new Promise((resolve, reject) => child.once("close", resolve).once("error", reject));
    if (code !== 0) throw new Error(`${name} failed: ${this.output}`);
  }

  /** Starts the server, and waits until it logs `ready`. */
  async start(args: string[], ready: RegExp): Promise<void> {
    const child = this.#spawn(this.#program, args);
    // Ends the server if this process dies first, which closes the pipe.
    const script = 'read -r _; kill -QUIT "$0"; kill -CONT "$0"; sleep 1; rm -rf "$1"';
    const watchdog = spawn("sh", ["-c", script, String(child.pid), this.path], {
      stdio: ["pipe", "ignore", "ignore"],
      detached: true,
    });
    let hasExited = false;
    let logged = "";
    const record = (chunk: Buffer): void => {
      logged += chunk;
    };
    const exited = new Promise((resolve) => child.once("exit", resolve).once("error", resolve)).then(() => {
      hasExited = true;
      watchdog.kill("SIGKILL");
    });
    this.#running = { child, watchdog, exited };
    child.stderr!.on("data", record);
    await until(() => hasExited || ready.test(logged), "the server is ready", readyMsMax);
    child.stderr!.off("data", record);
    if (hasExited) throw new Error(`${this.#program} didn't start: ${logged}`);
  }

  /** Sends the signal and waits for the server's exit. Does nothing if it isn't running. */
  async end(signal: NodeJS.Signals): Promise<void> {
    const running = this.#running;
    this.#running = undefined;
    running?.child.kill(signal);
    await running?.exited;
  }

  remove(): void {
    rmSync(this.path, { recursive: true, force: true, maxRetries: 5 });
  }

  #spawn(program: string, args: string[]): ChildProcess {
    const child = spawn(program, args, { ...this.#options, stdio: ["ignore", "ignore", "pipe"] });
    child.stderr!.on("data", (chunk: Buffer) => {
      this.output = (this.output + chunk).slice(-outputSizeMax);
    });
    return child;
  }

  #copyTools(name: string): string {
    const root = join(this.path, "tools");
    const program = relative(toolsFolder, this.#program);
    // A conda environment has the name of its program.
    const other = program.startsWith(name) ? name : program;
    const own = name === "postgres" ? ["usr/lib/postgresql", "usr/share/postgresql"] : [other];
    const filter = (path: string): boolean => !/\/(bitcode|man)$/.test(path);
    for (const part of [...own, ...libraryFolders()])
      cpSync(join(toolsFolder, part), join(root, part), { recursive: true, verbatimSymlinks: true, filter });
    return root;
  }

  #own(path: string): void {
    if (this.#account !== undefined) chownSync(path, this.#account.uid, this.#account.gid);
  }
}

function nobody(): { uid: number; gid: number } {
  const id = (flag: string): number => Number(execFileSync("id", [flag, "nobody"], { encoding: "utf8" }));
  return { uid: id("-u"), gid: id("-g") };
}

/** The folders of unpacked shared libraries, relative to the tools folder. */
function libraryFolders(): string[] {
  return ["lib", "usr/lib"]
    .filter((parent) => existsSync(join(toolsFolder, parent)))
    .flatMap((parent) => readdirSync(join(toolsFolder, parent)).map((name) => join(parent, name)))
    .filter((folder) => folder.includes("-linux-"));
}

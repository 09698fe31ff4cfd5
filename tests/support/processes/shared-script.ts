/** A script that shows whether `sharedCache` works on a runtime, or after a bundler has processed it. */
import { execFile } from "node:child_process";
import { constants } from "node:os";
import { expect, onTestFinished } from "vitest";
import { type CreateCacheOptions, createCache } from "../../../src/index.ts";

const keys = Array.from({ length: 64 }, (_, i) => `key:${i}`);

/** How the script may end, and the status that a shell would report. */
const exits = {
  "an empty event loop": 0,
  "process.exit()": 3,
  "an uncaught exception": 1,
  "an unhandled rejection": 1,
  SIGTERM: 143,
} as const;
export type Ending = keyof typeof exits;
export const endings = Object.keys(exits) as readonly Ending[];

const body = `
  async function main(options, ending) {
    const cache = sharedCache(options);
    await cache.bindToProcess();
    while (cache.peek("user") === undefined) if ((await cache.get("user")) === undefined) break;
    const user = cache.peek("user");
    const { members } = await cache.status();
    console.log(JSON.stringify({ user, partitions: members.map(({ partitions }) => partitions) }));
    for (const key of ${JSON.stringify(keys)}) void cache.set(key, ending);
    if (ending === "process.exit()") process.exit(3);
    if (ending === "an uncaught exception") setTimeout(() => { throw new Error("a bug"); });
    if (ending === "an unhandled rejection") throw new Error("a bug");
    if (ending === "SIGTERM") {
      setInterval(() => {}, 1_000);
      process.kill(process.pid, ending);
    }
  }
  main(JSON.parse(process.argv[2]), process.argv[3]);`;

export const sharedScripts: Readonly<Record<"esm" | "cjs", string>> = {
  esm: `import { sharedCache } from "ringcache";${body}`,
  cjs: `const { sharedCache } = require("ringcache");${body}`,
};

export interface ScriptRun {
  /** The runtime, its flags and the script. */
  readonly command: readonly string[];
  readonly coordination: string;
  readonly ending: Ending;
  /** For both nodes. */
  readonly options?: CreateCacheOptions<unknown>;
  /** The script gets the URL without its password, and the password as `PGPASSWORD`. */
  readonly hasPasswordInEnv?: boolean;
}

let clusters = 0;

/**
 * Runs the script beside another member. The cluster has no replicas, so half of the script's writes are lost unless it
 * hands over. A node that runs without its thread would print a warning.
 */
export async function expectScriptToShare(run: ScriptRun): Promise<void> {
  const { command, coordination, ending } = run;
  const options = {
    platform: `script-${++clusters}`,
    partitions: 8,
    backups: 0,
    ...run.options,
    coordination,
  };
  const other = await createCache(options);
  onTestFinished(() => other.close());
  await other.set("user", { name: "Alice" });

  const env: NodeJS.ProcessEnv = { ...process.env, NO_COLOR: "1" };
  const given = { ...options };
  if (run.hasPasswordInEnv) {
    env.PGPASSWORD = new URL(coordination).password;
    given.coordination = Object.assign(new URL(coordination), { password: "" }).href;
  }
  const args = [...command.slice(1), JSON.stringify(given), ending];
  const result = await new Promise((resolve) => {
    execFile(command[0]!, args, { env, timeout: 60_000, killSignal: "SIGKILL" }, (error, stdout, stderr) =>
      resolve({
        exit: error?.signal ? 128 + constants.signals[error.signal] : (error?.code ?? 0),
        stdout,
        stderr,
      }),
    );
  });
  expect(result).toEqual({
    exit: exits[ending],
    stdout: `${JSON.stringify({ user: { name: "Alice" }, partitions: [4, 4] })}\n`,
    stderr: exits[ending] === 1 ? expect.not.stringContaining("RINGCACHE_THREAD") : "",
  });
  expect([...(await other.getMany(keys)).values()]).toEqual(keys.map(() => ending));
  await other.close();
}

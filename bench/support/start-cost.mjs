/** CPU time of all threads from process start until a single node on a new coordination folder is ready. Needs Linux. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { pathToFileURL } from "node:url";
import { scheduledMicrosOf } from "./cpu.mjs";

/** By case, Node's arguments for the build in `dist`. Each program prints a line with `"ready"`. */
const command = (dist, store) => [
  join(dist, "cli", "main.js"),
  "start",
  "--coordination",
  store,
  "--http",
  "127.0.0.1:0",
];
export const startCases = {
  "the command": command,
  "the command with --redis": (dist, store) => [...command(dist, store), "--redis", "127.0.0.1:0"],
  createCache: (dist, store) => [
    "--input-type=module",
    "--eval",
    `import { createCache } from "${pathToFileURL(join(dist, "index.js"))}";
    await createCache({ coordination: ${JSON.stringify(store)} });
    console.log('"ready"');
    process.stdin.resume();`,
  ],
};

/**
 * The process ends gracefully, so that it can save its compile cache in `temporaryFolder`.
 *
 * @type {(argsOf: (dist: string, store: string) => string[], folder: string, temporaryFolder: string) => Promise<number>}
 */
export async function startCpuMs(argsOf, folder, temporaryFolder) {
  const store = mkdtempSync(join(tmpdir(), "ringcache-bench-"));
  const child = spawn(process.execPath, argsOf(join(folder, "dist"), store), {
    env: { ...process.env, NODE_COMPILE_CACHE: undefined, TMPDIR: temporaryFolder },
    stdio: ["pipe", "pipe", "inherit"],
  });
  const exited = once(child, "exit");
  try {
    for await (const line of createInterface({ input: child.stdout })) {
      if (line.includes('"ready"')) return scheduledMicrosOf(child.pid) / 1_000;
    }
    throw new Error("a node exited before it was ready");
  } finally {
    child.stdout.resume();
    child.kill("SIGTERM");
    await exited;
    rmSync(store, { recursive: true, force: true });
  }
}

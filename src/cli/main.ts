#!/usr/bin/env node
/**
 * The entry point of `ringcache`. It installs signal handlers before loading anything else, because process 1
 * of a container ignores signals that it has no handler for.
 */
import { existsSync } from "node:fs";
import { constants } from "node:os";
import { fileURLToPath } from "node:url";
import { CompileCache } from "./compile-cache.ts";
import { holdReloadSignals } from "./node/reload-signals.ts";

const signals = ["SIGINT", "SIGTERM"] as const;

function end(name: (typeof signals)[number]): void {
  // If another listener exists, it handles the signal. This one stays installed, because removing the last
  // listener drops a signal that has arrived but hasn't been dispatched yet.
  if (process.listenerCount(name) > 1) return;
  process.off(name, end);
  process.kill(process.pid, name);
  process.exit(128 + constants.signals[name]);
}

for (const name of signals) process.on(name, end);
const releaseReloadSignals = holdReloadSignals();
const cache = new CompileCache(process.env);
const chunk = fileURLToPath(new URL("run.cjs", import.meta.url));
// If the command has been bundled into a single file, the bundler has inlined this import instead.
const { run } = existsSync(chunk)
  ? (cache.load(chunk) as typeof import("./run.ts"))
  : await import("./run.ts");
const code = await run(process.argv.slice(2), process, undefined, {
  beforeClientCommand: releaseReloadSignals,
  warmedUp: () => cache.save(),
  importModule: (url) => import(url),
});
// All output has been written by now, and no handle that could keep the process alive is still needed.
process.exit(code);

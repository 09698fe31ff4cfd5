#!/usr/bin/env node
/**
 * The program `ringcache`. It listens for signals before anything else is loaded: process 1 of a container isn't ended by
 * those that it doesn't listen for.
 */
import module from "node:module";
import { constants } from "node:os";
import { holdReloadSignals } from "./node/reload-signals.ts";

const signals = ["SIGINT", "SIGTERM"] as const;

function end(name: (typeof signals)[number]): void {
  // Whoever else listens says what the signal does. This listener stays all the same: a signal that has come, and isn't told yet, is lost with the last one.
  if (process.listenerCount(name) > 1) return;
  process.off(name, end);
  process.kill(process.pid, name);
  process.exit(128 + constants.signals[name]);
}

for (const name of signals) process.on(name, end);
const releaseReloadSignals = holdReloadSignals();
// What was compiled is kept for the next start, in the system's folder for such files. Node has it since 22.8.
(module as { enableCompileCache?: () => unknown }).enableCompileCache?.();
const { run } = await import("./run.ts");
// Everything has been written by the end; what might still keep the process alive is closed or of no use.
process.exit(await run(process.argv.slice(2), process, undefined, releaseReloadSignals));

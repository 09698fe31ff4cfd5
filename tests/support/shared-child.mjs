/**
 * An application with a `sharedCache`, whose options are its argument. It executes the bodies of asynchronous functions
 * that it reads as JSON lines, `[id, code]`, and replies with `[id, result]` or `[id, null, error]`.
 */
import { writeSync } from "node:fs";
import { createInterface } from "node:readline";
import { sharedCache } from "ringcache";

const AsyncFunction = (async () => {}).constructor;

/** Writes synchronously, so that the line survives a kill. A full pipe accepts only a part of it, or nothing. */
function say(message) {
  const line = Buffer.from(`${JSON.stringify(message)}\n`);
  for (let written = 0; written < line.length;) {
    try {
      written += writeSync(1, line, written);
    } catch (error) {
      if (error.code !== "EAGAIN") throw error;
      block(1);
    }
  }
}

/** The events and lines of the log, the process warnings, and the threads that have been started. */
const seen = { events: [], lines: [], warnings: [], threads: [] };
function note(fields, message) {
  seen.events.push(fields.event);
  seen.lines.push([fields, message]);
}
process.on("warning", ({ message }) => seen.warnings.push(message));
process.on("worker", (thread) => seen.threads.push(thread));

const log = { debug: (...line) => seen.lines.push(line), info: note, warn: note, error: note };
const { hasLogger = true, ...options } = JSON.parse(process.argv[2]);
const cache = sharedCache({ ...options, ...(hasLogger && { log }) });
/** Blocks the event loop without using the CPU. */
const block = (ms) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
const scope = { cache, seen, block, say };

createInterface({ input: process.stdin }).on("line", async (line) => {
  const [id, code] = JSON.parse(line);
  try {
    say([id, (await new AsyncFunction(...Object.keys(scope), code)(...Object.values(scope))) ?? null]);
  } catch (error) {
    say([id, null, { code: error.code, message: error.message, outcome: error.outcome }]);
  }
});

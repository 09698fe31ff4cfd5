/** Reports progress on stderr, because stdout is for results. Requires a build, whose output it imports. */

import { systemRuntime } from "../../build/base/runtime.js";
import { Progress } from "../../build/cli/terminal/progress.js";

const progress = new Progress({ stream: process.stderr, runtime: systemRuntime, env: process.env });

/** `text` names the unit being counted and the current activity. */
export function step(done, total, text) {
  progress.step({ done, total, text });
}

/** Prints a permanent line. */
export function say(sentence) {
  progress.print(sentence);
}

/** Clears the progress line. Call it before printing results. */
export function clear() {
  progress.clear();
}

/**
 * V8 counts socket buffers against the old generation's headroom, which shrinks to 8 MB when little is promoted. A busy
 * node then collects its whole heap more than ten times a second. A fixed growth factor, within the range that V8
 * chooses from, leaves those buffers to the much cheaper young collections. The library leaves its host's settings alone.
 */
import { setFlagsFromString } from "node:v8";

/** A later V8 may not have the option, and would print an error. */
const testedV8Max = 14;

/** Call it once the node has started: a changed option invalidates the compile cache. */
export function fixHeapGrowth(): void {
  const isSet = process.execArgv.some((arg) => /^--heap.growing.percent/.test(arg));
  if (!isSet && Number.parseInt(process.versions.v8, 10) <= testedV8Max)
    setFlagsFromString("--heap-growing-percent=200");
}

/**
 * Preloaded into a node. On SIGUSR2 it forces garbage collection and prints the RSS in bytes, which would
 * otherwise vary by several megabytes of garbage.
 */
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

setFlagsFromString("--expose-gc");
const collect = runInNewContext("gc");

process.on("SIGUSR2", () => {
  collect();
  collect();
  process.stderr.write(`collected ${process.memoryUsage.rss()}\n`);
});

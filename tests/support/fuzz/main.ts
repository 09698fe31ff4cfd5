/**
 *     npm run fuzz:redis -- [--inputs N] [--seed N]
 *     npm run fuzz:disk -- [--inputs N] [--seed N]
 *
 * Fuzzes the Redis parser with mutated requests, or the disk readers with damaged files. Prints the input
 * count, the outcomes and the memory growth. Exits with code 1 if memory grows or an input fails, which is
 * printed with its seed.
 */
import { parseArgs } from "node:util";
import { DiskFuzzer } from "../../persistence/disk-files.ts";
import { Fuzzer } from "../../redis/redis-requests.ts";

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { inputs: { type: "string", default: "1000000" }, seed: { type: "string", default: "1" } },
});
const name = `fuzz:${positionals[0]}`;
const inputs = Number(values.inputs);
const seed = Number(values.seed);
if (!(Number.isInteger(inputs) && inputs > 0 && Number.isInteger(seed))) {
  console.error(`${name}: --inputs and --seed must be integers.`);
  process.exit(2);
}

/** Allowance for uncollected garbage and compiled code. */
const slackBytes = 64 * 1024 * 1024;
const fuzzer = positionals[0] === "disk" ? new DiskFuzzer(seed) : new Fuzzer(seed);
const startMs = performance.now();
let settledBytes = 0;
let slowestMs = 0;
for (let i = 1; i <= inputs; i++) {
  const atMs = performance.now();
  try {
    await fuzzer.one();
  } catch (error) {
    console.error(`seed ${seed}, input number ${i}:`, error);
    process.exit(1);
  }
  slowestMs = Math.max(slowestMs, performance.now() - atMs);
  if (i === Math.ceil(inputs / 10)) settledBytes = process.memoryUsage.rss();
}
const grownBytes = process.memoryUsage.rss() - settledBytes;
const seconds = (performance.now() - startMs) / 1000;
const seen = Object.entries(fuzzer.seen).map(
  ([what, count]) => `${typeof count === "number" ? count : sum(count)} ${what}`,
);
console.log(`${inputs} inputs in ${seconds.toFixed(1)} s, the slowest in ${slowestMs.toFixed(1)} ms`);
console.log(seen.join(", "));
console.log(`memory after 10% of the inputs: ${mib(settledBytes)}, growth since then: ${mib(grownBytes)}`);
if (grownBytes > slackBytes) {
  console.error(`${name}: memory grows.`);
  process.exit(1);
}

function sum(counts: ReadonlyMap<string, number>): number {
  return [...counts.values()].reduce((a, b) => a + b, 0);
}

function mib(bytes: number): string {
  return `${(bytes / 1024 / 1024).toFixed(1)} MiB`;
}

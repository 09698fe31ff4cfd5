/**
 *     npm run bench:publish [-- NAME...]
 *
 * Runs the benchmarks that the manual quotes, which takes several hours, and stores their results in `results.json`.
 * Each case there is `[value, baseline, ratio, unit]`, followed by its `details`, if any.
 * A benchmark that is rerun alone on another machine records that.
 * `npx vitest run benchmark-page -u` then regenerates the tables and the chart.
 */
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { availableParallelism, cpus } from "node:os";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { programPath } from "../scripts/programs.mjs";
import { fail, root } from "../scripts/setup.mjs";

/** These get one round, and no delayed links. */
const briefWebRows = "exact";

/** @type {Record<string, string[]>} The arguments of each benchmark. */
const published = {
  web: ["--rounds", "5", "--delay", "--only", "workers|visits|users|tuned|exact", "--brief", briefWebRows],
  fleet: ["--rounds", "3", "--seconds", "3", "--only", "^sharedCache, (3|8) .*(writes|flight)|kill"],
  neighbours: ["--rounds", "1"],
  applications: ["--rounds", "5", "--seconds", "4"],
  "application-memory": ["--rounds", "2"],
  "query-cache": ["--rounds", "3"],
  libraries: ["--rounds", "3", "--only", "^(rate limiter, 50|broadcast, 10) a second: (CPU per call|p50)$"],
  cluster: [
    "--rounds",
    "3",
    "--seconds",
    "1",
    "--only",
    "(nodes?|client): (GET|SET EX|ZADD)|sessions|latency",
  ],
  handlers: ["--rounds", "7", "--seconds", "3"],
  updates: ["--rounds", "7", "--seconds", "3"],
  helpers: ["--rounds", "5", "--seconds", "1.5"],
  features: [],
  backed: ["--rounds", "7", "--seconds", "3"],
  coordination: ["--rounds", "3", "--seconds", "1"],
  storage: ["--rounds", "3", "--seconds", "0.5", "--entries", "1000000"],
};

/** @type {(program: string) => string | undefined} */
function versionOf(program) {
  return /\d+(\.\d+)+/.exec(execFileSync(programPath(program), ["--version"], { encoding: "utf8" }))?.[0];
}

const machine = {
  cpu: cpus()[0].model,
  cores: availableParallelism(),
  node: process.versions.node,
  redis: versionOf("redis-server"),
  nats: versionOf("nats-server"),
  postgres: versionOf("postgres"),
};

const file = join(root, "bench", "results.json");
const names = process.argv.slice(2);
const unknown = names.find((name) => !Object.hasOwn(published, name));
if (unknown !== undefined) fail(`"${unknown}" is not one of ${Object.keys(published).join(", ")}.`);

const results =
  names.length > 0 && existsSync(file) ? JSON.parse(readFileSync(file, "utf8")) : { machine, runs: {} };
const isOtherMachine = !isDeepStrictEqual(results.machine, machine);

for (const name of names.length > 0 ? names : Object.keys(published)) {
  const args = published[name];
  const output = execFileSync(process.execPath, [join(root, "bench", "main.mjs"), name, "--json", ...args], {
    encoding: "utf8",
    stdio: ["ignore", "pipe", "inherit"],
  });
  const cases = output
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line))
    .map(({ case: title, value, baseline, ratio, unit, details = {} }) => [
      title,
      [value, baseline, ratio, unit, ...Object.values(details)],
    ]);
  results.runs[name] = { args, ...(isOtherMachine && { machine }), cases: Object.fromEntries(cases) };
  writeFileSync(file, `${JSON.stringify(results, null, 2)}\n`);
  // The formatter can't follow in the npm script, because npm passes the names to the script's last command.
  execFileSync(join(root, "node_modules", ".bin", "biome"), ["format", "--write", file], { cwd: root });
}

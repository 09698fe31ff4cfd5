// @ts-check
/** Runs a tier of tests: the quick one, or that named by a first argument of `--full` or `--extended`. Other arguments go to Vitest. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { constants, setPriority } from "node:os";
import { dirname, join } from "node:path";
import { binOf, fail, root, setup } from "./setup.mjs";
import { summarize } from "./test-summary.mjs";

/** @typedef {import("./test-summary.mjs").TestResult} TestResult */

const tier =
  /** @type {const} */ (["full", "extended"]).find((name) => process.argv[2] === `--${name}`) ?? "quick";
const vitestArgs = process.argv.slice(tier === "quick" ? 2 : 3);

const cpuTimesFile = join(root, ".artefacts", `cpu-times-${tier}.txt`);

/**
 * Node.js 20 parses extra CA certificates at startup, which can take 200 ms, and the tests start thousands of
 * processes. Only downloads need the certificates: see `tests/support/download-env.ts`.
 */
const { NODE_EXTRA_CA_CERTS: extraCertificates, ...inheritedEnv } = process.env;

/**
 * @param {string} heading
 * @param {string[]} args A script and its arguments.
 * @param {{ env?: NodeJS.ProcessEnv, background?: boolean }} [options] `background`: at the lowest CPU priority.
 * @returns {Promise<boolean>} Whether it succeeded.
 */
async function run(heading, args, { env, background } = {}) {
  console.log(`\n== ${heading}`);
  const child = spawn(process.execPath, args, {
    cwd: root,
    stdio: "inherit",
    env: { ...inheritedEnv, TEST_DOWNLOAD_CA_CERTS: extraCertificates, ...env },
  });
  if (background && child.pid !== undefined) setPriority(child.pid, constants.priority.PRIORITY_LOW);
  const [code] = await once(child, "exit");
  return code === 0;
}

/**
 * @param {string[]} projects Of `vitest.config.ts`.
 * @param {{ workers: number, background?: boolean }} options
 * @returns {Promise<TestResult[]>}
 */
async function runProjects(projects, { workers, background }) {
  const project = projects.join(", ");
  const file = join(root, ".artefacts", `results-${process.pid}-${projects[0]}.json`);
  const args = [
    ...[binOf("vitest", "vitest"), "run", "--passWithNoTests", `--maxWorkers=${workers}`],
    ...["--reporter=default", "--reporter=./scripts/test-reporter.mjs"],
    ...projects.map((name) => `--project=${name}`),
    ...vitestArgs,
  ];
  const env = { TEST_RESULTS: file, TEST_CPU_TIMES: cpuTimesFile, TEST_BUILT: "1" };
  const ok = await run(`Tests: ${project}`, args, { env, background });
  /** @type {TestResult[]} */
  const results = existsSync(file) ? JSON.parse(readFileSync(file, "utf8")) : [];
  rmSync(file, { force: true });
  if (!ok && !results.some(({ state }) => state === "failed")) {
    results.push({ name: `an error outside any test (${project})`, project, state: "failed" });
  }
  return results;
}

/** @returns {Promise<TestResult[]>} */
async function quickTier() {
  const tsc = binOf("typescript", "tsc");
  const checks = {
    Types: [tsc, "-p", "tsconfig.test.json"],
    "Dashboard types": [tsc, "-p", "src/dashboard/page/tsconfig.json"],
    "Lint and format": [binOf("@biomejs/biome", "biome"), "check"],
    Package: [binOf("publint", "publint"), "--strict"],
  };
  for (const [heading, args] of Object.entries(checks)) {
    if (!(await run(heading, args))) fail(`the step "${heading}" failed.`);
  }
  // Many tests wait for leases and timeouts, so two cores have room for a third worker.
  return runProjects(["unit", "standalone", "optional"], { workers: 3 });
}

/** @returns {Promise<TestResult[]>} */
async function fullTier() {
  const system = await runProjects(["system", "optional"], { workers: 3 });
  // Simulations run on a virtual clock, so they can use the CPU time that the remaining projects leave idle.
  const simulations = runProjects(["simulation"], { workers: 2, background: true });
  return [
    ...system,
    ...(await runProjects(["exclusive"], { workers: 1 })),
    ...(await runProjects(["scenarios"], { workers: 3 })),
    ...(await runProjects(["edges"], { workers: 2 })),
    ...(await simulations),
  ];
}

/** @returns {Promise<TestResult[]>} */
function extendedTier() {
  return runProjects(["ecosystems", "earlier-releases"], { workers: 1 });
}

/** Sorts the lines that `tests/support/cpu-time.ts` has written. */
function rankCpuTimes() {
  const lines = readFileSync(cpuTimesFile, "utf8").split("\n").filter(Boolean);
  lines.sort((a, b) => Number.parseFloat(b) - Number.parseFloat(a));
  writeFileSync(cpuTimesFile, `${["   CPU s  wall s  file", ...lines].join("\n")}\n`);
}

await setup();
mkdirSync(dirname(cpuTimesFile), { recursive: true });
writeFileSync(cpuTimesFile, "");
const results = await { quick: quickTier, full: fullTier, extended: extendedTier }[tier]();
rankCpuTimes();
const isCi = !["", "0", "false"].includes(process.env.CI ?? "");
const { lines, ok } = summarize(results, { tier, isCi });
if (results.length === 0)
  console.log(`\nNo test of the ${tier} tier matches. docs/testing.md lists the tiers.`);
console.log(`\n${lines.join("\n")}`);
process.exitCode = ok ? 0 : 1;

// @ts-check
/**
 * Runs the tests that `plan.mjs` selects. `--list` only prints a selection, and `--record` updates `tests/costs.json`.
 * Unknown arguments go to Vitest.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { constants, setPriority } from "node:os";
import { join } from "node:path";
import { binOf, fail, root, setup } from "../setup.mjs";
import { rankTimings, recordCosts } from "./costs.mjs";
import { planOf } from "./plan.mjs";
import { summarize } from "./summary.mjs";
import { slowStages } from "./tiers.mjs";

/** @typedef {import("./summary.mjs").TestResult} TestResult */
/** @typedef {{ results: TestResult[], timings: import("./costs.mjs").Timing[] }} Outcome */

const ownFlags = ["--list", "--record"];
const [isListing, isRecording] = ownFlags.map((flag) => process.argv.includes(flag));
const artefacts = join(root, ".artefacts");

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
    env: { ...process.env, ...env },
  });
  if (background && child.pid !== undefined) setPriority(child.pid, constants.priority.PRIORITY_LOW);
  const [code] = await once(child, "exit");
  return code === 0;
}

/**
 * @param {import("./tiers.mjs").Stage} stage
 * @param {string[]} vitestArgs
 * @returns {Promise<Outcome>}
 */
async function runStage(stage, vitestArgs) {
  const { projects, workers, isBackground } = stage;
  const project = projects.join(", ");
  const prefix = join(artefacts, `run-${process.pid}-${projects[0]}`);
  const args = [
    ...[binOf("vitest", "vitest"), "run", "--passWithNoTests", `--maxWorkers=${workers}`],
    ...["--reporter=default", "--reporter=./scripts/test/reporter.mjs"],
    ...projects.map((name) => `--project=${name}`),
    ...vitestArgs,
  ];
  const env = { TEST_RESULTS: `${prefix}.results`, TEST_CPU_TIMES: `${prefix}.times`, TEST_BUILT: "1" };
  const ok = await run(`Tests: ${project}`, args, { env, background: isBackground });
  /** @type {TestResult[]} */
  const results = JSON.parse(takeFile(env.TEST_RESULTS) || "[]");
  if (!ok && !results.some(({ state }) => state === "failed")) {
    results.push({ name: `an error outside any test (${project})`, project, state: "failed" });
  }
  const timings = takeFile(env.TEST_CPU_TIMES)
    .split("\n")
    .filter(Boolean)
    .map((line) => JSON.parse(line));
  if (isRecording && slowStages.includes(stage)) recordCosts(stage, timings);
  return { results, timings };
}

/**
 * @param {string} file
 * @returns {string} Its content, or nothing if it doesn't exist. The file is removed.
 */
function takeFile(file) {
  const text = existsSync(file) ? readFileSync(file, "utf8") : "";
  rmSync(file, { force: true });
  return text;
}

/** @returns {Promise<void>} */
async function runChecks() {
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
}

/**
 * @param {import("./plan.mjs").Plan} plan
 * @returns {Promise<TestResult[]>}
 */
async function runPlan({ hasChecks, runs, tier }) {
  mkdirSync(artefacts, { recursive: true });
  if (hasChecks) await runChecks();
  /** @type {Promise<Outcome>[]} */
  const started = [];
  for (const { stage, args } of runs) {
    started.push(runStage(stage, args));
    if (!stage.isBackground) await started.at(-1);
  }
  const outcomes = await Promise.all(started);
  writeFileSync(
    join(artefacts, `cpu-times-${tier}.txt`),
    rankTimings(outcomes.flatMap(({ timings }) => timings)),
  );
  return outcomes.flatMap(({ results }) => results);
}

await setup();
const plan = planOf(process.argv.slice(2).filter((arg) => !ownFlags.includes(arg)));
const { tier, files } = plan;
if (isListing && files === undefined) fail("--list needs test:ci, test:changed or test:portable.");
const seed = process.env.TEST_SEED;
const notes = [seed && `Simulator and property seeds: TEST_SEED=${seed}`, plan.note].filter(Boolean);
for (const line of [...notes, ...(files ?? []).map((file) => `  ${file}`)]) console.log(line);
if (!isListing && plan.runs.length > 0) {
  const results = await runPlan(plan);
  const isCi = !["", "0", "false"].includes(process.env.CI ?? "");
  const { lines, ok } = summarize(results, { tier, isCi });
  if (results.length === 0)
    console.log(`\nNo test of the ${tier} tier matches. docs/contributing/testing.md lists the tiers.`);
  // The end of the output may be all that is kept of a run.
  console.log(`\n${[...notes, ...lines].join("\n")}`);
  process.exitCode = ok ? 0 : 1;
}

/**
 * The simulator's command line, `npm run sim`. Exits with code 1 on any violation.
 * - `--seeds N` runs seeds 1 to N, `--from F` starts at F, and `--jobs J` uses J processes.
 * - `--seed S` runs one seed. If it fails, its fault schedule is minimized and printed.
 * - `--trace` prints the transcript, and `--key KEY` prints the operations on one key.
 * - `--schedule FILE` uses the faults in that file instead of the seed's.
 * - `--profile NAME` selects a fault profile and `--plant BUG` enables a mutant, for work on the simulator
 *   itself.
 * - `--applications`, `--nested`, `--order`, `--watchers`, `--operator` and `--transactions` simulate library applications,
 *   nested loads, the order of invalidations, watchers, operator mistakes or cross-slot Redis commands instead.
 * - `--state` simulates applications whose hooks load and save state, and `--backed` those with a backed cache.
 * - `--calls` simulates applications that call every method of the library and its adapters.
 * - `--deployments` enumerates the ways of replacing an application's instances; seeds 1 to 4,608 cover them all.
 */
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { parseArgs } from "node:util";
import { CallWorld } from "./calls/call-world.ts";
import { describeOperation } from "./checks/linearizability.ts";
import { type ProfileName, profiles } from "./faults/profiles.ts";
import { type Fault, formatSchedule, parseSchedule } from "./faults/schedule.ts";
import { shrink } from "./faults/shrink.ts";
import { activeMutant } from "./mutants/active.ts";
import { mutants } from "./mutants/catalogue.mjs";
import { disableDiagnostics, runPool, serveAsWorker } from "./pool.ts";
import { Progress } from "./progress.ts";
import { AppWorld } from "./worlds/app-world.ts";
import { BackedWorld } from "./worlds/backed-world.ts";
import { DeploymentWorld } from "./worlds/deployment-world.ts";
import { NestedWorld } from "./worlds/nested-world.ts";
import { OperatorWorld } from "./worlds/operator-world.ts";
import { OrderWorld } from "./worlds/order-world.ts";
import { type Report, runScenario, type ScenarioOptions } from "./worlds/scenario.ts";
import { StateWorld } from "./worlds/state-world.ts";
import { TransactionWorld } from "./worlds/transaction-world.ts";
import { WatchWorld } from "./worlds/watch-world.ts";

const linesAtFailure = 80;
const shrinkRunsMax = 300;
const shrinkMsMax = 120_000;
/** The folder for minimized schedules. It is outside `dist` and ignored by git. */
const keepIn = ".artefacts";

const { values } = parseArgs({
  options: {
    seed: { type: "string" },
    seeds: { type: "string", default: "100" },
    from: { type: "string", default: "1" },
    jobs: { type: "string", default: "1" },
    key: { type: "string" },
    trace: { type: "boolean", default: false },
    schedule: { type: "string" },
    profile: { type: "string", default: "everything" },
    plant: { type: "string" },
    applications: { type: "boolean", default: false },
    calls: { type: "boolean", default: false },
    nested: { type: "boolean", default: false },
    order: { type: "boolean", default: false },
    watchers: { type: "boolean", default: false },
    operator: { type: "boolean", default: false },
    transactions: { type: "boolean", default: false },
    backed: { type: "boolean", default: false },
    state: { type: "boolean", default: false },
    deployments: { type: "boolean", default: false },
    worker: { type: "boolean", default: false },
  },
});

function refuse(message: string): never {
  console.error(message);
  process.exit(2);
}

function wholeNumber(name: string, text: string): number {
  const number = Number(text);
  if (!Number.isSafeInteger(number) || number < 0)
    refuse(`--${name} must be a non-negative integer, not "${text}"`);
  return number;
}

function options(): ScenarioOptions {
  if (!Object.hasOwn(profiles, values.profile)) {
    refuse(`--profile must be one of ${Object.keys(profiles).join(", ")}, not "${values.profile}"`);
  }
  const profile = profiles[values.profile as ProfileName];
  if (values.schedule === undefined) return { profile };
  return { profile, schedule: parseSchedule(readFileSync(values.schedule, "utf8")) };
}

function enableMutant(name: string): void {
  if (!Object.hasOwn(mutants, name))
    refuse(`--plant must be one of ${Object.keys(mutants).join(", ")}, not "${name}"`);
  activeMutant.name = name;
}

function summary(report: Report): string {
  const { seed, violations, operations, failures, faults, handoffs, promotions, longestWaitMs } = report;
  return [
    `seed ${seed} ${violations.length === 0 ? "ok" : "FAILED"}`,
    `${operations} operations, ${failures} failed, longest ${longestWaitMs.toFixed(0)} ms`,
    `${faults} faults, ${handoffs} handoffs, ${promotions} promotions, ${report.epochs} epochs`,
    `${report.events} events, hash ${report.hash}`,
  ].join(" · ");
}

async function runOne(seed: number): Promise<boolean> {
  const scenario = options();
  const onLine = values.trace ? (line: string) => console.log(line) : undefined;
  const report = await runScenario(seed, { ...scenario, ...(onLine !== undefined && { onLine }) });
  for (const operation of report.history) {
    if (operation.key === values.key) console.log(describeOperation(operation));
  }
  console.log(JSON.stringify(report.settings));
  console.log(summary(report));
  for (const { kind, what } of report.violations) console.log(`  ${kind}: ${what}`);
  if (report.violations.length === 0) return true;
  await printShortest(report, scenario);
  return false;
}

async function printShortest(failed: Report, scenario: ScenarioOptions): Promise<void> {
  const { seed } = failed;
  const kind = failed.violations[0]!.kind;
  const run = (schedule: readonly Fault[]): Promise<Report> => runScenario(seed, { ...scenario, schedule });
  const untilMs = performance.now() + shrinkMsMax;
  const shrunk = await shrink(failed.schedule, {
    fails: async (schedule) => (await run(schedule)).violations.some((violation) => violation.kind === kind),
    runsMax: shrinkRunsMax,
    shouldContinue: () => performance.now() < untilMs,
  });
  const text = formatSchedule(shrunk.schedule);
  const file = `${keepIn}/sim-${seed}.txt`;
  mkdirSync(keepIn, { recursive: true });
  writeFileSync(file, text);
  const again = await run(shrunk.schedule);
  console.log(`\nlast trace lines of the minimized run that fails with "${kind}":`);
  for (const line of again.lines.slice(-linesAtFailure)) console.log(line.slice(0, 300));
  console.log(
    `\nminimized to ${shrunk.schedule.length} of ${failed.schedule.length} faults in ${shrunk.runs} runs:`,
  );
  console.log(text);
  console.log(`to reproduce: npm run sim -- --seed ${seed} --schedule ${file} --trace`);
}

/** See the `*-world.ts` files. */
async function runWorlds(
  World: new (seed: number) => Pick<AppWorld, "sim" | "run">,
  from: number,
  count: number,
): Promise<boolean> {
  disableDiagnostics();
  let failed = 0;
  for (let seed = from; seed < from + count; seed++) {
    const world = new World(seed);
    if (values.trace) world.sim.onLine = (line) => console.log(line);
    const violations = await world.run();
    if (violations.length > 0) failed++;
    for (const violation of violations) console.log(`seed ${seed}: ${violation}`);
  }
  console.log(`${count} seeds, ${failed} failed`);
  return failed === 0;
}

async function runMany(from: number, count: number, jobs: number): Promise<boolean> {
  const progress = new Progress(count);
  const flags = [
    "--profile",
    values.profile,
    ...(values.plant === undefined ? [] : ["--plant", values.plant]),
  ];
  await runPool({ from, count, jobs, flags, scenario: options(), each: (report) => progress.seed(report) });
  progress.end();
  return progress.failed === 0;
}

if (values.plant !== undefined) enableMutant(values.plant);
const from = wholeNumber("from", values.from);
const count = wholeNumber("seeds", values.seeds);
if (values.worker) {
  serveAsWorker(options());
} else {
  const seed = values.seed === undefined ? undefined : wholeNumber("seed", values.seed);
  const World =
    (values.applications && AppWorld) ||
    (values.deployments && DeploymentWorld) ||
    (values.calls && CallWorld) ||
    (values.nested && NestedWorld) ||
    (values.order && OrderWorld) ||
    (values.backed && BackedWorld) ||
    (values.state && StateWorld) ||
    (values.watchers && WatchWorld) ||
    (values.transactions && TransactionWorld) ||
    (values.operator && OperatorWorld);
  const ok = World
    ? await runWorlds(World, seed ?? from, seed === undefined ? count : 1)
    : seed === undefined
      ? await runMany(from, count, Math.max(wholeNumber("jobs", values.jobs), 1))
      : await runOne(seed);
  if (!ok) process.exitCode = 1;
}

/** Runs many seeds, in this process or shared among several. */
import { type ChildProcess, fork } from "node:child_process";
import { type Report, runScenario, type ScenarioOptions, type Violation } from "./worlds/scenario.ts";

/** Seeds that a process is given at a time. */
const seedsAtATime = 8;

/** The summary of a run. It must be serializable, because it is sent between processes. */
export interface Outcome {
  readonly seed: number;
  readonly violations: readonly Violation[];
  readonly events: number;
  readonly operations: number;
  readonly faults: number;
  readonly handoffs: number;
  readonly promotions: number;
  readonly undecided: number;
}

export interface PoolOptions {
  readonly from: number;
  readonly count: number;
  /** The number of processes. With 1, the seeds run in this process. */
  readonly jobs: number;
  /** Flags that make the workers run the same scenario. */
  readonly flags: readonly string[];
  readonly scenario: ScenarioOptions;
  each(outcome: Outcome): void;
}

interface Task {
  readonly from: number;
  readonly count: number;
}

export async function runPool(options: PoolOptions): Promise<void> {
  const { from, count, jobs, scenario, each } = options;
  disableDiagnostics();
  if (jobs === 1) {
    for (let seed = from; seed < from + count; seed++) each(outcomeOf(await runScenario(seed, scenario)));
    return;
  }
  let next = from;
  const take = (): Task | undefined => {
    if (next >= from + count) return undefined;
    const task = { from: next, count: Math.min(seedsAtATime, from + count - next) };
    next += task.count;
    return task;
  };
  await Promise.all(Array.from({ length: jobs }, () => work(options, take)));
}

/** Starts a worker process and feeds it tasks until none are left. */
function work({ flags, each }: PoolOptions, take: () => Task | undefined): Promise<void> {
  const child: ChildProcess = fork(process.argv[1]!, ["--worker", ...flags]);
  return new Promise((resolve, reject) => {
    let left = 0;
    const give = (): void => {
      const task = take();
      if (task === undefined) {
        child.disconnect();
        resolve();
        return;
      }
      left = task.count;
      child.send(task);
    };
    child.on("message", (outcome) => {
      each(outcome as Outcome);
      if (--left === 0) give();
    });
    child.on("error", reject);
    child.on("exit", (code, signal) => {
      if (code !== 0) reject(new Error(`a simulator worker exited with ${signal ?? code}`));
    });
    give();
  });
}

/** Runs tasks from the parent process until it disconnects. */
export function serveAsWorker(scenario: ScenarioOptions): void {
  disableDiagnostics();
  process.on("message", (message) => {
    const { from, count } = message as Task;
    void (async () => {
      for (let seed = from; seed < from + count; seed++) {
        process.send!(outcomeOf(await runScenario(seed, scenario)));
      }
    })();
  });
  process.on("disconnect", () => process.exit(0));
}

/** Disables expensive diagnostics for bulk runs. Rerun a failing seed alone for details. */
export function disableDiagnostics(): void {
  // Capturing stack traces costs more than the run itself.
  Error.stackTraceLimit = 0;
  // Each node reads its RSS once per simulated second, and that system call costs more than the rest of that
  // second.
  process.memoryUsage.rss = () => 0;
}

function outcomeOf(report: Report): Outcome {
  const { seed, violations, events, operations, faults, handoffs, promotions, undecided } = report;
  return { seed, violations, events, operations, faults, handoffs, promotions, undecided };
}

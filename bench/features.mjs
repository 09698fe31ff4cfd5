/**
 * Every public method, adapter, HTTP route and family of Redis commands, at a usual size and at ten times that.
 *
 * One caller makes one call at a time. ringcache has three processes with default settings: applications with
 * `sharedCache`, or servers. Where Redis has an equivalent, it has one replica, and is called through its usual client.
 * `features/areas.mjs` lists the cases. Each row reports:
 *
 * - CPU time per call, of the caller and all nodes or servers, as the median of the rounds. PostgreSQL's doesn't count.
 * - Growth: the CPU time at the larger size over that at the usual size, beside the growth of the job itself.
 * - Stall: the slowest read of other keys during a separate round, one read being due every millisecond.
 * - Memory: the most that one process's RSS rose during the first calls (Linux only).
 *
 * The last two are taken at the larger size. Rows are ranked by their worst ratio to Redis, or by their excess growth.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { areas } from "./features/areas.mjs";
import { startDeployment } from "./features/deployment.mjs";
import { measureOnce, median } from "./support/compare.mjs";
import { watchPeakRss } from "./support/peak-rss.mjs";
import { startPostgres } from "./support/postgres.mjs";
import { say, step } from "./support/progress.mjs";

export { printJson, printTable } from "./features/report.mjs";

/**
 * @import { Area, Case } from "./features/case.mjs"
 * @import { Deployment } from "./features/deployment.mjs"
 * @import { Figures, Row } from "./features/report.mjs"
 * @typedef {{ rounds: number, seconds: number, seed: number, scale: number, only: RegExp, release: string }} Plan
 */

/** A case that takes longer per round gets no further rounds. */
const roundMsMax = 1_500;
const quietMsMax = 4_000;
const quietStepMsMax = 120;

/** @type {(plan: Plan) => Promise<Row[]>} */
export async function run(plan) {
  const isSelected = ({ name }) => plan.only.test(name);
  const total = areas.flatMap(({ cases }) => cases.filter(isSelected)).length;
  const rows = [];
  for (const area of areas) {
    const cases = area.cases.filter(isSelected);
    if (cases.length === 0) continue;
    const postgres = area.needsPostgres ? await startPostgres() : undefined;
    try {
      for (const group of Map.groupBy(cases, (one) => one.isAlone && one).values()) {
        await measureGroup(area, group, { ...plan, postgresUrl: postgres?.url }, (row) => {
          step(rows.push(row), total, `cases, last ${row.name}`);
        });
      }
    } finally {
      await postgres?.stop();
    }
  }
  return rows;
}

/** @type {(rows: Row[]) => boolean} */
export const failed = (rows) => rows.some(({ error }) => error !== undefined);

/**
 * Measures cases on one deployment, which is replaced if a case fails.
 *
 * @type {(area: Area, cases: Case[], plan: Plan, onRow: (row: Row) => void) => Promise<void>}
 */
async function measureGroup(area, cases, plan, onRow) {
  const kinds = cases.some(({ redis }) => redis) ? [area.runsOn, "Redis"] : [area.runsOn];
  let deployments = [];
  const stop = () => Promise.all(deployments.splice(0).map((one) => one.stop()));
  for (const one of cases) {
    if (deployments.length === 0)
      deployments = await Promise.all(kinds.map((kind) => startDeployment(kind, area.name, plan)));
    const sizes = one.sizes.map((size) => Math.ceil(size * plan.scale));
    const row = { name: one.name, sizes, jobGrowth: one.grows ? sizes[1] / sizes[0] : 1 };
    const [ours, theirs] = deployments;
    try {
      // The larger size comes first, because the few calls of the usual one wouldn't get their code optimized.
      const larger = await measureSize(ours, one, sizes[1], plan);
      row.stallMs = await measureStall(ours, plan);
      row.ours = [await measureSize(ours, one, sizes[0], plan), larger];
      // Redis needs less time, because it has no code to compile.
      const brief = { ...plan, seconds: plan.seconds / 3 };
      if (one.redis)
        row.theirs = [
          await measureSize(theirs, one, sizes[0], brief),
          await measureSize(theirs, one, sizes[1], brief),
        ];
    } catch (error) {
      row.error = error.message;
      say(`${one.name}: ${error.message}`);
      await stop();
    }
    onRow(row);
  }
  await stop();
}

/** @type {(deployment: Deployment, one: Case, size: number, plan: Plan) => Promise<Figures>} */
async function measureSize({ caller, processes }, { name }, size, { rounds, seconds }) {
  await caller.call("setUp", name, size);
  await untilQuiet(processes, seconds);
  const peakBytes = watchPeakRss(processes);
  await caller.call("warmUp", seconds);
  const figures = { peakBytes: peakBytes() };
  const subject = { run: () => caller.call("run"), servers: [], processes };
  const cpuMicros = [];
  while (cpuMicros.length < rounds) {
    const startMs = performance.now();
    await caller.call("prepare", seconds);
    cpuMicros.push((await measureOnce(subject)).cpuMicros);
    if (performance.now() - startMs > roundMsMax + seconds * 1_000) break;
  }
  return { ...figures, cpuMs: median(cpuMicros) / 1_000 };
}

/** @type {(deployment: Deployment, plan: Plan) => Promise<number>} Repeats the case that was measured last. */
async function measureStall({ caller, reader }, { seconds }) {
  await caller.call("prepare", seconds / 2);
  await reader.call("startReading");
  await caller.call("run");
  return reader.call("stopReading");
}

/**
 * Waits until the processes use less than a fifth of a core, so that a case isn't charged for freeing the previous one's data.
 *
 * @type {(processes: Deployment["processes"], seconds: number) => Promise<void>}
 */
async function untilQuiet(processes, seconds) {
  // Sweeps come in bursts, and a shorter step could fall between two.
  const stepMs = Math.min(quietStepMsMax, seconds * 1_500);
  const subject = { run: () => sleep(stepMs, { operations: 1 }), servers: [], processes };
  const endMs = performance.now() + Math.min(quietMsMax, seconds * 50_000);
  while ((await measureOnce(subject)).cpuMicros > stepMs * 200 && performance.now() < endMs);
}

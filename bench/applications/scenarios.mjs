/** The scenarios that each application runs with and without `attach`. */
import { compare, measure, percentile, sum } from "../support/compare.mjs";
import { zipfKeys } from "../support/eviction-workloads.mjs";
import { say } from "../support/progress.mjs";
import { deploy, withCleanup } from "./deployment.mjs";
import { estimatesOf, reportingHits } from "./hits.mjs";
import { install, itemCount, restore } from "./install.mjs";
import { sendAll } from "./load.mjs";

/**
 * @typedef {import("./load.mjs").Request} Request
 * @typedef {import("../applications.mjs").Plan} Plan
 * @typedef {import("./deployment.mjs").Deployment & { authorization?: string }} Side
 *
 * @typedef {object} Turn A write's place in a rotation. Edits are undone, so that each changes data and none accumulate.
 * @property {number} id The seeded product or post to edit.
 * @property {boolean} isUndo Whether to restore what the previous rotation changed.
 * @property {number} newId The ID that the database assigns to this rotation's insert.
 *
 * @typedef {object} Application
 * @property {string} name
 * @property {number} perSecond A round's requests for each of `--seconds`.
 * @property {number} latencyTarget The ratio for repeated reads.
 * @property {number} changingTarget The ratio of throughput with 10% writes.
 * @property {Record<"local" | "localCpu" | "delayed" | "mixed", number>} zipfSpeedUps The inverses of the target ratios.
 * @property {((id: number) => Request)[]} reads Typical requests of a visitor who looks at this product or post.
 * @property {(id: number, absentId: number) => Request} lookUp Selects by both IDs, without relations.
 * @property {(page: number) => Request} recentlyUpdated
 * @property {(id: number, text: string) => Request} update
 * @property {((turn: Turn) => Request)[]} mixedWrites An insert, three kinds of edit and a delete.
 * @property {(port: number, authorization: string) => Promise<void>} [finishJobs] Waits for the background work of updates.
 * @property {(port: number) => Promise<string>} logIn Returns the Authorization header for updates.
 *
 * @typedef {object} Scenario
 * @property {string} name
 * @property {(i: number, zipfId: number) => Request} read
 * @property {number} [writeEvery] One request in this many updates a uniformly chosen product or post.
 * @property {Application["mixedWrites"]} [rotation] The writes that take turns in place of that update.
 * @property {number} inFlight
 * @property {keyof typeof deployments} [deployment] Scenarios with the same one run on the same workers and databases.
 * @property {number} [warmUps] The warm-up's length, in units of the plan's. Default: 5.
 * @property {Partial<Record<keyof typeof figures, number | null>>} targets The figures to report.
 */

/** A scenario may leave a table without triggers for minutes, or need processes that have just started. */
const deployments = { local: {}, changing: {}, fresh: {}, delayed: { isDelayed: true } };
/** The first minute's rounds. */
const firstMinute = { rounds: 12, seconds: 5, warmUpSeconds: 0 };

const figures = {
  mean: { label: "mean latency", unit: "ms", atMost: true },
  p99: { label: "p99 latency", unit: "ms" },
  serverCpuMicros: { label: "database CPU", unit: "µs/request", atMost: true },
  messages: { label: "statements", unit: "per request" },
  perCpuSecondInAll: { label: "requests per CPU second of workers and database", unit: "requests" },
  perSecond: { label: "throughput", unit: "requests/s" },
};

/** @type {(speedUp: number) => number} Rounded, because the report prints targets in full. */
const ratioOf = (speedUp) => Number((1 / speedUp).toFixed(3));

/** @type {(application: Application) => Scenario[]} Writes come last, because their timestamps differ between the sides. */
function scenariosOf({
  reads,
  lookUp,
  recentlyUpdated,
  mixedWrites,
  latencyTarget,
  changingTarget,
  zipfSpeedUps,
}) {
  const { local, localCpu, delayed, mixed } = zipfSpeedUps;
  const zipf = (mean, serverCpuMicros = null) => ({
    read: (i, zipfId) => reads[i % reads.length](zipfId),
    writeEvery: 100,
    inFlight: 1,
    targets: { mean, p99: null, serverCpuMicros, messages: null },
  });
  const worstCase = (perSecond) => ({ inFlight: 8, targets: { perSecond, messages: null } });
  return [
    {
      name: "repeated reads",
      read: (i) => reads[i % reads.length](7),
      inFlight: 1,
      targets: { mean: latencyTarget, p99: null, serverCpuMicros: 0.2, messages: null },
    },
    { ...worstCase(0.95), name: "unique keys", read: (i) => lookUp(1 + (i % itemCount), itemCount + 1 + i) },
    { ...zipf(ratioOf(local), ratioOf(localCpu)), name: "Zipf, local" },
    // Each page is read once between two writes. The warm-up lasts until triggers that don't pay can have been removed.
    {
      ...worstCase(changingTarget),
      name: "changing table",
      read: (i) => recentlyUpdated(i % 10),
      writeEvery: 10,
      deployment: "changing",
      warmUps: 12,
    },
    // Last on the local database, because it changes which rows the reads return.
    { ...zipf(ratioOf(mixed)), name: "Zipf, mixed writes", rotation: mixedWrites },
    { ...zipf(ratioOf(delayed)), name: "Zipf, 1 ms delay", deployment: "delayed" },
    { ...zipf(null), name: "Zipf, first minute", deployment: "fresh" },
  ];
}

/** @type {(application: Application, scenario: Scenario, side: Side) => object} A subject for {@link measure}. */
export function subjectOf(application, { read, writeEvery, rotation, inFlight }, side) {
  const { workers, database, authorization, isAttached } = side;
  const nextRead = zipfKeys(1, itemCount, 1);
  const nextWritten = zipfKeys(0, itemCount, 12_345);
  const editedIds = [];
  const writeAt = (i) => {
    if (rotation === undefined) return application.update(1 + nextWritten(), `Revision ${i}`);
    const kind = Math.floor(i / writeEvery) % rotation.length;
    const completed = Math.floor(i / writeEvery / rotation.length);
    const isUndo = completed % 2 === 1;
    if (!isUndo) editedIds[kind] = 1 + nextWritten();
    return rotation[kind]({ id: editedIds[kind], isUndo, newId: itemCount + 1 + completed });
  };
  // Writes fall in the middle of their period, so that their effects stay within the round.
  const requestAt = (i) =>
    writeEvery !== undefined && i % writeEvery === writeEvery / 2
      ? { ...writeAt(i), authorization }
      : read(i, 1 + nextRead());
  let sent = 0;
  const run = async (seconds) => {
    // Whole hundreds, or whole rotations, give each round the same share of each kind of write.
    const unit = rotation === undefined ? 100 : writeEvery * rotation.length;
    const length = unit * Math.ceil((seconds * application.perSecond) / unit);
    const requests = Array.from({ length }, () => requestAt(sent++));
    const before = isAttached && (await estimatesOf(workers));
    const startMs = performance.now();
    const result = await sendAll(workers, requests, inFlight, sent);
    if (writeEvery !== undefined)
      for (const { port } of workers) await application.finishJobs?.(port, authorization);
    const perSecond = (length * 1000) / (performance.now() - startMs);
    const rssBytes = sum(await Promise.all(workers.map((worker) => worker.rssBytes())));
    const after = isAttached && (await estimatesOf(workers));
    const [avoidedMs, costMs] = ["avoidedMs", "costMs"].map(
      (field) => (after[field] - before[field]) / length,
    );
    return {
      ...result,
      requests,
      perSecond,
      avoidedMs,
      costMs,
      rssMegabytes: rssBytes / workers.length / 1e6,
    };
  };
  return { run, servers: [database], processes: [database, ...workers], countMessages: side.countStatements };
}

/** @param {Record<"attached" | "plain", { requests: Request[], bodies: Buffer[] }[]>} results */
function assertSameResponses({ attached, plain }) {
  for (const [round, { requests, bodies }] of attached.entries()) {
    const expected = plain[round].bodies;
    const i = bodies.findIndex((body, at) => !body.equals(expected[at]));
    if (i === -1) continue;
    const request = JSON.stringify(requests[i]);
    throw new Error(`responses to ${request} differ\nattached: ${bodies[i]}\nplain: ${expected[i]}`);
  }
}

/** @type {(application: Application, scenario: Scenario, sides: Record<"attached" | "plain", Side>, plan: Plan) => Promise<object[]>} */
export async function measureScenario(application, scenario, sides, plan) {
  const name = `${application.name}, ${scenario.name}`;
  const subjects = {
    attached: subjectOf(application, scenario, sides.attached),
    plain: subjectOf(application, scenario, sides.plain),
  };
  const isFresh = scenario.deployment === "fresh";
  const warmed = isFresh
    ? firstMinute
    : { ...plan, warmUpSeconds: (scenario.warmUps ?? 5) * plan.warmUpSeconds };
  const results = await reportingHits(name, sides.attached.workers, plan, () => measure(subjects, warmed));
  if (scenario.writeEvery === undefined) assertSameResponses(results);
  for (const round of Object.values(results).flat()) round.perCpuSecondInAll = 1e6 / round.cpuMicros;
  const meanOf = (side, field) => sum(results[side].map((round) => round[field])) / warmed.rounds;
  const [avoided, costs] = ["avoidedMs", "costMs"].map((field) => meanOf("attached", field).toFixed(2));
  const saved = ((meanOf("plain", "cpuMicros") - meanOf("attached", "cpuMicros")) / 1000).toFixed(2);
  say(
    `${name}: a request saves ${saved} ms of CPU time. The status has ${avoided} ms avoided, and ${costs} ms of costs`,
  );
  const comparisonsOf = (title, select) =>
    Object.entries(scenario.targets).map(([field, target]) =>
      compare({
        subject: select(results.attached),
        baseline: select(results.plain),
        ...figures[field],
        name: `${title}: ${figures[field].label}`,
        field,
        target,
      }),
    );
  if (!isFresh) return comparisonsOf(name, (rounds) => rounds);
  const firstRound = comparisonsOf(name.replace("minute", "seconds"), (rounds) => rounds.slice(0, 1));
  return [...firstRound, ...comparisonsOf(name, pooled)];
}

/** Combines rounds of equal size into one, because a median would hide the first ones. */
function pooled(rounds) {
  const meanOf = (field) => [field, sum(rounds.map((round) => round[field])) / rounds.length];
  const p99 = percentile(
    rounds.flatMap(({ latencies }) => latencies),
    0.99,
  );
  return [{ ...Object.fromEntries(["mean", "serverCpuMicros", "messages"].map(meanOf)), p99 }];
}

/** @type {(application: Application, plan: Plan) => Promise<object[]>} */
export async function measureApplication(application, plan) {
  const selected = scenariosOf(application).filter(({ name }) =>
    plan.only.test(`${application.name}, ${name}`),
  );
  const comparisons = [];
  for (const [key, { isDelayed }] of Object.entries(deployments)) {
    const scenarios = selected.filter(({ deployment = "local" }) => deployment === key);
    if (scenarios.length === 0) continue;
    const { program, dump } = await install(application.name.toLowerCase());
    const seed = (postgres) => restore(postgres, dump);
    await withCleanup(async (defer) => {
      const start = async (isAttached) => {
        const deployment = await deploy({ program, count: 2, seed, isAttached, isDelayed }, defer);
        return {
          ...deployment,
          authorization: await application.logIn(deployment.workers[0].port),
        };
      };
      const sides = { attached: await start(true), plain: await start(false) };
      for (const scenario of scenarios)
        comparisons.push(...(await measureScenario(application, scenario, sides, plan)));
    });
  }
  return comparisons;
}

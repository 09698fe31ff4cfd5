/** The scenarios that each application runs with and without `attach`. */
import { compare, measure, sum } from "../support/compare.mjs";
import { zipfKeys } from "../support/eviction-workloads.mjs";
import { say } from "../support/progress.mjs";
import { deploy, withCleanup } from "./deployment.mjs";
import { netSavedMs, reportingHits } from "./hits.mjs";
import { install, itemCount, restore } from "./install.mjs";
import { sendAll } from "./load.mjs";

/**
 * @typedef {import("./load.mjs").Request} Request
 * @typedef {import("../applications.mjs").Plan} Plan
 * @typedef {import("./deployment.mjs").Deployment & { authorization?: string, isAttached?: boolean }} Side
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
 * @property {boolean} [isDelayed]
 * @property {Partial<Record<keyof typeof figures, number | null>>} targets The figures to report.
 */

const figures = {
  mean: { label: "mean latency", unit: "ms", atMost: true },
  p99: { label: "p99 latency", unit: "ms" },
  serverCpuMicros: { label: "database CPU", unit: "µs/request", atMost: true },
  messages: { label: "statements", unit: "per request" },
  rssMegabytes: { label: "worker RSS", unit: "MB" },
  perSecond: { label: "throughput", unit: "requests/s" },
};

/** @type {(speedUp: number) => number} Rounded, because the report prints targets in full. */
const ratioOf = (speedUp) => Number((1 / speedUp).toFixed(3));

/** @type {(application: Application) => Scenario[]} Writes come last, because their timestamps differ between the sides. */
function scenariosOf({ reads, lookUp, recentlyUpdated, mixedWrites, latencyTarget, zipfSpeedUps }) {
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
      targets: { mean: latencyTarget, p99: null, serverCpuMicros: 0.2, messages: null, rssMegabytes: null },
    },
    { ...worstCase(0.97), name: "unique keys", read: (i) => lookUp(1 + (i % itemCount), itemCount + 1 + i) },
    { ...zipf(ratioOf(local), ratioOf(localCpu)), name: "Zipf, local" },
    // Each page is read once between two writes.
    { ...worstCase(0.9), name: "changing table", read: (i) => recentlyUpdated(i % 10), writeEvery: 10 },
    // Last on the local database, because it changes which rows the reads return.
    { ...zipf(ratioOf(mixed)), name: "Zipf, mixed writes", rotation: mixedWrites },
    { ...zipf(ratioOf(delayed)), name: "Zipf, 1 ms delay", isDelayed: true },
  ];
}

/** @type {(application: Application, scenario: Scenario, side: Side) => object} A subject for {@link measure}. */
function subjectOf(application, { read, writeEvery, rotation, inFlight }, side) {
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
    const savedBeforeMs = isAttached ? await netSavedMs(workers) : 0;
    const startMs = performance.now();
    const result = await sendAll(workers, requests, inFlight, sent);
    if (writeEvery !== undefined)
      for (const { port } of workers) await application.finishJobs?.(port, authorization);
    const perSecond = (length * 1000) / (performance.now() - startMs);
    const rssBytes = sum(await Promise.all(workers.map((worker) => worker.rssBytes())));
    const savedMs = isAttached ? ((await netSavedMs(workers)) - savedBeforeMs) / length : 0;
    return { ...result, requests, perSecond, savedMs, rssMegabytes: rssBytes / workers.length / 1e6 };
  };
  return { run, servers: [database], processes: [database], countMessages: side.countStatements };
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
  const warmed = { ...plan, warmUpSeconds: 5 * plan.warmUpSeconds };
  const results = await reportingHits(name, sides.attached.workers, plan, () => measure(subjects, warmed));
  if (scenario.writeEvery === undefined) assertSameResponses(results);
  if (scenario.inFlight === 1) {
    const meanOf = (side, field) => sum(results[side].map((round) => round[field])) / plan.rounds;
    const [estimatedMs, measuredMs] = [
      meanOf("attached", "savedMs"),
      meanOf("plain", "mean") - meanOf("attached", "mean"),
    ];
    say(
      `${name}: a request saves ${measuredMs.toFixed(2)} ms, and the status estimates ${estimatedMs.toFixed(2)} ms`,
    );
  }
  const common = { subject: results.attached, baseline: results.plain };
  return Object.entries(scenario.targets).map(([field, target]) =>
    compare({ ...common, ...figures[field], name: `${name}: ${figures[field].label}`, field, target }),
  );
}

/** @type {(application: Application, plan: Plan) => Promise<object[]>} */
export async function measureApplication(application, plan) {
  const selected = scenariosOf(application).filter(({ name }) =>
    plan.only.test(`${application.name}, ${name}`),
  );
  const comparisons = [];
  for (const isDelayed of [false, true]) {
    const scenarios = selected.filter((scenario) => Boolean(scenario.isDelayed) === isDelayed);
    if (scenarios.length === 0) continue;
    const { program, dump } = await install(application.name.toLowerCase());
    const seed = (postgres) => restore(postgres, dump);
    await withCleanup(async (defer) => {
      const start = async (isAttached) => {
        const deployment = await deploy({ program, count: 2, seed, isAttached, isDelayed }, defer);
        return {
          ...deployment,
          isAttached,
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

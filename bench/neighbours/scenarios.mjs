/** The scenarios of `../neighbours.mjs`. Each measures a fleet that has just settled, and resolves with its figures. */
import { setTimeout as sleep } from "node:timers/promises";
import { percentile, sum } from "../support/compare.mjs";
import { cpuMicrosOf, scheduledMicrosOf } from "../support/cpu.mjs";
import { limitCpu, setPaused } from "../support/cpu-limit.mjs";
import { startWorker } from "../support/processes.mjs";
import { say } from "../support/progress.mjs";
import { perSecond as webPerSecond } from "../web/workload.mjs";

/**
 * @typedef {import("../fleet/deployment.mjs").Fleet} Fleet
 * @typedef {import("../fleet/deployment.mjs").Application} Application
 * @typedef {import("../support/open-loop.mjs").Outcome} Outcome
 * @typedef {import("../web/rounds.mjs").Figures} Figures
 * @typedef {(fleet: Fleet, run: { seconds: number, cores?: number }) => Promise<Figures>} Measure
 */

const perSecond = 20;
const warmUpRequests = 500;
const pauseMs = 2_000;

/** @type {(applications: Application[]) => Promise<Outcome[]>} */
const stopLoads = async (applications) =>
  (await Promise.all(applications.map((one) => one.call("stopLoad")))).flat();

/** @type {(outcomes: Outcome[]) => Figures} */
function countsOf(outcomes) {
  const total = (field) => sum(outcomes.map((outcome) => outcome[field] ?? 0));
  return { failed: total("failures"), loads: total("loads") };
}

/** @type {(outcomes: Outcome[]) => Figures} */
function latenciesOf(outcomes) {
  const figures = countsOf(outcomes);
  for (const writes of [false, true]) {
    const latenciesMs = outcomes
      .filter((one) => (one.writes ?? false) === writes)
      .map((one) => one.latencyMs);
    for (const rank of latenciesMs.length > 0 ? [50, 90, 99] : [])
      figures[`${writes ? "writing " : ""}p${rank}`] = percentile(latenciesMs, rank / 100);
  }
  return figures;
}

/** @type {(fleet: Fleet, rate: number, seconds: number, cores?: number) => Promise<void>} */
async function warmUpAndStart({ applications, callAll }, rate, seconds, cores) {
  await applications[0].call("fill");
  await callAll("warmUp", warmUpRequests);
  await callAll("startLoad", rate);
  await sleep(seconds * 500);
  await callAll("stopLoad");
  if (cores !== undefined) for (const one of applications) limitCpu(one, cores);
  await callAll("startLoad", rate);
}

/** @type {(victim: Application, seconds: number) => Promise<void>} */
async function pauseRepeatedly(victim, seconds) {
  for (let elapsedMs = 0; elapsedMs < seconds * 1_000; elapsedMs += 2 * pauseMs) {
    for (const isPaused of [true, false]) {
      setPaused(victim, isPaused);
      await sleep(pauseMs);
    }
  }
}

/** @type {(disturbance: "none" | "one busy" | "all busy" | "one paused") => Measure} */
export const beside =
  (disturbance) =>
  async (fleet, { seconds, cores }) => {
    await warmUpAndStart(fleet, perSecond, seconds, cores);
    const victim = fleet.applications.at(-1);
    if (disturbance === "one busy") await victim.call("spinForever");
    if (disturbance === "all busy") await fleet.callAll("spinForever");
    await (disturbance === "one paused" ? pauseRepeatedly(victim, seconds) : sleep(seconds * 1_000));
    const measured = fleet.applications.filter((one) => one !== victim || !disturbance.startsWith("one"));
    return latenciesOf(await stopLoads(measured));
  };

/** @type {Measure} */
export async function webBesideBusy(fleet, { seconds, cores }) {
  const users = startWorker("users", "web-load.mjs");
  const ports = (await fleet.callAll("listen", "Fastify")).slice(0, -1);
  await users.call("logIn", ports, "100 users");
  await users.call("fill");
  await users.call("saturate", 2 * warmUpRequests * ports.length, "warm-up");
  await users.call("pace", seconds / 2);
  for (const one of fleet.applications) limitCpu(one, cores);
  await fleet.applications.at(-1).call("spinForever");
  await users.call("startLoad", webPerSecond);
  await sleep(seconds * 1_000);
  const { loads, ...figures } = latenciesOf(await stopLoads([users]));
  await users.kill();
  return figures;
}

/**
 * Resolves with whether the process has joined, and so has begun to serve.
 *
 * @type {(fleet: Fleet, rate: number, cores?: number) => Promise<boolean>}
 */
async function addProcess(fleet, rate, cores) {
  const newcomer = await fleet.spawn();
  if (cores !== undefined) limitCpu(newcomer, cores);
  try {
    await fleet.join(newcomer);
  } catch (error) {
    say(error.message);
    await newcomer.kill();
    return false;
  }
  await newcomer.call("startLoad", rate);
  return true;
}

/** @type {(fleet: Fleet) => Promise<Outcome[]>} */
async function removeOldest({ applications }) {
  const oldest = applications.shift();
  const outcomes = await stopLoads([oldest]);
  await oldest.stop();
  return outcomes;
}

/** @type {Measure} */
export async function rollingDeployment(fleet, { seconds, cores }) {
  await warmUpAndStart(fleet, perSecond, seconds, cores);
  const count = fleet.applications.length;
  const fromMs = performance.now();
  const outcomes = [];
  let refused = 0;
  for (let i = 0; i < count; i++) {
    const pacing = sleep((seconds * 1_000) / count);
    if (await addProcess(fleet, perSecond, cores)) outcomes.push(await removeOldest(fleet));
    else refused++;
    await pacing;
  }
  const duration = (performance.now() - fromMs) / 1_000;
  outcomes.push(await stopLoads(fleet.applications));
  return { ...latenciesOf(outcomes.flat()), refused, duration };
}

/** @type {Measure} */
export async function replacementCost(fleet, { seconds }) {
  await warmUpAndStart(fleet, perSecond, seconds);
  await fleet.callAll("stopLoad");
  const old = [...fleet.applications];
  const newcomer = await fleet.spawn();
  // A process that has exited can't report, but its time is added to that of this process's children.
  const exitedMicros = () => cpuMicrosOf(process.pid) - scheduledMicrosOf(process.pid);
  /** @type {(others: Application[]) => Promise<number[]>} */
  const microsOf = async (others) => [
    await newcomer.cpuMicros(),
    await newcomer.call("mainThreadMicros"),
    sum(await Promise.all(others.map((one) => one.cpuMicros()))) + exitedMicros(),
  ];
  const before = await microsOf(old);
  await fleet.join(newcomer);
  await fleet.settled();
  await fleet.applications.shift().stop();
  await fleet.settled();
  const [own, main, others] = (await microsOf(old.slice(1))).map((micros, i) => (micros - before[i]) / 1e6);
  return { "newcomer's CPU": own, "newcomer's CPU off the main thread": own - main, "others' CPU": others };
}

/** @type {Measure} */
export async function fleetCost(fleet, { seconds }) {
  await warmUpAndStart(fleet, 1, seconds);
  const [before, fromMs] = [sum(await fleet.callAll("cpuMicros")), performance.now()];
  await sleep(seconds * 1_000);
  const cores = (sum(await fleet.callAll("cpuMicros")) - before) / 1_000 / (performance.now() - fromMs);
  const counts = countsOf(await stopLoads(fleet.applications));
  return { "CPU per process": (100 * cores) / fleet.applications.length, ...counts };
}

/** @type {Measure} */
export async function growth(fleet, { seconds }) {
  await warmUpAndStart(fleet, 1, seconds);
  const length = Math.ceil(fleet.applications.length / 4);
  const fromMs = performance.now();
  const joined = (await Promise.all(Array.from({ length }, () => addProcess(fleet, 1)))).filter(Boolean);
  const joinedAtMs = performance.now();
  const outcomes = await Promise.all(joined.map(() => removeOldest(fleet)));
  const leftAtMs = performance.now();
  await fleet.settled().catch((error) => say(error.message.slice(0, 200)));
  return {
    refused: length - joined.length,
    "time to join": (joinedAtMs - fromMs) / 1_000,
    "time to leave": (leftAtMs - joinedAtMs) / 1_000,
    "time to settle": (performance.now() - leftAtMs) / 1_000,
    ...latenciesOf([...outcomes.flat(), ...(await stopLoads(fleet.applications))]),
  };
}

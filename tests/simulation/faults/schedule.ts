/**
 * A run's faults as data. The schedule is generated from the seed in advance, so that a subset of it can be
 * replayed. A fault selects its node by an index modulo the number of nodes running at the time, so it stays
 * valid when earlier faults are removed.
 */
import type { Random } from "../random.ts";

export const faultKinds = [
  "join",
  "leave",
  "kill",
  "restart",
  "restart-all",
  "pause",
  "pause-pair",
  "throttle",
  "throttle-pair",
  "isolate",
  "blackout",
  "deaf",
  "mute",
  "cut-pair",
  "cut-one-way",
  "split",
  "reject",
  "reject-all",
  "misroute",
  "join-misrouted",
  "slow-link",
  "slow-node",
  "break-link",
  "break-node",
  "cut-store",
  "rewatch",
  "store-gap",
  "store-stop",
  "store-wipe",
  "map-corrupt",
  "stop",
  "stop-all",
  "power",
  "power-all",
  "disk-fail",
] as const;
export type FaultKind = (typeof faultKinds)[number];

export interface Fault {
  /** Relative to the start of the fault phase. */
  readonly atMs: number;
  readonly kind: FaultKind;
  readonly node: number;
  /** The other node of a pair. For a `split`, a bit per node that selects its side. */
  readonly other: number;
  /** The duration, or the downtime of a restart. 0 for instantaneous faults. */
  readonly forMs: number;
  /**
   * For a join, the number of nodes. For a slow link, the delay in milliseconds. For a CPU limit, the percentage of
   * time that the process runs. For a disk failure, 1 if the node exits. Otherwise 0.
   */
  readonly size: number;
}

/** Which faults a run draws, and how they are spread. */
export interface Profile {
  /** The range of the fault phase's length, in virtual time. */
  readonly faultsMs: readonly [min: number, max: number];
  /** The range of the mean interval between faults. It is drawn once per run. */
  readonly everyMs: readonly [min: number, max: number];
  /** The probability that a fault follows closely on the one before. */
  readonly burst: number;
  /** The relative frequency of each kind of fault. */
  readonly weights: Readonly<Partial<Record<FaultKind, number>>>;
  /** A disturbance is `long` with this probability, else shorter than anything that counts as a failure. */
  readonly long: number;
  readonly shortMs: readonly [min: number, max: number];
  readonly longMs: readonly [min: number, max: number];
  /**
   * The probabilities that a run has a one-minute store outage, a ten-minute one, a store wipe, or a
   * corrupted partition map.
   */
  readonly outageMinute: number;
  readonly outageTenMinutes: number;
  readonly wipe: number;
  readonly corruptMap: number;
}

const minuteMs = 60_000;
const burstMsMax = 150;
/** Faults are cut off this long after the fault phase, because waiting out a single fault finds few bugs. */
const tailMsMax = 5_000;

function draw(kind: FaultKind, atMs: number, random: Random, profile: Profile): Fault {
  const fault = {
    atMs,
    kind,
    node: random.integer(0, 999),
    other: random.integer(0, 999),
    forMs: 0,
    size: 0,
  };
  const disturbanceMs = (): number =>
    random.between(...(random.chance(profile.long) ? profile.longMs : profile.shortMs));
  switch (kind) {
    case "join":
      return { ...fault, size: random.chance(0.7) ? 1 : random.integer(2, 3) };
    case "restart":
    case "restart-all":
    case "stop":
    case "stop-all":
    case "power":
    case "power-all":
      return { ...fault, forMs: random.chance(0.5) ? random.between(0, 300) : random.between(0, 5_000) };
    case "disk-fail":
      return { ...fault, forMs: random.between(0, 3_000), size: random.integer(0, 1) };
    case "slow-link":
    case "slow-node":
      return { ...fault, forMs: random.between(100, 5_000), size: random.integer(1, 100) };
    case "throttle":
    case "throttle-pair":
      return { ...fault, forMs: random.between(500, 8_000), size: random.integer(5, 50) };
    case "store-gap":
    case "store-stop":
      return { ...fault, forMs: random.between(4_000, 9_000) };
    case "rewatch":
      return { ...fault, forMs: random.between(0, 100) };
    case "leave":
    case "kill":
    case "break-link":
    case "break-node":
    case "store-wipe":
    case "map-corrupt":
      return fault;
    default:
      return { ...fault, forMs: disturbanceMs() };
  }
}

function weighted(random: Random, weights: Profile["weights"]): FaultKind {
  const kinds = faultKinds.filter((kind) => (weights[kind] ?? 0) > 0);
  let at = random.next() * kinds.reduce((sum, kind) => sum + weights[kind]!, 0);
  for (const kind of kinds) {
    at -= weights[kind]!;
    if (at < 0) return kind;
  }
  return kinds.at(-1)!;
}

/** Returns faults in time order. Times are whole milliseconds, so that a printed schedule replays exactly. */
export function drawSchedule(random: Random, profile: Profile): Fault[] {
  const lengthMs = random.between(...profile.faultsMs);
  const everyMs = random.between(...profile.everyMs);
  const faults: Fault[] = [];
  let atMs = random.between(0, everyMs);
  while (atMs < lengthMs) {
    faults.push(draw(weighted(random, profile.weights), atMs, random, profile));
    // Some faults come in bursts, to hit while the recovery from the previous one is in progress.
    atMs += random.chance(profile.burst) ? random.between(0, burstMsMax) : random.between(0, 2 * everyMs);
  }
  const clipped = faults.map((fault) => ({
    ...fault,
    forMs: Math.min(fault.forMs, lengthMs + tailMsMax - fault.atMs),
  }));
  const once = (probability: number, kind: FaultKind, forMs: number): void => {
    if (!random.chance(probability)) return;
    const atMs = random.between(0, 0.7 * lengthMs);
    clipped.push({ ...draw(kind, atMs, random, profile), forMs });
  };
  once(profile.outageMinute, "store-stop", minuteMs);
  once(profile.outageTenMinutes, "store-stop", 10 * minuteMs);
  once(profile.wipe, "store-wipe", 0);
  once(profile.corruptMap, "map-corrupt", 0);
  return clipped
    .map((fault) => ({ ...fault, atMs: Math.round(fault.atMs), forMs: Math.round(fault.forMs) }))
    .sort((a, b) => a.atMs - b.atMs);
}

/** The time at which the schedule's last fault ends. */
export function endMsOf(schedule: readonly Fault[]): number {
  return schedule.reduce((end, { atMs, forMs }) => Math.max(end, atMs + forMs), 0);
}

/** Formats a fault as `12345 pause node=17 for=800`, omitting fields that are 0. */
export function formatFault({ atMs, kind, node, other, forMs, size }: Fault): string {
  const fields = Object.entries({ node, other, for: forMs, size }).filter(([, value]) => value !== 0);
  return [
    String(atMs).padStart(6),
    kind.padEnd(11),
    ...fields.map(([name, value]) => `${name}=${value}`),
  ].join(" ");
}

export function formatSchedule(schedule: readonly Fault[]): string {
  return schedule.map((fault) => `${formatFault(fault)}\n`).join("");
}

/** Reads what {@link formatSchedule} wrote; empty lines and those that begin with `#` are skipped. Throws on others. */
export function parseSchedule(text: string): Fault[] {
  return text
    .split("\n")
    .map((line) => line.trim())
    .filter((line) => line !== "" && !line.startsWith("#"))
    .map(parseFault);
}

function parseFault(line: string): Fault {
  const [at = "", kind = "", ...fields] = line.split(/\s+/);
  const fault = { atMs: whole(at, line), kind: knownKind(kind, line), node: 0, other: 0, forMs: 0, size: 0 };
  for (const field of fields) {
    const [name = "", value = ""] = field.split("=");
    const number = whole(value, line);
    if (name === "node") fault.node = number;
    else if (name === "other") fault.other = number;
    else if (name === "for") fault.forMs = number;
    else if (name === "size") fault.size = number;
    else throw new Error(`unknown fault field "${field}" in "${line}"`);
  }
  return fault;
}

function knownKind(text: string, line: string): FaultKind {
  const kind = faultKinds.find((known) => known === text);
  if (kind === undefined) throw new Error(`unknown fault kind in "${line}"`);
  return kind;
}

function whole(text: string, line: string): number {
  if (!/^\d{1,12}$/.test(text)) throw new Error(`not a whole number: "${text}" in "${line}"`);
  return Number(text);
}

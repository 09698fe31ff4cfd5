/** Decides whether a partition without a live holder waits for its dead ones, or restarts empty. */
import type { Presence } from "../../coordination/coordination.ts";
import type { IdentifyResult } from "../../peers/peers.ts";
import { hasDisk } from "../partition-map/disks.ts";
import { aboutOf, type Member } from "../partition-map/partition-map.ts";
import { isOnStandby } from "../partition-map/standby.ts";

/** How long a member must be missing before it is given up, although nothing proves that it has stopped. */
export const vanishedMs = 120_000;
/** Replaces {@link vanishedMs} for a member that has exited, or whose connections were closed as if it had. */
const vanishedAfterCloseMs = 10_000;
/** Replaces it for a member that seems to have stopped after a shutdown signal, as when its application exits without `close()`. */
const vanishedAfterSignalMs = 2_000;

/**
 * What a probe suggests about a member whose lease has expired.
 *
 * - `running`: it answers, or appears to be paused.
 * - `exited`: it ran on this machine, where it no longer has its port, and the store reports it absent.
 * - `closed`: its machine closed its links, and the store reports it absent.
 * - `refused`: its port refuses connections, and the store reports it absent.
 * - `listening`: the store reports it absent, but its port accepts connections: a long pause, or a proxy.
 * - `unreachable`: its machine may be gone, suspended or cut off.
 */
export type ProbeFinding = "running" | "exited" | "closed" | "refused" | "listening" | "unreachable";

/** The state of this node's links to a member. Undefined if the member was never seen alive and doesn't refuse them. */
export type Links = "closed" | "refused" | "silent" | undefined;

/** `isLocal`: the member's address is on this machine, so the kernel answers for it. */
export function classifyProbe(
  presence: Presence,
  address: IdentifyResult,
  links: Links,
  isLocal: boolean,
): ProbeFinding {
  if (presence === "present" || address === "alive") return "running";
  const isRefused = address === "refused" && (presence === "absent" || links === "refused");
  if (isRefused && isLocal) return "exited";
  if (presence === "absent" && links === "closed") return "closed";
  if (isRefused) return "refused";
  // The store keeps the connection of a paused process, but also that of a machine that has lost power.
  if (address !== "unresponsive") return "unreachable";
  return presence === "absent" && links === undefined ? "listening" : "running";
}

export interface Absence {
  readonly sign: ProbeFinding;
  /** How long the probes have found the member missing without interruption. */
  readonly missingMs: number;
}

export function seemsStopped(absence: Absence | undefined): boolean {
  return absence?.sign === "exited" || absence?.sign === "closed" || absence?.sign === "refused";
}

export interface HolderFacts {
  readonly member: Member;
  /** Undefined unless the latest probe has found the member missing. */
  readonly absence: Absence | undefined;
  /** An applicant offers the member's memory or disk. */
  readonly isRejoining: boolean;
  /** Whether the cluster has or wants replicas. A cache without them restarts partitions rather than wait. */
  readonly mayResume: boolean;
  /** Every partition that waits for the member has been served without it, and was then handed back to its disk. */
  readonly isHandedBack: boolean;
  /** The partitions have waited for `recoveryWaitMs`. */
  readonly hasWaited: boolean;
  /** Every member in the map {@link allowsRestart}. */
  readonly mayGiveUp: boolean;
}

/** Classifies a dead holder. `lost`: assumed never to return. `paused`: may return with its memory, so is awaited. */
export function decideHolder(facts: HolderFacts): "lost" | "paused" | "unknown" {
  const { absence, hasWaited, isRejoining, member } = facts;
  const hasVanished = (absence?.missingMs ?? 0) >= vanishedAfterMs(member, absence);
  // A ring has no data to wait for, but it never risks a second owner.
  if (aboutOf(member).kind === "ring") return hasVanished && absence?.sign === "exited" ? "lost" : "unknown";
  const isOverdue = hasDisk(member) ? facts.isHandedBack && hasWaited : hasVanished && facts.mayGiveUp;
  if (isOverdue && !isRejoining) return "lost";
  const mayRun = isRejoining || (member.dead === "silent" && !seemsStopped(absence));
  return mayRun && facts.mayResume && !hasWaited ? "paused" : "unknown";
}

function vanishedAfterMs(member: Member, absence: Absence | undefined): number {
  if (isOnStandby(member) && seemsStopped(absence)) return vanishedAfterSignalMs;
  return absence?.sign === "exited" || absence?.sign === "closed" ? vanishedAfterCloseMs : vanishedMs;
}

/** The incarnations that {@link decideHolder} has classified as lost or paused. */
export interface Verdicts {
  readonly lost?: ReadonlySet<string>;
  readonly paused?: ReadonlySet<string>;
}

/**
 * Decides whether a partition without a live holder waits or restarts; see `Disposition` in `placement/plan.ts`.
 * `holders` are its dead owner and replicas, with undefined for one whose ID another process has taken.
 */
export function decidePartition(
  holders: readonly (Member | undefined)[],
  { lost, paused }: Verdicts,
): "awaited" | "orphan" | "empty" {
  const remaining = holders.filter((one) => one !== undefined).filter((one) => !lost?.has(one.incarnation));
  if (remaining.some(hasDisk)) return "awaited";
  // A silent owner may still be serving under its replicas' peer leases, unless one of them has certainly stopped.
  const mayBeServed = holders.length > 1 && holders.every((holder) => holder?.dead === "silent");
  if (mayBeServed && remaining.length > 0) return "orphan";
  return remaining.some(({ incarnation }) => paused?.has(incarnation)) ? "awaited" : "empty";
}

/**
 * Whether the member lets partitions restart empty when their holders vanish. All members must agree, so that a stray
 * node with default options can't overrule `membersLost: "wait"`.
 */
export function allowsRestart(member: Member): boolean {
  const { kind, membersLost } = aboutOf(member);
  return kind !== "ring" && membersLost !== "wait";
}

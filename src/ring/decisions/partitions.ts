/** Decides whether a partition without a live holder waits for its dead ones, or restarts empty. */
import { Feature, supports } from "../../config/features.ts";
import type { Presence } from "../../coordination/coordination.ts";
import type { IdentifyResult } from "../../peers/peers.ts";
import { hasDisk } from "../partition-map/disks.ts";
import { aboutOf, type Member } from "../partition-map/partition-map.ts";

/** How long a member must be missing before it is given up. Nothing proves that it has stopped. */
export const vanishedMs = 120_000;
/** The timeout for a member whose connections were closed, as they are when a process ends. */
const closedMs = 10_000;

/**
 * What a probe suggests about a member whose lease has expired.
 *
 * - `running`: it answers, or appears to be paused.
 * - `closed`: its machine closed its links, and the store reports it absent.
 * - `refused`: its port refuses connections, and the store reports it absent.
 * - `listening`: the store reports it absent, but its port accepts connections: a long pause, or a proxy.
 * - `unreachable`: its machine may be gone, suspended or cut off.
 */
export type Sign = "running" | "closed" | "refused" | "listening" | "unreachable";

/** What a node has seen of the member's links. Undefined if it has never known the member alive, and isn't refused. */
export type Links = "closed" | "refused" | "silent" | undefined;

export function decideSign(presence: Presence, address: IdentifyResult, links: Links): Sign {
  if (presence === "present" || address === "alive") return "running";
  if (presence === "absent" && links === "closed") return "closed";
  if (address === "refused" && (presence === "absent" || links === "refused")) return "refused";
  // The store keeps the connection of a paused process, but also that of a machine that has lost power.
  if (address !== "unresponsive") return "unreachable";
  return presence === "absent" && links === undefined ? "listening" : "running";
}

export interface Absence {
  readonly sign: Sign;
  /** How long every probe has found the member missing. */
  readonly missingMs: number;
}

export function seemsStopped(absence: Absence | undefined): boolean {
  return absence?.sign === "closed" || absence?.sign === "refused";
}

export interface HolderFacts {
  readonly member: Member;
  /** Undefined unless the latest probe has found the member missing. */
  readonly absence: Absence | undefined;
  /** An applicant offers the member's memory or disk. */
  readonly isRejoining: boolean;
  /** The cluster has or wants replicas. Without them, a cache prefers availability. */
  readonly mayResume: boolean;
  /** Every partition that waits for the member has been served without it, and was then handed back to its disk. */
  readonly isFallback: boolean;
  /** The partitions have waited for `recoveryWaitMs`. */
  readonly hasWaited: boolean;
  /** Every member in the map {@link allowsRestart}. */
  readonly mayGiveUp: boolean;
}

/** `lost`: the holder is assumed never to return. `paused`: its memory is worth waiting for. */
export function decideHolder(facts: HolderFacts): "lost" | "paused" | "unknown" {
  const { absence, hasWaited, isRejoining, member } = facts;
  const hasVanished = (absence?.missingMs ?? 0) >= (absence?.sign === "closed" ? closedMs : vanishedMs);
  const isOverdue = hasDisk(member) ? facts.isFallback && hasWaited : hasVanished && facts.mayGiveUp;
  if (isOverdue && !isRejoining) return "lost";
  const mayRun = isRejoining || (member.dead === "silent" && !seemsStopped(absence));
  return mayRun && facts.mayResume && !hasWaited ? "paused" : "unknown";
}

/** The incarnations for which {@link decideHolder} gave these results. */
export interface Verdicts {
  readonly lost?: ReadonlySet<string>;
  readonly paused?: ReadonlySet<string>;
}

/** `holders`: the dead owner and replicas; undefined for one whose ID another process has taken. */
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

/** One member that wants to wait decides for all, so that a stray node with default options can't overrule it. */
export function allowsRestart(member: Member): boolean {
  const { kind, level, membersLost } = aboutOf(member);
  return kind === "cache" && supports(level, Feature.lostMembers) && membersLost !== "wait";
}

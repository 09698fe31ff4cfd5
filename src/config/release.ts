/** This release's version and capabilities. Two releases can form one cluster: see `features.ts`. */

/** The range of peer protocol versions that a node supports. */
export type Protocols = readonly [lowest: number, highest: number];

/**
 * `linearizable`: no reader sees a new value while a near cache still has the old one. `eventual`: a near
 * cache may be stale for up to half a second.
 */
export const nearConsistencies = ["linearizable", "eventual"] as const;
export type NearConsistency = (typeof nearConsistencies)[number];

/**
 * How peer links are protected, weakest first: plaintext, TLS with the cluster secret, or mutual TLS with
 * certificates.
 */
export const linkProtections = ["plain", "secret", "certificate"] as const;
export type LinkProtection = (typeof linkProtections)[number];

/** `ring`: started with `joinRing`; it stores no entries. */
export type NodeKind = "cache" | "ring";

/**
 * In order. `running`: the application is finishing its work. `waiting`: it has finished, and the node serves the other
 * applications. `over`: the node is leaving for good.
 */
export const standbyPhases = ["running", "waiting", "over"] as const;
export type StandbyPhase = (typeof standbyPhases)[number];

/**
 * Metadata that a running node advertises to the others. Receivers preserve unknown fields, which a later
 * release may add.
 */
export interface About {
  /** As in `package.json`. */
  readonly release: string;
  /**
   * A link uses the highest version that both ends support. From version 3, a request of an unknown kind is
   * refused instead of closing the link. Version 4 adds partial replies and notices.
   */
  readonly protocols: Protocols;
  /** The highest feature level that the node supports. */
  readonly level: number;
  /** The boot ID under which the cluster knows this node's disk. Absent without persistence. */
  readonly disk?: string;
  /** The node was stopped and has a disk, so it is expected back and isn't replaced during the restart grace period. */
  readonly returns?: boolean;
  /** Present once the node's process has had a shutdown signal. Sent with `Feature.standby`. */
  readonly standby?: StandbyPhase;
  /** The consistency of the node's near cache; absent if it has none. Writes don't wait for an `eventual` reader. */
  readonly near?: NearConsistency;
  /**
   * The node runs on a thread of its own, and its application may read the near cache for this long after that thread
   * has died and its connections have closed. Understood with `Feature.nodeThread`.
   */
  readonly lingersMs?: number;
  /** The machine that the node runs on; if absent, the advertised host identifies it. Earlier releases ignore it. */
  readonly machine?: string;
  /** Equal for nodes that end with the same process. If absent, the node is alone. Used with `Feature.processDomains`. */
  readonly process?: string;
  /** Absent before 0.3.0. Earlier releases ignore it. */
  readonly kind?: NodeKind;
  /** The link protection that the node is configured for. Absent if it supports only plaintext links. */
  readonly links?: LinkProtection;
  /** A cache member's `--max-memory` in bytes. Absent before 0.4.0. Earlier releases ignore it. */
  readonly memory?: number;
  /** Partitions that it has recently refused for lack of memory; absent if none. Earlier releases ignore it. */
  readonly refused?: readonly number[];
  /** Present if the member has `--members-lost wait`. Releases without `Feature.lostMembers` always wait. */
  readonly membersLost?: "wait";
  /** The member executes Lua scripts on its partitions. Absent before 0.5.0. Earlier releases ignore it. */
  readonly runsScripts?: true;
  /**
   * Wall-clock times at which the node became an outsider, and founded a provisional cluster. Other members don't keep it.
   * Earlier releases ignore it.
   */
  readonly outsider?: { readonly sinceMs: number; readonly foundedAtMs?: number } | undefined;
}

export const thisRelease: About = { release: "0.10.0", protocols: [2, 4], level: 9 };

/** Assumed for releases before 0.2.0, which advertise no metadata. */
export const firstReleases: About = { release: "0.1.0", protocols: [2, 2], level: 1 };

const nameLengthMax = 64;

/** Validates metadata received from another node. */
export function isAboutLike(value: unknown): value is About {
  if (typeof value !== "object" || value === null) return false;
  const { release, protocols, level } = value as Partial<About>;
  return (
    typeof release === "string" &&
    release.length <= nameLengthMax &&
    Array.isArray(protocols) &&
    protocols.length === 2 &&
    protocols.every(Number.isSafeInteger) &&
    Number.isSafeInteger(level)
  );
}

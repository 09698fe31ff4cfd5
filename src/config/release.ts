/** This release's version and capabilities. See "Mixed releases" in `docs/contributing/internals/protocols.md`. */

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
  /** A link uses the highest version that both ends support. */
  readonly protocols: Protocols;
  /** The highest feature level that the node supports. */
  readonly level: number;
  /** The boot ID under which the cluster knows this node's disk. Absent without persistence. */
  readonly disk?: string;
  /** The node was stopped and has a disk, so it is expected back and isn't replaced during the restart grace period. */
  readonly returns?: boolean;
  /** Present once the node's process has had a shutdown signal. */
  readonly standby?: StandbyPhase;
  /** The consistency of the node's near cache; absent if it has none. Writes don't wait for an `eventual` reader. */
  readonly near?: NearConsistency;
  /**
   * The node runs on a thread of its own, and its application may read the near cache for this long after that thread
   * has died and its connections have closed.
   */
  readonly lingersMs?: number;
  /** The machine that the node runs on; if absent, the advertised host identifies it. */
  readonly machine?: string;
  /** A digest of the host name. Nodes that also advertise the same host share a network stack. */
  readonly system?: string;
  /** Equal for nodes that end with the same process. If absent, the node is alone. */
  readonly process?: string;
  /** The node ends with a worker thread of its application. */
  readonly isWorker?: true;
  /** Absent in what releases before 0.3.0 have stored. */
  readonly kind?: NodeKind;
  /** The link protection that the node is configured for. Absent if it supports only plaintext links. */
  readonly links?: LinkProtection;
  /** A cache member's `--max-memory` in bytes. */
  readonly memory?: number;
  /** Partitions that it has recently refused for lack of memory; absent if none. */
  readonly refused?: readonly number[];
  /** Present while the member's `onOwn` has only failed: the partition that it wants to try, if any. */
  readonly loadsOnly?: readonly number[];
  /** Whether a ring's member was given `handlers`. */
  readonly hasHandlers?: boolean;
  /** Present if the member has `--members-lost wait`. */
  readonly membersLost?: "wait";
  /** The member executes Lua scripts on its partitions. */
  readonly runsScripts?: true;
  /** Wall-clock times at which the node became an outsider, and founded a provisional cluster. Other members don't keep it. */
  readonly outsider?: { readonly sinceMs: number; readonly foundedAtMs?: number } | undefined;
}

export const thisRelease: About = { release: "0.11.0", protocols: [4, 4], level: 11 };

/** Whether a cluster at this feature level has no nodes of 0.10.0, so that what they can't read may be sent and stored. */
export function hasLevel11(featureLevel: number): boolean {
  return featureLevel >= 11;
}

/** The oldest release that can share a live cluster with this one. Its level is the lowest at which a node serves. */
export const oldestPeer = { release: "0.10.0", level: 10 } as const;

/** Assumed for the maps and member records of 0.1.0, which have no metadata. */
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

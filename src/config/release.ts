/**
 * What this release is called, and what it understands. Nodes of two releases form one cluster: `docs/internals/protocols.md` says how, and how
 * something new is added that the release before doesn't understand.
 */

/** The lowest and the highest version of the protocol between nodes that one speaks. */
export type Protocols = readonly [lowest: number, highest: number];

/** `linearizable`: nobody sees a newer value while a near copy still has an older one. `eventual`: they may, for half a second at most. */
export const nearConsistencies = ["linearizable", "eventual"] as const;
export type NearConsistency = (typeof nearConsistencies)[number];

/**
 * How the links between nodes are protected, the weakest first: not at all; by TLS with the platform's secret; by TLS with a certificate at both
 * ends.
 */
export const linkProtections = ["plain", "secret", "certificate"] as const;
export type LinkProtection = (typeof linkProtections)[number];

/** `ring`: started with `joinRing`; it stores no entries. */
export type NodeKind = "cache" | "ring";

/** What a node says of itself to the others, for as long as it runs. Each keeps all of it: a later release may say more. */
export interface About {
  /** As in `package.json`. */
  readonly release: string;
  /** A link uses the highest version that both ends speak. From 3 on a request of an unknown kind is refused; before, it ends the link. 4 adds partial replies and notices. */
  readonly protocols: Protocols;
  /** The highest feature level that it knows. */
  readonly level: number;
  /** By which start the cluster knows this node's disk; absent: it keeps nothing on one. */
  readonly disk?: string;
  /** It was stopped and has a disk: it is expected back, and for a while nobody takes its place. */
  readonly returns?: boolean;
  /** It keeps near copies of what others own; absent: it doesn't. Nobody waits for an `eventual` reader. */
  readonly near?: NearConsistency;
  /** The machine that it runs on; absent: its advertised host identifies that. Earlier releases ignore it. */
  readonly machine?: string;
  /** Absent before 0.3.0. Earlier releases ignore it. */
  readonly kind?: NodeKind;
  /** How it wants its links protected; absent: it knows only plain ones. */
  readonly links?: LinkProtection;
  /** A cache member's `--max-memory` in bytes. Absent before 0.4.0. Earlier releases ignore it. */
  readonly memory?: number;
  /** Partitions that it has recently refused for lack of memory; absent if none. Earlier releases ignore it. */
  readonly refused?: readonly number[];
}

export const thisRelease: About = { release: "0.4.0", protocols: [2, 4], level: 4 };

/** The releases before 0.2.0 say nothing of themselves. */
export const firstReleases: About = { release: "0.1.0", protocols: [2, 2], level: 1 };

const nameLengthMax = 64;

/** Whether another node can have said that. */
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

/**
 * How a cluster goes over to what a new release brings. Its table names the feature level that members may use towards each other.
 * That rises when every member has been of a release that knows a higher one for an hour without a break, or when an operator says so.
 * Until then any of them can go back to the release before; afterwards older nodes aren't taken in.
 */

import { RingcacheError } from "../../base/errors.ts";
import type { Runtime, Timer } from "../../base/runtime.ts";
import type { Role } from "../../config/config.ts";
import type { About } from "../../config/release.ts";
import type { Log } from "../../telemetry/log.ts";
import type { MapStore } from "./map-store.ts";
import { aboutOf, featureLevelOf, livingMembers, type Member, type Table } from "./partition-map.ts";

/** From this feature level on members know clients. */
const clientsLevel = 2;
const hourMs = 3_600_000;
/** Until a member that doesn't coordinate looks again whether it has to raise the level. */
const lookAgainMs = 60_000;

/** The highest level that all of them know: the dead too, as they may be back. */
export function commonLevel(members: readonly Member[]): number {
  return members.reduce((lowest, member) => Math.min(lowest, aboutOf(member).level), Number.MAX_SAFE_INTEGER);
}

/** The table of a new platform, which begins with what its first members know. */
export function begun(table: Table): Table {
  return { ...table, featureLevel: commonLevel(table.members) };
}

/** The table with the highest level that its members and those clients know; undefined if it has that. */
function raised(table: Table, clients: readonly Member[]): Table | undefined {
  const featureLevel = commonLevel([...table.members, ...clients]);
  const rises = table.members.length > 0 && featureLevel > featureLevelOf(table);
  return rises ? { ...table, epoch: table.epoch + 1, featureLevel } : undefined;
}

/** Why a node can't be a member beside those of the table, as a sentence about it without an end; empty if it can. */
export function misfitOf(table: Table, node: Member): string {
  const about = aboutOf(node);
  const level = featureLevelOf(table);
  const names = (members: readonly Member[]): string =>
    [...new Set(members.map((member) => aboutOf(member).release))].sort().join(" and ");
  const runs = `it runs ringcache ${about.release}`;
  if (about.level < level) {
    const users = table.members.filter((member) => aboutOf(member).level >= level);
    const release = users.length === 0 ? "a later release" : `ringcache ${names(users)}`;
    return (
      `${runs}, but the cluster requires ${release} ` +
      `(feature level ${level}, ${about.release} supports ${about.level}): start that release`
    );
  }
  const [lowest, highest] = about.protocols;
  const strangers = livingMembers(table).filter((member) => {
    const { protocols } = aboutOf(member);
    return member.id !== node.id && (protocols[0] > highest || protocols[1] < lowest);
  });
  if (strangers.length === 0) return "";
  return (
    `${runs}, which has no protocol in common with ringcache ${names(strangers)} of ${strangers[0]!.id}: ` +
    "upgrade through an intermediate release"
  );
}

/** Whether all living members beside that node have certificates for their links. */
export function isCertified(table: Table, id: string): boolean {
  const others = livingMembers(table).filter((member) => member.id !== id);
  return others.length > 0 && others.every((member) => aboutOf(member).links === "certificate");
}

/** Why its links can't be like those of the members; empty if they can. */
export function linkMisfitOf(table: Table, member: Member): string {
  const isWeaker = aboutOf(member).links !== "certificate" && isCertified(table, member.id);
  return isWeaker
    ? "all members use certificates for the links between them. Start it with --peer-tls certificate"
    : "";
}

/** Throws RELEASE_REFUSED; for a client also UPGRADE_INCOMPLETE. */
export function requireFit(table: Table, self: Member, role: Role): void {
  const misfit = misfitOf(table, self);
  if (misfit !== "")
    throw new RingcacheError("RELEASE_REFUSED", `${self.id} can't join the cluster: ${misfit}.`);
  const linkMisfit = linkMisfitOf(table, self);
  if (linkMisfit !== "")
    throw new RingcacheError("JOIN_REFUSED", `${self.id} can't join the cluster: ${linkMisfit}.`);
  if (role === "member" || featureLevelOf(table) >= clientsLevel) return;
  throw new RingcacheError(
    "UPGRADE_INCOMPLETE",
    `${self.id} can't join as a client: the cluster may have nodes of an older release, which would treat it as a member. See \`ringcache upgrade\`.`,
  );
}

/** Throws UPGRADE_INCOMPLETE if a member doesn't know all that another one does. `about`: that of `Ring.inside`. */
export function requireUpgraded(members: readonly Member[], about: (member: Member) => About): void {
  const highest = members.reduce((level, member) => Math.max(level, about(member).level), 0);
  const older = members.filter((member) => about(member).level < highest);
  if (older.length === 0) return;
  const names = older.map((member) => `${member.id} (ringcache ${about(member).release})`);
  throw new RingcacheError(
    "UPGRADE_INCOMPLETE",
    `Some members still run an older release: ${names.join(", ")}. Upgrade them, or wait until dead members have been removed.`,
  );
}

export interface UpgradeOptions {
  readonly runtime: Runtime;
  readonly log: Log;
  readonly tables: MapStore;
  coordinates(): boolean;
  /** Those that live: they must understand what members tell them. */
  clients(): readonly Member[];
}

export class Upgrade {
  readonly #options: UpgradeOptions;
  /** Runs while every member knows {@link #level}, which the cluster doesn't use yet. */
  #timer: Timer | undefined;
  #level = 0;

  constructor(options: UpgradeOptions) {
    this.#options = options;
    options.tables.subscribe(() => this.look());
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  /** Raises the level as far as all members allow, and resolves with what it is then. */
  async finish(): Promise<number> {
    const { clients, log, tables } = this.#options;
    const before = featureLevelOf(tables.table);
    await tables.publish((table) => raised(table, clients()));
    const level = featureLevelOf(tables.table);
    if (level > before) {
      log.info(
        { event: "feature-level", level, before },
        `the cluster now uses feature level ${level}: older releases can no longer join`,
      );
    }
    return level;
  }

  /** To be called whenever the clients have changed. */
  look(): void {
    const { clients, tables } = this.#options;
    const level = raised(tables.table, clients())?.featureLevel ?? 0;
    if (level === this.#level) return;
    this.stop();
    this.#level = level;
    if (level > 0) this.#schedule(hourMs);
  }

  #schedule(delayMs: number): void {
    this.#timer = this.#options.runtime.after(delayMs, () => {
      this.#schedule(lookAgainMs);
      if (this.#options.coordinates()) this.finish().catch(() => undefined);
    });
  }
}

/** What a node has seen of the members' records, and what follows from it for sure. */

import { messageOf } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import type { Change } from "../../coordination/coordination.ts";
import type { PeerIdentity } from "../../peers/messages.ts";
import type { Log } from "../../telemetry/log.ts";
import type { DiskReport } from "../partition-map/disks.ts";
import type { Member } from "../partition-map/partition-map.ts";
import {
  decodeRecord,
  isClient,
  isRenewalOf,
  type LastTable,
  type MemberRecord,
  memberOfRecord,
  type Reach,
  type Refusal,
} from "./member-record.ts";
import { ReachLists } from "./reach.ts";
import type { SharedSettings } from "./shared-settings.ts";

/** Past incarnations that are remembered of an id; of earlier ones it is found out again. */
const pastMax = 16;

export interface SeenRecord {
  readonly record: MemberRecord | undefined;
  /** What {@link record} was read from. */
  readonly value?: Uint8Array | undefined;
  readonly revision: number;
  /** When this revision was first seen here, on this node's monotonic clock. */
  readonly seenAtMs: number;
  /** Incarnations whose records were seen here and then seen to be followed by another, or by none. */
  readonly past: readonly string[];
  /** The incarnation whose mark of death was the last record, and has been collected since; else empty. */
  readonly markGone: string;
  /** What the store holds at this revision can't be read; the rest is what was known before. */
  readonly isSpoilt?: boolean;
}

/** What a living member says about the others. */
export interface MemberReport extends PeerIdentity, Reach {
  readonly refusals: readonly Refusal[];
  /** The last table that it knows, if the store has lost it. */
  readonly lastTable: LastTable | undefined;
  readonly settings: SharedSettings | undefined;
  /** The copies that it offers from before a restart or a pause. */
  readonly disk: DiskReport | undefined;
  /** When its last renewal was seen here, on this node's monotonic clock. */
  readonly seenAtMs: number;
}

export interface MembershipViewOptions {
  readonly runtime: Runtime;
  readonly log: Log;
  /** Some record appeared, changed its content or went; not called for mere renewals, nor for clients. */
  changed(): void;
  /** The same for the records of clients. */
  clientsChanged?(): void;
}

export class MembershipView {
  /** How records tell whom members can't reach. */
  readonly reach = new ReachLists();
  readonly #options: MembershipViewOptions;
  readonly #byId = new Map<string, SeenRecord>();
  longestLeaseMs = 0;
  #hasLost = false;

  constructor(options: MembershipViewOptions) {
    this.#options = options;
  }

  get(id: string): SeenRecord | undefined {
    return this.#byId.get(id);
  }

  /** The members that aren't known to be dead or gone, in the order in which their ids were first seen. */
  living(): Member[] {
    return this.#livingRecords().map(({ record }) => memberOfRecord(record));
  }

  /** As {@link living}, of the clients: those aren't members. */
  clients(): Member[] {
    return this.#livingRecords(true).map(({ record }) => memberOfRecord(record));
  }

  /** Certain: these incarnations, members or clients, are dead or have given themselves up. `members`: of the latest table. */
  departed(members: readonly Member[]): Set<string> {
    const dead = members.filter((member) => member.dead !== "");
    const departed = new Set(dead.map(({ incarnation }) => incarnation));
    for (const { past, record } of this.#byId.values()) {
      for (const incarnation of past) departed.add(incarnation);
      if (record?.dead === true) departed.add(record.incarnation);
    }
    return departed;
  }

  /** What the {@link living} say about one another. */
  reports(): MemberReport[] {
    return this.#livingRecords().map(({ record, seenAtMs }) => {
      const { id, incarnation, refusals = [], lastTable, settings, disk } = record;
      const reach = this.reach.read(record);
      return { id, incarnation, ...reach, refusals, lastTable, settings, disk, seenAtMs };
    });
  }

  /** Certain: the record was seen to be followed by another or by none, or it marks this incarnation dead. */
  isGone({ id, incarnation }: PeerIdentity): boolean {
    const sighting = this.#byId.get(id);
    if (sighting?.record?.incarnation === incarnation) return sighting.record.dead === true;
    return sighting?.past.includes(incarnation) === true;
  }

  /**
   * Certain: the incarnation serves nothing any more. Its record was followed by another's, for which its process had to
   * end or to give it up, or it removed the record itself. A mark of death, or that one's absence, doesn't say that much.
   */
  hasEnded({ id, incarnation }: PeerIdentity): boolean {
    const sighting = this.#byId.get(id);
    if (sighting === undefined || !sighting.past.includes(incarnation)) return false;
    return sighting.record?.incarnation !== incarnation && sighting.markGone !== incarnation;
  }

  /**
   * The record last seen isn't that of this incarnation. It may be of the time before: a watch may lag behind a table
   * that has a newer one. Declaring it dead finds out.
   */
  seemsGone({ id, incarnation }: PeerIdentity): boolean {
    const sighting = this.#byId.get(id);
    if (sighting === undefined || sighting.isSpoilt === true) return false;
    return sighting.record?.incarnation !== incarnation;
  }

  /** Remembers that the incarnation's record is one of the past. */
  followed({ id, incarnation }: PeerIdentity): void {
    const sighting = this.#byId.get(id);
    if (sighting === undefined || sighting.record?.incarnation === incarnation) return;
    this.#byId.set(id, { ...sighting, past: [...sighting.past, incarnation].slice(-pastMax) });
    this.#options.changed();
  }

  /**
   * The store has lost its records. What was known of the members is still so, and each is given its time anew: a member
   * that lives writes its record again.
   */
  lost(): void {
    this.#hasLost = true;
    const seenAtMs = this.#options.runtime.monotonicMs();
    for (const [id, sighting] of this.#byId) this.#byId.set(id, { ...sighting, revision: 0, seenAtMs });
  }

  /**
   * Forgets those who have left for as long as `ms`, by what has been seen here, and whom nobody names any more; returns what their removals have left in the store. Clients come and
   * go, many of them under names of their own.
   */
  forget(ms: number, isNamed: (id: string) => boolean): { key: string; revision: number }[] {
    const nowMs = this.#options.runtime.monotonicMs();
    const forgotten: { key: string; revision: number }[] = [];
    for (const [key, { record, revision, seenAtMs, isSpoilt }] of this.#byId) {
      if (record !== undefined || isSpoilt === true || nowMs - seenAtMs < ms || isNamed(key)) continue;
      this.#byId.delete(key);
      if (revision > 0) forgotten.push({ key, revision });
    }
    return forgotten;
  }

  sight(change: Change): void {
    const known = this.#byId.get(change.key);
    if (known !== undefined && known.revision >= change.revision) return;
    let record: MemberRecord | undefined;
    try {
      const isRenewal =
        change.value !== undefined && known?.value !== undefined && isRenewalOf(known.value, change.value);
      if (isRenewal) record = known.record;
      else if (change.value !== undefined) record = decodeRecord(change.value);
      if (record !== undefined && record.id !== change.key)
        throw new Error(`it is the record of ${record.id}`);
    } catch (error) {
      this.#options.log.error(
        { event: "member-unreadable", key: change.key, error: messageOf(error) },
        `the member record of ${change.key} is unreadable; the node will rewrite it if it is alive`,
      );
      this.#spoilt(change);
      return;
    }
    if (!isClient(record)) this.longestLeaseMs = Math.max(this.longestLeaseMs, record?.leaseMs ?? 0);
    if (known !== undefined && record !== undefined && this.#isAnotherLife(known, record)) {
      this.#byId.set(change.key, { ...known, revision: change.revision });
      return;
    }
    const before = known?.record;
    const past = [...(known?.past ?? [])];
    if (before !== undefined && before.incarnation !== record?.incarnation) past.push(before.incarnation);
    let markGone = "";
    if (record === undefined) markGone = before?.dead === true ? before.incarnation : (known?.markGone ?? "");
    this.#byId.set(change.key, {
      record,
      value: change.value,
      revision: change.revision,
      seenAtMs: this.#options.runtime.monotonicMs(),
      past: past.slice(-pastMax),
      markGone,
    });
    const firstSeenGone = known === undefined && record === undefined;
    if (!firstSeenGone && saySame(before, record)) return;
    // One may follow the other under the same id.
    const seen = [before, record].filter((one) => one !== undefined);
    if (seen.some(isClient)) this.#options.clientsChanged?.();
    if (seen.length === 0 || !seen.every(isClient)) this.#options.changed();
  }

  /** Whoever declares the member dead, or is it and lives, has to write over this revision. */
  #spoilt({ key, revision }: Change): void {
    const seenAtMs = this.#options.runtime.monotonicMs();
    const known = this.#byId.get(key) ?? { record: undefined, seenAtMs, past: [], markGone: "" };
    this.#byId.set(key, { ...known, revision, isSpoilt: true });
  }

  /**
   * A member that was declared dead finds no trace of that in a store that has lost it, and writes its record again. It
   * stays dead: its partitions have gone to others. It learns that from the table.
   */
  #isAnotherLife(known: SeenRecord, { incarnation, dead }: MemberRecord): boolean {
    if (!this.#hasLost || dead === true) return false;
    const wasDead = known.record?.incarnation === incarnation && known.record.dead === true;
    return wasDead || known.past.includes(incarnation);
  }

  #livingRecords(areClients = false): { record: MemberRecord; seenAtMs: number }[] {
    const living: { record: MemberRecord; seenAtMs: number }[] = [];
    for (const { record, seenAtMs } of this.#byId.values()) {
      if (record === undefined || record.dead === true || isClient(record) !== areClients) continue;
      living.push({ record, seenAtMs });
    }
    return living;
  }
}

/** Whether nothing but the renewal differs. */
function saySame(a: MemberRecord | undefined, b: MemberRecord | undefined): boolean {
  if (a === b || a === undefined || b === undefined) return a === b;
  return (
    a.incarnation === b.incarnation &&
    a.leaving === b.leaving &&
    a.dead === b.dead &&
    JSON.stringify([a.unreachable ?? [], a.cut?.unreachable, a.refusals ?? [], a.about]) ===
      JSON.stringify([b.unreachable ?? [], b.cut?.unreachable, b.refusals ?? [], b.about])
  );
}

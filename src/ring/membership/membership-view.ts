/** This node's view of the member records, and the conclusions that can safely be drawn from it. */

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
  type LastMap,
  type MemberRecord,
  memberOfRecord,
  type Reach,
  type Refusal,
} from "./member-record.ts";
import { ReachLists } from "./reach.ts";
import type { SharedSettings } from "./shared-settings.ts";

/** The number of past incarnations remembered per id. The end of an older one has to be established again. */
const pastMax = 16;

export interface SeenRecord {
  readonly record: MemberRecord | undefined;
  /** Like {@link record}, but outlasts its deletion. */
  readonly lastRecord?: MemberRecord | undefined;
  /** The bytes that {@link record} was decoded from. */
  readonly value?: Uint8Array | undefined;
  readonly revision: number;
  /** When this revision was first seen here, on this node's monotonic clock. */
  readonly seenAtMs: number;
  /** Incarnations whose records this node has seen being replaced or deleted. */
  readonly past: readonly string[];
  /** The incarnation whose death record was the last one under this id and has since been deleted; otherwise empty. */
  readonly deletedDeathOf: string;
  /** The value at this revision is unreadable. The other fields keep their previous values. */
  readonly isUnreadable?: boolean;
}

/** The status that a live member publishes in its record. */
export interface MemberReport extends PeerIdentity, Reach {
  readonly refusals: readonly Refusal[];
  /** Identifies the last map that the member knows, whether or not the store has lost it. */
  readonly lastMap: LastMap | undefined;
  readonly settings: SharedSettings | undefined;
  /** The partition data that the member offers from before a restart or a pause. */
  readonly disk: DiskReport | undefined;
  /** When the member's last renewal was seen here, on this node's monotonic clock. */
  readonly seenAtMs: number;
}

export interface MembershipViewOptions {
  readonly runtime: Runtime;
  readonly log: Log;
  /** Called when a member's record is added, changed or deleted, but not for mere renewals, nor for clients. */
  changed(): void;
  /** Like `changed`, for the records of clients. */
  clientsChanged(): void;
}

export class MembershipView {
  /** Encodes and decodes the reachability reports in records. */
  readonly reach = new ReachLists();
  readonly #options: MembershipViewOptions;
  readonly #byId = new Map<string, SeenRecord>();
  longestLeaseMs = 0;
  #hasLost = false;

  constructor(options: MembershipViewOptions) {
    this.#options = options;
  }

  /** The number of known IDs, including those of departed nodes. */
  get size(): number {
    return this.#byId.size;
  }

  get(id: string): SeenRecord | undefined {
    return this.#byId.get(id);
  }

  /** The members that aren't known to be dead or gone, in the order in which their ids were first seen. */
  living(): Member[] {
    return this.#livingRecords().map(({ record }) => memberOfRecord(record));
  }

  /** Like {@link living}, but returns the clients. */
  clients(): Member[] {
    return this.#livingRecords(true).map(({ record }) => memberOfRecord(record));
  }

  /**
   * The incarnations of members and clients that have certainly died, left or fenced themselves. `members`
   * are those of the latest map.
   */
  departed(members: readonly Member[]): Set<string> {
    const dead = members.filter((member) => member.dead !== "");
    const departed = new Set(dead.map(({ incarnation }) => incarnation));
    for (const { past, record } of this.#byId.values()) {
      for (const incarnation of past) departed.add(incarnation);
      if (record?.dead === true) departed.add(record.incarnation);
    }
    return departed;
  }

  /** The reports of the {@link living} members. */
  reports(): MemberReport[] {
    return this.#livingRecords().map(({ record, seenAtMs }) => {
      const { id, incarnation, refusals = [], lastTable: lastMap, settings, disk } = record;
      const reach = this.reach.decode(record);
      return { id, incarnation, ...reach, refusals, lastMap, settings, disk, seenAtMs };
    });
  }

  /**
   * Whether the incarnation is certainly no longer a member: its record was seen being replaced or deleted,
   * or marks it dead.
   */
  isGone({ id, incarnation }: PeerIdentity): boolean {
    const observation = this.#byId.get(id);
    if (observation?.record?.incarnation === incarnation) return observation.record.dead === true;
    return observation?.past.includes(incarnation) === true;
  }

  /**
   * Whether the incarnation has certainly stopped serving. That holds if it deleted its own record, or if
   * another incarnation replaced it, which requires its process to have ended or been fenced. A death record,
   * or the deletion of one, doesn't prove it.
   */
  hasEnded({ id, incarnation }: PeerIdentity): boolean {
    const observation = this.#byId.get(id);
    if (observation === undefined || !observation.past.includes(incarnation)) return false;
    return observation.record?.incarnation !== incarnation && observation.deletedDeathOf !== incarnation;
  }

  /**
   * Whether the last record seen isn't this incarnation's. That record may predate the incarnation, because
   * the watch can lag behind the map. An attempt to declare it dead resolves the doubt.
   */
  seemsGone({ id, incarnation }: PeerIdentity): boolean {
    const observation = this.#byId.get(id);
    if (observation === undefined || observation.isUnreadable === true) return false;
    return observation.record?.incarnation !== incarnation;
  }

  /**
   * Whether the member was leaving and its record is deleted. That is all that a node sees of members that stopped
   * before it started. The deletion may be stale, as in {@link seemsGone}.
   */
  seemsToHaveLeft({ id, incarnation, leaving }: Member): boolean {
    const observation = this.#byId.get(id);
    if (!leaving || observation === undefined || observation.isUnreadable === true) return false;
    return (
      observation.record === undefined &&
      observation.revision > 0 &&
      observation.deletedDeathOf !== incarnation
    );
  }

  /** Records that the incarnation's record has been superseded. */
  markSuperseded({ id, incarnation }: PeerIdentity): void {
    const observation = this.#byId.get(id);
    if (observation === undefined || observation.record?.incarnation === incarnation) return;
    this.#byId.set(id, { ...observation, past: [...observation.past, incarnation].slice(-pastMax) });
    this.#options.changed();
  }

  /**
   * Called when the store has lost its records. Keeps what is known about the members, and gives each a full
   * lease to rewrite its record.
   */
  lost(): void {
    this.#hasLost = true;
    const seenAtMs = this.#options.runtime.monotonicMs();
    for (const [id, observation] of this.#byId) this.#byId.set(id, { ...observation, revision: 0, seenAtMs });
  }

  /**
   * Forgets the ids whose deletion was seen at least `ms` ago, unless `isNamed`, and returns their deletion
   * markers in the store. Clients with unique ids would otherwise accumulate.
   */
  forget(ms: number, isNamed: (id: string) => boolean): { key: string; revision: number }[] {
    const nowMs = this.#options.runtime.monotonicMs();
    const forgotten: { key: string; revision: number }[] = [];
    for (const [key, { record, revision, seenAtMs, isUnreadable }] of this.#byId) {
      if (record !== undefined || isUnreadable === true || nowMs - seenAtMs < ms || isNamed(key)) continue;
      this.#byId.delete(key);
      if (revision > 0) forgotten.push({ key, revision });
    }
    return forgotten;
  }

  observe(change: Change): void {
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
      this.#markUnreadable(change);
      return;
    }
    if (!isClient(record)) this.longestLeaseMs = Math.max(this.longestLeaseMs, record?.leaseMs ?? 0);
    if (known !== undefined && record !== undefined && this.#isResurrection(known, record)) {
      this.#byId.set(change.key, { ...known, revision: change.revision });
      return;
    }
    const before = known?.record;
    const past = [...(known?.past ?? [])];
    if (before !== undefined && before.incarnation !== record?.incarnation) past.push(before.incarnation);
    let deletedDeathOf = "";
    if (record === undefined)
      deletedDeathOf = before?.dead === true ? before.incarnation : (known?.deletedDeathOf ?? "");
    this.#byId.set(change.key, {
      record,
      value: change.value,
      revision: change.revision,
      seenAtMs: this.#options.runtime.monotonicMs(),
      past: past.slice(-pastMax),
      lastRecord: record ?? known?.lastRecord,
      deletedDeathOf,
    });
    const firstSeenGone = known === undefined && record === undefined;
    if (!firstSeenGone && haveSameContent(before, record)) return;
    // A client may replace a member under the same id, or vice versa.
    const seen = [before, record].filter((one) => one !== undefined);
    if (seen.some(isClient)) this.#options.clientsChanged();
    if (seen.length === 0 || !seen.every(isClient)) this.#options.changed();
  }

  /** Remembers the revision of an unreadable record, which the next renewal or death record must overwrite. */
  #markUnreadable({ key, revision }: Change): void {
    const seenAtMs = this.#options.runtime.monotonicMs();
    const known = this.#byId.get(key) ?? { record: undefined, seenAtMs, past: [], deletedDeathOf: "" };
    this.#byId.set(key, { ...known, revision, isUnreadable: true });
  }

  /**
   * Detects a dead incarnation that has rewritten its record because the store lost its death record. It must
   * stay dead, since its partitions have been reassigned. It learns of its death from the map.
   */
  #isResurrection(known: SeenRecord, { incarnation, dead }: MemberRecord): boolean {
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

/** Whether two records agree in all fields whose changes are reported to listeners. */
function haveSameContent(a: MemberRecord | undefined, b: MemberRecord | undefined): boolean {
  if (a === b || a === undefined || b === undefined) return a === b;
  return (
    a.incarnation === b.incarnation &&
    a.leaving === b.leaving &&
    a.dead === b.dead &&
    JSON.stringify([a.unreachable ?? [], a.cut?.unreachable, a.refusals ?? [], a.about]) ===
      JSON.stringify([b.unreachable ?? [], b.cut?.unreachable, b.refusals ?? [], b.about])
  );
}

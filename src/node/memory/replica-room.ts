/**
 * Admits a replica sync only if the entries that this node can't evict still fit afterwards: all entries with
 * `--eviction none`, otherwise the exempt ones. Without this check, the survivors of a failure rebuild every
 * replica and run out of memory. The one exception is the last copy of a partition whose holders are leaving,
 * which would be lost. That copy may exceed the memory limit, but must still fit in the process's container:
 * a node that is killed for its memory loses its own partitions too.
 */
import type { Runtime, Timer } from "../../base/runtime.ts";
import {
  holdersOf,
  holds,
  memberOf,
  namedIn,
  type PartitionMap,
} from "../../ring/partition-map/partition-map.ts";
import type { Ring } from "../../ring/ring.ts";
import type { PartitionStore } from "../../storage/partition-store.ts";
import type { Log } from "../../telemetry/log.ts";
import type { Stores } from "../partition/stores.ts";
import type { SyncAdmission } from "../replication/replicas.ts";
import type { ReplicaSize } from "../replication/transfer-wire.ts";

/**
 * A node may pass its limit by this share for a missing replica, though not for a mere move. Partitions differ in
 * size, so a full cluster would otherwise not regain all its replicas after a restart.
 */
const overshootShare = 1 / 16;
/**
 * The allowance applies only while the node is less than this share over its limit, which writes in flight
 * can cause.
 */
const overshootFromShare = 1 / 50;
/** Exempt entries are counted without the overhead of their blocks, and the rest of the cache needs a little memory too. */
const exemptShareMax = 7 / 8;
/** A replica that is already in memory, as after a restart, may grow by this share even on a full node. */
const rejoinGrowthShare = 1 / 16;
/** A reservation ends when its sync has been silent for this long. */
const reservationMs = 10_000;
/** A refusal that isn't repeated is forgotten, because the partition may have shrunk. */
const refusalMs = 60_000;
/** A last copy is refused for this long, so that the coordinator can choose a member with room. */
const redirectMs = 500;
/** Container memory that must stay free for buffers and garbage when a last copy is accepted. */
const spareBytesMin = 64 * 1024 * 1024;
const reviewEveryMs = 100;
const announcedMax = 64;

export interface ReplicaRoomOptions {
  readonly ring: Pick<Ring, "map" | "nodeId" | "announceRefused">;
  readonly runtime: Runtime;
  readonly log: Log;
  readonly stores: Stores;
  /** How much the process can grow before it reaches the limit of its container or machine. */
  spareBytes(): number;
  /** The replica of the partition that this node has, complete or not. */
  storeOf(partition: number): PartitionStore | undefined;
}

/** Here and below, sizes count only what can't be evicted. */
interface Reservation {
  readonly sizeBytes: number;
  readonly isLastCopy: boolean;
  untilMs: number;
}

interface Refusal {
  readonly sizeBytes: number;
  readonly sinceMs: number;
  readonly untilMs: number;
  /** The size at which a sync was aborted. Until `untilMs`, it overrides a smaller or missing figure from the owner. */
  readonly aborted: { readonly sizeBytes: number; readonly untilMs: number } | undefined;
}

export class ReplicaRoom implements SyncAdmission {
  readonly #options: ReplicaRoomOptions;
  readonly #reservations = new Map<number, Reservation>();
  readonly #refusals = new Map<number, Refusal>();
  #announced = "";
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(options: ReplicaRoomOptions) {
    this.#options = options;
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  /** The memory used by entries that can't be evicted. */
  get usedBytes(): number {
    const { memory } = this.#options.stores;
    return this.#evicts ? memory.exemptBytes : memory.costBytes;
  }

  /** The refused partitions that are still assigned to this node, and the memory that they need. */
  get missing(): { partitions: number; sizeBytes: number } {
    const assigned = [...this.#refusals].filter(([partition]) => this.#isAwaited(partition));
    const sizeBytes = assigned.reduce((sum, [, refusal]) => sum + refusal.sizeBytes, 0);
    return { partitions: assigned.length, sizeBytes };
  }

  admits(partition: number, size?: ReplicaSize): boolean {
    const nowMs = this.#options.runtime.monotonicMs();
    if (size === undefined && (this.#reservations.get(partition)?.untilMs ?? 0) > nowMs) return true;
    this.#reservations.delete(partition);
    const refusal = this.#refusals.get(partition);
    const aborted = (refusal?.aborted?.untilMs ?? 0) > nowMs ? refusal?.aborted : undefined;
    const sizeBytes = Math.max(this.#reportedBytes(partition, size), aborted?.sizeBytes ?? 0);
    const committedBytes = this.#committedBytes();
    const isLastCopy =
      this.#isLastCopy(partition) &&
      nowMs >= (refusal?.sinceMs ?? nowMs) + redirectMs &&
      this.#canGrow(committedBytes - this.usedBytes + sizeBytes);
    if (!isLastCopy && !this.#fits(partition, sizeBytes, committedBytes)) {
      this.#refuse(partition, sizeBytes, aborted);
      return false;
    }
    this.#refusals.delete(partition);
    this.#reservations.set(partition, { sizeBytes, isLastCopy, untilMs: nowMs + reservationMs });
    return true;
  }

  /** The owner's figure may be outdated, and writes may have taken the reserved memory. */
  mayContinue(partition: number): boolean {
    const nowMs = this.#options.runtime.monotonicMs();
    const reservation = this.#reservations.get(partition);
    if (reservation !== undefined) reservation.untilMs = nowMs + reservationMs;
    if (this.usedBytes <= this.#ceilingBytes) return true;
    const sizeBytes = this.#heldBytes(partition);
    const isLastCopy = reservation?.isLastCopy === true || this.#isLastCopy(partition);
    if (sizeBytes === 0 || (isLastCopy && this.#canGrow(0))) return true;
    this.#reservations.delete(partition);
    this.#refuse(partition, sizeBytes, { sizeBytes, untilMs: nowMs + refusalMs });
    return false;
  }

  completed(partition: number): void {
    this.#reservations.delete(partition);
  }

  get #evicts(): boolean {
    return this.#options.stores.eviction !== "none";
  }

  get #limitBytes(): number {
    return this.#options.stores.memory.limitBytes * (this.#evicts ? exemptShareMax : 1);
  }

  get #ceilingBytes(): number {
    return this.#limitBytes * (1 + overshootShare);
  }

  /** Without a figure from the owner, a sync may begin wherever there is any room. */
  #reportedBytes(partition: number, size: ReplicaSize | undefined): number {
    if (this.#evicts) return size?.exemptBytes ?? 0;
    return size?.sizeBytes ?? Math.max(this.#heldBytes(partition), 1);
  }

  #heldBytes(partition: number): number {
    const store = this.#options.storeOf(partition);
    return (this.#evicts ? store?.exemptBytes : store?.replicaBytes) ?? 0;
  }

  /** The memory in use, plus what the admitted syncs will still add. */
  #committedBytes(): number {
    const nowMs = this.#options.runtime.monotonicMs();
    let sumBytes = this.usedBytes;
    for (const [partition, { sizeBytes, untilMs }] of this.#reservations) {
      if (untilMs <= nowMs) this.#reservations.delete(partition);
      else sumBytes += Math.max(sizeBytes - this.#heldBytes(partition), 0);
    }
    return sumBytes;
  }

  #fits(partition: number, sizeBytes: number, committedBytes: number): boolean {
    const heldBytes = this.#heldBytes(partition);
    const growthBytes = sizeBytes - heldBytes;
    if (growthBytes <= heldBytes * rejoinGrowthShare) return true;
    const mayOvershoot =
      committedBytes < this.#limitBytes * (1 + overshootFromShare) && this.#lacksCopies(partition);
    return committedBytes + growthBytes <= (mayOvershoot ? this.#ceilingBytes : this.#limitBytes);
  }

  #canGrow(bytes: number): boolean {
    return bytes + spareBytesMin <= this.#options.spareBytes();
  }

  #lacksCopies(partition: number): boolean {
    const { map } = this.#options.ring;
    return stayingCopies(map, partition) <= (map.assignments[partition]?.wanted.length ?? 0);
  }

  #isLastCopy(partition: number): boolean {
    const { map, nodeId } = this.#options.ring;
    return map.assignments[partition]?.incoming === nodeId && stayingCopies(map, partition) === 0;
  }

  #isAwaited(partition: number): boolean {
    const { map, nodeId } = this.#options.ring;
    const assignment = map.assignments[partition];
    return assignment !== undefined && namedIn(assignment, nodeId) && !holds(assignment, nodeId);
  }

  #refuse(partition: number, sizeBytes: number, aborted: Refusal["aborted"]): void {
    const { log, runtime, stores } = this.#options;
    if (this.#refusals.size === 0 && this.#announced === "") {
      log.warn(
        { event: "replica-refused", partition, bytes: sizeBytes, maxMemoryBytes: stores.memory.limitBytes },
        `no room for a replica of partition ${partition}: replicas that exceed --max-memory are refused`,
      );
    }
    const nowMs = runtime.monotonicMs();
    const sinceMs = this.#refusals.get(partition)?.sinceMs ?? nowMs;
    this.#refusals.set(partition, { sizeBytes, sinceMs, untilMs: nowMs + refusalMs, aborted });
    this.#scheduleReview();
  }

  #scheduleReview(): void {
    if (this.#isClosed) return;
    this.#timer ??= this.#options.runtime.after(reviewEveryMs, () => {
      this.#timer = undefined;
      this.#review();
      if (this.#refusals.size > 0) this.#scheduleReview();
    });
  }

  /** Withdraws the refusals that would not be repeated, and announces the others. */
  #review(): void {
    const { ring, runtime } = this.#options;
    const nowMs = runtime.monotonicMs();
    const committedBytes = this.#committedBytes();
    for (const [partition, { sizeBytes, untilMs }] of this.#refusals) {
      if (untilMs <= nowMs || this.#fits(partition, sizeBytes, committedBytes))
        this.#refusals.delete(partition);
    }
    const announced = [...this.#refusals.keys()]
      .sort((a, b) => Number(this.#isAwaited(b)) - Number(this.#isAwaited(a)))
      .slice(0, announcedMax)
      .sort((a, b) => a - b);
    if (announced.join() === this.#announced) return;
    this.#announced = announced.join();
    ring.announceRefused(announced);
  }
}

function stayingCopies(map: PartitionMap, partition: number): number {
  const assignment = map.assignments[partition];
  const holders = assignment === undefined ? [] : holdersOf(assignment).map((id) => memberOf(map, id));
  return holders.filter((member) => member?.dead === "" && !member.leaving).length;
}

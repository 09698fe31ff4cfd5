/** Tracks near-cache entries for a node on its own thread, through the `ValidityTable`. */
import { type Runtime, settledWithin } from "../../../base/runtime.ts";
import type { Request } from "../../../engine/keyspace/operation.ts";
import { selectorsOf } from "../../../engine/keyspace/selectors.ts";
import { changesValue, furtherKeysOf } from "../../../engine/operations/execute.ts";
import { hashInPlace } from "../../../node/near/near-wire.ts";
import { hitReportEveryMs, sharedRenewalMs } from "../../../node/protocol/leases.ts";
import { hashOf, libraryCaller } from "../../../node/routing/key-order.ts";
import { type Span, spanOf } from "../../../storage/span.ts";
import type { ReuseCounts } from "../../near/near-admission.ts";
import { EntryState, type NearTracker, type PendingRead, type Validity } from "../../near/near-tracker.ts";
import { PendingInvalidations } from "../../near/pending-invalidations.ts";
import type { Usage } from "../shared/messages.ts";
import { type Stamp, stampMsMax } from "../shared/validity-layout.ts";
import type { ValidityTable } from "./validity-table.ts";

/** The number of hash slots for pending writes. A write suspends the entries of all keys in its slot. */
const writeSlots = 65_536;
/** Covers a thread that hangs or is being replaced. The reads then take the ordinary path, which has a deadline. */
const renewalWaitMsMax = 2_000;
const hitsPerReportMax = 65_536;
/** A placeholder, which the node's thread replaces with the real reader session. */
const anySession = 0;

export class ThreadTracker implements NearTracker, ReuseCounts {
  /** Undefined while there is no node, or the cluster doesn't support this near cache. */
  table: ValidityTable | undefined;
  reused = 0;
  /** The number of unanswered writes, in total and by slot. */
  writeCount = 0;
  readonly writes: Uint32Array = new Uint32Array(writeSlots);
  readonly pending: PendingInvalidations = new PendingInvalidations();
  readonly #runtime: Runtime;
  readonly onUse: () => void;
  #hits = { partitions: [] as number[], hashes: [] as number[] };

  readonly #renew: (partition: number) => Promise<void>;
  /** By partition. */
  readonly #renewals = new Map<number, { readonly askedAtMs: number; readonly ended: Promise<void> }>();

  /** `onUse` is called after each hit. `renew` asks the node's thread to renew the lease for a partition's entries. */
  constructor(runtime: Runtime, onUse: () => void, renew: (partition: number) => Promise<void>) {
    this.#renew = renew;
    this.#runtime = runtime;
    this.onUse = onUse;
  }

  get isOn(): boolean {
    return this.table !== undefined;
  }

  /** Reads the clock every time, because the node's thread acknowledges writes even while this thread is busy. */
  get peekMs(): number {
    return this.#runtime.monotonicMs();
  }

  get invalidations(): number {
    return this.table?.invalidations ?? 0;
  }

  beginRead(key: Buffer): PendingRead | undefined {
    const { table } = this;
    if (table === undefined) return undefined;
    const askedAtMs = this.#runtime.monotonicMs();
    return {
      askedAtMs,
      session: anySession,
      // If the thread has been replaced, the stamp may belong to either table.
      validityOf: ({ stamp, place, tags }) =>
        stamp === undefined || table !== this.table
          ? undefined
          : new StampedValidity(
              this,
              table,
              stamp as Stamp,
              hashInPlace(place!),
              writeSlotOf(spanOf(key)),
              selectorsOf(key, tags),
              askedAtMs,
            ),
    };
  }

  /**
   * Suspends the entries that the request may change, so that no hit overtakes it. Call it with 1 before the request is
   * sent, and with -1 when it has been answered.
   */
  countRequest(request: Request, change: 1 | -1): void {
    if (!changesValue(request)) return;
    if (request.keys.length === 0) this.pending.count(request, change);
    else this.#countWrite(request.keys[0]!, change);
    for (const key of furtherKeysOf(request)) this.#countWrite(key, change);
  }

  #countWrite(key: Span, change: 1 | -1): void {
    this.writeCount += change;
    this.writes[writeSlotOf(key)]! += change;
  }

  /** Reads share a recent renewal, whose lease will reach beyond their start. */
  whenLeased(partition: number): Promise<void> {
    const askedAtMs = this.#runtime.monotonicMs();
    const running = this.#renewals.get(partition);
    if (running !== undefined && askedAtMs - running.askedAtMs < sharedRenewalMs) return running.ended;
    const forget = (): void => void this.#renewals.delete(partition);
    const ended = settledWithin(this.#runtime, this.#renew(partition), renewalWaitMsMax).then(forget);
    this.#renewals.set(partition, { askedAtMs, ended });
    return ended;
  }

  /** Adds a hit to the next report, and returns false if that is full. */
  report(partition: number, hash: number): boolean {
    if (this.#hits.hashes.length === hitsPerReportMax) return false;
    this.#hits.partitions.push(partition);
    this.#hits.hashes.push(hash);
    this.table?.markHit(hash);
    return true;
  }

  takeUsed(): Pick<Usage, "partitions" | "hashes"> {
    const used = this.#hits;
    this.#hits = { partitions: [], hashes: [] };
    return used;
  }
}

function writeSlotOf(key: Span): number {
  return hashOf(key, libraryCaller) % writeSlots;
}

class StampedValidity implements Validity {
  readonly #tracker: ThreadTracker;
  readonly #table: ValidityTable;
  readonly #bucket: number;
  readonly #bucketGeneration: number;
  readonly #partition: number;
  readonly #partitionGeneration: number;
  readonly #hash: number;
  readonly #slot: number;
  readonly selectors: readonly number[];
  readonly #endsAtMs: number;
  #reportedAtMs = Number.NEGATIVE_INFINITY;

  constructor(
    tracker: ThreadTracker,
    table: ValidityTable,
    stamp: Stamp,
    hash: number,
    slot: number,
    selectors: readonly number[],
    askedAtMs: number,
  ) {
    this.#tracker = tracker;
    this.#table = table;
    [this.#bucket, this.#bucketGeneration, this.#partition, this.#partitionGeneration] = stamp;
    this.#hash = hash;
    this.#slot = slot;
    this.selectors = selectors;
    this.#endsAtMs = askedAtMs + stampMsMax;
  }

  stateAt(nowMs: number): EntryState {
    if (nowMs >= this.#endsAtMs) return EntryState.dropped;
    const { pending, writeCount, writes } = this.#tracker;
    const hasPendingWrite = (writeCount > 0 && writes[this.#slot]! > 0) || pending.mayAffect(this.selectors);
    if (hasPendingWrite) return EntryState.suspended;
    return this.#table.stateOf(
      this.#bucket,
      this.#bucketGeneration,
      this.#partition,
      this.#partitionGeneration,
      nowMs,
    );
  }

  whenLeased(): Promise<void> {
    return this.#tracker.whenLeased(this.#partition);
  }

  recordHit(nowMs: number): void {
    if (this.#reportedAtMs === Number.NEGATIVE_INFINITY) this.#tracker.reused++;
    this.#tracker.onUse();
    const isDue = nowMs - this.#reportedAtMs >= hitReportEveryMs;
    if (isDue && this.#tracker.report(this.#partition, this.#hash)) this.#reportedAtMs = nowMs;
  }
}

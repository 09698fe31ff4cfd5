/** Tracks near-cache entries for a node on the application's thread, by asking its `NearReader`. */
import type { Runtime } from "../../base/runtime.ts";
import { selectorsOf } from "../../engine/keyspace/selectors.ts";
import type { EntryValidity, NearReader, Source } from "../../node/near/near-reader.ts";
import { hashInPlace, trackedBucketsMax } from "../../node/near/near-wire.ts";
import { hitReportEveryMs } from "../../node/protocol/leases.ts";
import { EntryState, type NearTracker, type PendingRead, type Validity } from "./near-tracker.ts";
import type { PendingInvalidations } from "./pending-invalidations.ts";

export class DirectTracker implements NearTracker {
  readonly #reader: NearReader;
  readonly #runtime: Runtime;
  readonly #pending: PendingInvalidations;

  constructor(reader: NearReader, runtime: Runtime, pending: PendingInvalidations) {
    this.#pending = pending;
    this.#reader = reader;
    this.#runtime = runtime;
  }

  get isOn(): boolean {
    return this.#reader.isOn;
  }

  get peekMs(): number {
    return this.#reader.callbackMs;
  }

  beginRead(key: Buffer, isRead: boolean): PendingRead | undefined {
    const reader = this.#reader;
    const partition = reader.partitionOf(key);
    const askedAtMs = this.#runtime.monotonicMs();
    const tracked = isRead ? reader.neighbours?.trackAtReplica(partition, key, askedAtMs) : undefined;
    const source = tracked?.source ?? reader.sourceOf(partition);
    if (source === undefined) return undefined;
    const order = reader.neighbours?.orderOf(key) ?? 0;
    const askedAt = reader.now;
    return {
      askedAtMs,
      session: tracked === undefined ? source.session : undefined,
      validityOf: ({ place = tracked?.place, tags }) => {
        if (place === undefined) return undefined;
        const entry = { source, partition, bucket: place, requestedAt: askedAt };
        return new DirectValidity(reader, this.#pending, entry, order, selectorsOf(key, tags));
      },
    };
  }
}

class DirectValidity implements Validity, EntryValidity {
  readonly source: Source;
  readonly partition: number;
  readonly bucket: number;
  readonly requestedAt: number;
  readonly #reader: NearReader;
  readonly #pending: PendingInvalidations;
  readonly selectors: readonly number[];
  /** See `NearNeighbours.orderOf`. */
  readonly #order: number;
  readonly #hash: number | undefined;
  #reportedAtMs = Number.NEGATIVE_INFINITY;

  constructor(
    reader: NearReader,
    pending: PendingInvalidations,
    { source, partition, bucket, requestedAt }: EntryValidity,
    order: number,
    selectors: readonly number[],
  ) {
    this.source = source;
    this.partition = partition;
    // `| 0` lets V8 store the bucket as a small integer, which keeps hits fast.
    this.bucket = (bucket % trackedBucketsMax) | 0;
    this.#hash = hashInPlace(bucket);
    this.requestedAt = requestedAt;
    this.#reader = reader;
    this.#pending = pending;
    this.#order = order;
    this.selectors = selectors;
  }

  stateAt(nowMs: number): EntryState {
    const reader = this.#reader;
    if (reader.isValid(this, nowMs)) {
      const hasPendingWrite =
        reader.neighbours?.hasEarlier(this.partition, this.#order) === true ||
        this.#pending.mayAffect(this.selectors);
      return hasPendingWrite ? EntryState.suspended : EntryState.valid;
    }
    if (reader.isOverwritten(this)) return EntryState.overwritten;
    return reader.isInvalidated(this) ? EntryState.dropped : EntryState.suspended;
  }

  recordHit(nowMs: number): void {
    const { source } = this;
    this.#reader.hits++;
    source.usedAtMs = nowMs;
    if (nowMs - this.#reportedAtMs < hitReportEveryMs) return;
    this.#reportedAtMs = nowMs;
    if (this.#hash !== undefined) this.#reader.reportHit(source, this.partition, this.#hash);
  }
}

/** Tracks near-cache entries for a node on the application's thread, by asking its `NearReader`. */
import type { Runtime } from "../../base/runtime.ts";
import { selectorsOf } from "../../engine/keyspace/selectors.ts";
import type { EntryValidity, NearReader } from "../../node/near/near-reader.ts";
import { hashInPlace, trackedBucketsMax } from "../../node/near/near-wire.ts";
import type { Source } from "../../node/near/owner-session.ts";
import { hitReportEveryMs } from "../../node/protocol/leases.ts";
import type { NearNeighbours } from "../../node/routing/near-neighbours.ts";
import { EntryState, type NearTracker, type PendingRead, type Validity } from "./near-tracker.ts";
import type { PendingInvalidations } from "./pending-invalidations.ts";

export interface TrackerContext {
  readonly reader: NearReader;
  readonly neighbours: NearNeighbours;
  readonly runtime: Runtime;
  readonly pending: PendingInvalidations;
}

export class DirectTracker implements NearTracker {
  readonly isOn = true;
  readonly #context: TrackerContext;

  constructor(context: TrackerContext) {
    this.#context = context;
  }

  get peekMs(): number {
    return this.#context.reader.callbackMs;
  }

  beginRead(key: Buffer, isRead: boolean): PendingRead | undefined {
    const { reader, neighbours, runtime } = this.#context;
    const partition = reader.partitionOf(key);
    const askedAtMs = runtime.monotonicMs();
    const tracked = isRead ? neighbours.trackAtReplica(partition, key, askedAtMs) : undefined;
    const source = tracked?.source ?? reader.sourceOf(partition);
    if (source === undefined) return undefined;
    const order = neighbours.orderOf(key);
    const askedAt = reader.now;
    return {
      askedAtMs,
      session: tracked === undefined ? source.session : undefined,
      validityOf: ({ place = tracked?.place, tags }) => {
        if (place === undefined) return undefined;
        const entry = { source, partition, bucket: place, requestedAt: askedAt };
        return new DirectValidity(this.#context, entry, order, selectorsOf(key, tags));
      },
    };
  }
}

class DirectValidity implements Validity, EntryValidity {
  readonly source: Source;
  readonly partition: number;
  readonly bucket: number;
  readonly requestedAt: number;
  readonly #context: TrackerContext;
  readonly selectors: readonly number[];
  /** See `NearNeighbours.orderOf`. */
  readonly #order: number;
  readonly #hash: number;
  #reportedAtMs = Number.NEGATIVE_INFINITY;

  constructor(
    context: TrackerContext,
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
    this.#context = context;
    this.#order = order;
    this.selectors = selectors;
  }

  stateAt(nowMs: number): EntryState {
    const { reader, neighbours, pending } = this.#context;
    if (reader.isInvalidated(this))
      return reader.isOverwritten(this) ? EntryState.overwritten : EntryState.dropped;
    if (neighbours.hasEarlier(this.partition, this.#order) || pending.mayAffect(this.selectors))
      return EntryState.suspended;
    return nowMs < this.source.leaseEndsAtMs ? EntryState.valid : EntryState.lapsed;
  }

  whenLeased(): Promise<void> {
    return this.#context.reader.whenLeased(this.source);
  }

  recordHit(nowMs: number): void {
    const { source } = this;
    this.#context.reader.hits++;
    source.usedAtMs = nowMs;
    if (nowMs - this.#reportedAtMs < hitReportEveryMs) return;
    this.#reportedAtMs = nowMs;
    this.#context.reader.reportHit(source, this.partition, this.#hash);
  }
}

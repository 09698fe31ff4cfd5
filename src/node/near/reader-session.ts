/** An owner's state for one near cache: the end of its lease and its unacknowledged invalidations. */
import { microtask, type Runtime, type Timer, untilCheck } from "../../base/runtime.ts";
import { driftFactor } from "../protocol/leases.ts";
import type { Gate } from "./gate.ts";

/** A reader that takes longer to acknowledge an invalidation gets no new lease until it does. */
const confirmMsMax = 50;

/** A partition's view of a reader that caches its entries. */
export interface ReaderSession {
  /** The reader has no usable entries left, so writes don't wait for it. */
  readonly isOver: boolean;
  /** The partitions that track this session. They forget it when it ends. */
  readonly knownTo: Set<{ forget(session: ReaderSession): void }>;
  /**
   * Invalidates a bucket. Keeps the gate closed until the reader acknowledges, unless writes don't wait for
   * this reader.
   */
  drop(bucket: number, gate: Gate): void;
}

export interface RemoteSessionOptions {
  readonly runtime: Runtime;
  /** Writes don't wait for this reader. */
  readonly isEventual: boolean;
  /** Sends invalidations to the reader, and resolves when it has acknowledged them. */
  sendInvalidations(buckets: readonly number[]): Promise<unknown>;
  /** The lease has expired with invalidations unacknowledged. Called once per lease. */
  lapsed(): void;
  ended(): void;
}

/** One invalidation message. */
interface Notice {
  readonly sentAtMs: number;
  /** Undefined once the writes have been answered, which needs no acknowledgement if the lease has expired. */
  gates: readonly Gate[] | undefined;
}

/** A reader on another node. */
export class RemoteSession implements ReaderSession {
  readonly knownTo: ReaderSession["knownTo"] = new Set();
  readonly #options: RemoteSessionOptions;
  /** When the reader's latest lease has certainly expired, allowing for clock drift. */
  #leaseEndsAtMs: number;
  #buckets: number[] = [];
  #gates: Gate[] = [];
  /** In the order in which they were sent. */
  readonly #unconfirmed = new Set<Notice>();
  #timer: Timer | undefined;
  #lapsedAtMs: number | undefined;
  #hasFailed = false;
  #isOver = false;

  constructor(options: RemoteSessionOptions) {
    this.#options = options;
    this.#leaseEndsAtMs = options.runtime.monotonicMs();
  }

  get isOver(): boolean {
    return this.#isOver;
  }

  /** Whether the lease expired more than `forMs` ago. */
  isIdle(forMs: number): boolean {
    return this.#options.runtime.monotonicMs() - this.#leaseEndsAtMs > forMs;
  }

  /** Extends the lease. Returns false if an acknowledgement is overdue. */
  grant(leaseMs: number): boolean {
    const nowMs = this.#options.runtime.monotonicMs();
    const [oldest] = this.#unconfirmed;
    if (oldest !== undefined && nowMs - oldest.sentAtMs > confirmMsMax) return false;
    this.#leaseEndsAtMs = Math.max(this.#leaseEndsAtMs, nowMs + leaseMs * driftFactor);
    // The reader may still have a value whose write was answered. Writes now wait for it again, so its next renewal can succeed.
    return oldest === undefined || oldest.gates !== undefined;
  }

  drop(bucket: number, gate: Gate): void {
    const { isEventual } = this.#options;
    if (!isEventual) {
      gate.add();
      this.#gates.push(gate);
    }
    this.#buckets.push(bucket);
    if (this.#buckets.length === 1) microtask(() => this.#send());
  }

  end(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#timer?.cancel();
    const gates = [...this.#gates, ...[...this.#unconfirmed].flatMap((notice) => notice.gates ?? [])];
    this.#gates = [];
    this.#unconfirmed.clear();
    for (const partition of [...this.knownTo]) partition.forget(this);
    this.#options.ended();
    for (const gate of gates) gate.leave();
  }

  /** Sends all invalidations of one tick in one message. */
  #send(): void {
    if (this.#isOver) return;
    const { runtime, sendInvalidations } = this.#options;
    const notice = { sentAtMs: runtime.monotonicMs(), gates: this.#gates };
    const buckets = this.#buckets;
    this.#buckets = [];
    this.#gates = [];
    this.#unconfirmed.add(notice);
    // The invalidation may not have arrived, so the gates stay closed until the lease expires.
    const failed = (): void => {
      this.#hasFailed = true;
      this.#timer ??= this.#watch();
    };
    sendInvalidations(buckets).then(() => this.#confirmed(notice), failed);
    this.#timer ??= this.#watch();
  }

  #confirmed(notice: Notice): void {
    if (this.#unconfirmed.delete(notice)) release(notice);
  }

  #watch(): Timer | undefined {
    if (this.#unconfirmed.size === 0 || this.#isOver) return undefined;
    const { runtime } = this.#options;
    const leftMs = Math.max(this.#leaseEndsAtMs - runtime.monotonicMs(), 0) + 1;
    return runtime.after(untilCheck(runtime, leftMs), () => {
      this.#timer = undefined;
      if (runtime.monotonicMs() < this.#leaseEndsAtMs) this.#timer = this.#watch();
      else if (this.#unconfirmed.size > 0) this.#lapse();
    });
  }

  /**
   * Releases the waiting replies. The session ends only if an invalidation has failed: leases also lapse on a saturated
   * machine, where refilling the near cache would add to the load.
   */
  #lapse(): void {
    if (this.#lapsedAtMs !== this.#leaseEndsAtMs) this.#options.lapsed();
    this.#lapsedAtMs = this.#leaseEndsAtMs;
    if (this.#hasFailed) this.end();
    else for (const notice of this.#unconfirmed) release(notice);
  }
}

function release(notice: Notice): void {
  const { gates = [] } = notice;
  notice.gates = undefined;
  for (const gate of gates) gate.leave();
}

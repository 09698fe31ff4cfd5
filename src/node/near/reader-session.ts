/**
 * An owner's state for one near cache: its unacknowledged invalidations, and whether writes wait for them. A session
 * needs no renewal. If the reader doesn't answer, a note through its sponsors suspends the session until it is confirmed
 * again.
 */
import { microtask, type Runtime, type Timer } from "../../base/runtime.ts";
import { noteAfterMs } from "../protocol/leases.ts";
import type { Gate } from "./gate.ts";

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
  /** Resolves when the reader can't use the session without another confirmation, or `isWanted` has become false. */
  suspend(isWanted: () => boolean): Promise<void>;
  /** The session was suspended with invalidations unacknowledged. */
  lapsed(): void;
  ended(): void;
}

/** One invalidation message. */
interface Notice {
  readonly sentAtMs: number;
  /** Undefined once the writes have been answered, which needs no acknowledgement if the session is suspended. */
  gates: readonly Gate[] | undefined;
}

/** A reader on another node. */
export class RemoteSession implements ReaderSession {
  readonly knownTo: ReaderSession["knownTo"] = new Set();
  readonly #options: RemoteSessionOptions;
  #buckets: number[] = [];
  #gates: Gate[] = [];
  /** In the order in which they were sent. */
  readonly #unconfirmed = new Set<Notice>();
  #timer: Timer | undefined;
  /** Set from the note until the next confirmation. */
  #suspension: { isInEffect: boolean } | undefined;
  #hasFailed = false;
  #isOver = false;

  constructor(options: RemoteSessionOptions) {
    this.#options = options;
  }

  get isOver(): boolean {
    return this.#isOver;
  }

  /** Whether the reader may use its entries from now on. If so, a suspension ends. */
  confirm(): boolean {
    if (this.#hasFailed || this.#untilNoteMs() <= 0) return false;
    this.#suspension = undefined;
    this.#watch();
    // The reader may still have a value whose write was answered. Writes now wait for it again, so its next request can succeed.
    const [oldest] = this.#unconfirmed;
    return oldest === undefined || oldest.gates !== undefined;
  }

  drop(bucket: number, gate: Gate): void {
    if (!this.#options.isEventual) {
      gate.add();
      this.#gates.push(gate);
    }
    this.#buckets.push(bucket);
    if (this.#buckets.length === 1) microtask(() => this.#send());
  }

  /** `isAborted`: the reader may still use its entries, so the waiting replies fail. */
  end(isAborted = false): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#suspension = undefined;
    this.#timer?.cancel();
    const gates = [...this.#gates, ...[...this.#unconfirmed].flatMap((notice) => notice.gates ?? [])];
    this.#gates = [];
    this.#unconfirmed.clear();
    for (const partition of [...this.knownTo]) partition.forget(this);
    this.#options.ended();
    for (const gate of gates) gate.leave(isAborted);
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
    // The invalidation may not have arrived, so the session ends as soon as it is suspended.
    const failed = (): void => {
      this.#hasFailed = true;
      this.#releaseIfSuspended();
    };
    sendInvalidations(buckets).then(() => this.#confirmed(notice), failed);
    if (this.#suspension?.isInEffect === true) release(notice);
    else this.#watch();
  }

  #confirmed(notice: Notice): void {
    if (!this.#unconfirmed.delete(notice)) return;
    if (this.#unconfirmed.size === 0) {
      this.#timer?.cancel();
      this.#timer = undefined;
    }
    release(notice);
  }

  #untilNoteMs(): number {
    const [oldest] = this.#unconfirmed;
    if (oldest === undefined) return Number.POSITIVE_INFINITY;
    return oldest.sentAtMs + noteAfterMs - this.#options.runtime.monotonicMs();
  }

  #watch(): void {
    if (this.#timer !== undefined || this.#suspension !== undefined || this.#unconfirmed.size === 0) return;
    const { runtime } = this.#options;
    this.#timer = runtime.after(Math.max(this.#untilNoteMs(), 0) + 1, () => {
      this.#timer = undefined;
      // After a stall of this node, acknowledgements that are ready to be read come first.
      runtime.soon(() => (this.#untilNoteMs() > 0 ? this.#watch() : void this.#suspend()));
    });
  }

  async #suspend(): Promise<void> {
    if (this.#suspension !== undefined) return;
    const suspension = { isInEffect: false };
    this.#suspension = suspension;
    await this.#options.suspend(() => this.#suspension === suspension);
    if (this.#suspension !== suspension) return;
    suspension.isInEffect = true;
    if (this.#unconfirmed.size > 0) this.#options.lapsed();
    this.#releaseIfSuspended();
  }

  /**
   * Releases the waiting replies. The session ends only if an invalidation has failed: readers are also late on a saturated
   * machine, where refilling the near cache would add to the load.
   */
  #releaseIfSuspended(): void {
    if (this.#suspension?.isInEffect !== true) return;
    if (this.#hasFailed) this.end();
    else for (const notice of this.#unconfirmed) release(notice);
  }
}

function release(notice: Notice): void {
  const { gates = [] } = notice;
  notice.gates = undefined;
  for (const gate of gates) gate.leave();
}

/** What an owner knows of one reader: until when its copies hold, and what it has been told to drop and hasn't confirmed. */
import { mutants } from "../../base/mutants.ts";
import { microtask, type Runtime, type Timer } from "../../base/runtime.ts";
import { driftFactor } from "../protocol/leases.ts";
import type { Gate } from "./gate.ts";

/** A reader that takes longer to confirm gets no new lease until it has. */
const confirmMsMax = 50;

/** What a partition needs of one that has copies of its entries. */
export interface ReaderSession {
  /** It has no copies any more, or can't use them: nobody waits for it. */
  readonly isOver: boolean;
  /** Partitions that know it: they forget it when it is over. */
  readonly knownTo: Set<{ forget(session: ReaderSession): void }>;
  /** Has it drop a place. The gate opens once it has, unless nobody waits for it. */
  drop(place: number, gate: Gate): void;
}

export interface RemoteSessionOptions {
  readonly runtime: Runtime;
  /** Nobody waits for it. */
  readonly isEventual: boolean;
  /** Has the reader drop places; resolves once it has. */
  tell(places: readonly number[]): Promise<unknown>;
  /** `isLost`: it hasn't confirmed in time what it was to drop. */
  ended(isLost: boolean): void;
}

/** Places that the reader was told in one message. */
interface Notice {
  readonly sentAtMs: number;
  readonly gates: readonly Gate[];
}

/** A reader on another node. */
export class RemoteSession implements ReaderSession {
  readonly knownTo: ReaderSession["knownTo"] = new Set();
  readonly #options: RemoteSessionOptions;
  /** The last lease that it was given is over then, on its own clock too. */
  #leaseEndsAtMs: number;
  #places: number[] = [];
  #gates: Gate[] = [];
  /** In the order in which they were sent. */
  readonly #unconfirmed = new Set<Notice>();
  #timer: Timer | undefined;
  #isOver = false;

  constructor(options: RemoteSessionOptions) {
    this.#options = options;
    this.#leaseEndsAtMs = options.runtime.monotonicMs();
  }

  get isOver(): boolean {
    return this.#isOver;
  }

  /** Whether it has asked for no lease for so long. */
  isIdle(forMs: number): boolean {
    return this.#options.runtime.monotonicMs() - this.#leaseEndsAtMs > forMs;
  }

  /** Whether it may go on. */
  grant(leaseMs: number): boolean {
    const nowMs = this.#options.runtime.monotonicMs();
    const [oldest] = this.#unconfirmed;
    if (oldest !== undefined && nowMs - oldest.sentAtMs > confirmMsMax) return false;
    this.#leaseEndsAtMs = Math.max(this.#leaseEndsAtMs, nowMs + leaseMs * driftFactor);
    return true;
  }

  drop(place: number, gate: Gate): void {
    const { isEventual } = this.#options;
    if (!isEventual) {
      gate.add();
      this.#gates.push(gate);
    }
    this.#places.push(place);
    if (this.#places.length === 1) microtask(() => this.#send());
  }

  end(isLost = false): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#timer?.cancel();
    const gates = [...this.#gates, ...[...this.#unconfirmed].flatMap((notice) => notice.gates)];
    this.#gates = [];
    this.#unconfirmed.clear();
    for (const partition of [...this.knownTo]) partition.forget(this);
    this.#options.ended(isLost);
    for (const gate of gates) gate.leave();
  }

  /** All that has changed in one turn goes in one message. */
  #send(): void {
    if (this.#isOver) return;
    const { runtime, tell } = this.#options;
    const notice = { sentAtMs: runtime.monotonicMs(), gates: this.#gates };
    const places = this.#places;
    this.#places = [];
    this.#gates = [];
    this.#unconfirmed.add(notice);
    // It may not have been told: then its lease has to run out.
    const failed = (): void => {
      if (mutants.lostIsDropped) this.#confirmed(notice);
    };
    tell(places).then(() => this.#confirmed(notice), failed);
    this.#timer ??= this.#watch();
  }

  #confirmed(notice: Notice): void {
    if (!this.#unconfirmed.delete(notice)) return;
    for (const gate of notice.gates) gate.leave();
  }

  /** Once its lease has run out nobody waits for what it hasn't confirmed; and it has to begin anew. */
  #watch(): Timer | undefined {
    if (this.#unconfirmed.size === 0 || this.#isOver) return undefined;
    const { runtime } = this.#options;
    return runtime.after(Math.max(this.#leaseEndsAtMs - runtime.monotonicMs(), 0) + 1, () => {
      this.#timer = undefined;
      if (this.#unconfirmed.size > 0 && runtime.monotonicMs() >= this.#leaseEndsAtMs) this.end(true);
      else this.#timer = this.#watch();
    });
  }
}

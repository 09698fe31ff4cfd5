/** Delays replies until no near cache holds an older value of the keys that they depend on. */
import { RingcacheError } from "../../base/errors.ts";
import { detached, type Result } from "../../engine/results/result.ts";
import { type AwaitedReplica, beginWait, type Listener } from "../protocol/answers.ts";
import type { Deadlines, Pending } from "../protocol/deadlines.ts";

const abortedMessage = "this node lost the partition before all near caches had dropped the old value";
const lateMessage = "a near cache that has the old value did not respond in time";

/** A countdown latch. It opens when each counted reader has dropped its entries or can no longer use them. */
export class Gate {
  /** The LSN of the earliest write that this gate may hold back. */
  readonly lsn: number;
  /** It was opened although a reader may still have the old value, because this node has stopped being an owner. */
  isAborted = false;
  readonly #opened: () => void;
  #readers = 0;
  readonly #waiting: (() => void)[] = [];
  readonly #dependents: Gate[] = [];

  constructor(opened: () => void, lsn = 0) {
    this.lsn = lsn;
    this.#opened = opened;
  }

  get isOpen(): boolean {
    return this.#readers === 0;
  }

  /** Counts one more reader that is being sent an invalidation. */
  add(): void {
    this.#readers++;
  }

  /** Called when one of those readers no longer has the old value. */
  leave(isAborted = false): void {
    this.isAborted ||= isAborted;
    // Not recursive, because each write behind a hung reader may lengthen a chain of dependents.
    const gates: Gate[] = [this];
    for (const gate of gates) {
      if (--gate.#readers > 0) continue;
      gate.#opened();
      for (const go of gate.#waiting.splice(0)) go();
      for (const dependent of gate.#dependents.splice(0)) {
        dependent.isAborted ||= gate.isAborted;
        gates.push(dependent);
      }
    }
  }

  /** Stays closed at least until `earlier`, a closed gate, has opened. */
  dependOn(earlier: Gate): void {
    this.add();
    earlier.#dependents.push(this);
  }

  wait(go: () => void): void {
    if (this.isOpen) go();
    else this.#waiting.push(go);
  }
}

/** The replies of a partition that wait at its gates. */
export interface GateQueue {
  /** An expired reply counts until its gate opens, because the gate still refers to it. */
  waiting: number;
  readonly deadlines: Deadlines;
}

/** Forwards one request's result once all gates are open, or fails the request at its deadline. */
export class GatedListener implements Listener, Pending {
  /** NaN until the listener has been told that it waits. */
  dueAtMs = Number.NaN;
  place = 0;
  /** Undefined once the request has expired. */
  #listener: Listener | undefined;
  #number = 0;
  readonly #gates: readonly Gate[];
  readonly #queue: GateQueue;

  constructor(listener: Listener, gates: readonly Gate[], queue: GateQueue) {
    this.#queue = queue;
    this.#listener = listener;
    this.#gates = gates;
  }

  waits(number: number, streams: readonly AwaitedReplica[]): number {
    this.dueAtMs = beginWait(this.#listener!, number, streams);
    return this.dueAtMs;
  }

  done(number: number, result: Result): void {
    const gate = this.#gates.find(({ isOpen }) => !isOpen);
    if (gate === undefined) {
      if (!this.#gates.some(({ isAborted }) => isAborted)) this.#listener!.done(number, result);
      else this.failed(number, new RingcacheError("LINK_LOST", abortedMessage, { outcome: "unknown" }));
      return;
    }
    if (Number.isNaN(this.dueAtMs)) this.waits(number, []);
    const own = detached(result);
    this.#number = number;
    this.#queue.waiting++;
    this.#queue.deadlines.add(this);
    gate.wait(() => {
      this.#queue.waiting--;
      this.#queue.deadlines.remove(this);
      if (this.#listener !== undefined) this.done(number, own);
    });
  }

  failed(number: number, error: RingcacheError): void {
    this.#listener!.failed(number, error);
  }

  overdue(): void {
    const listener = this.#listener!;
    this.#listener = undefined;
    this.#queue.deadlines.remove(this);
    listener.failed(
      this.#number,
      new RingcacheError("DEADLINE_EXCEEDED", lateMessage, { outcome: "unknown" }),
    );
  }

  /** A node that closes aborts its gates, which fails their replies. */
  close(): void {}
}

/** Delays replies until no near cache holds an older value of the keys that they depend on. */
import { RingcacheError } from "../../base/errors.ts";
import { detached, type Result } from "../../engine/results/result.ts";
import { type AwaitedReplica, beginWait, type Listener } from "../protocol/answers.ts";

const abortedMessage = "this node lost the partition before all near caches had dropped the old value";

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

/** Forwards one request's result once all gates are open. */
export class GatedListener implements Listener {
  readonly #listener: Listener;
  readonly #gates: readonly Gate[];
  readonly #queue: { waiting: number };
  #hasWaited = false;

  /** `queue` counts the replies that are waiting at a gate. */
  constructor(listener: Listener, gates: readonly Gate[], queue: { waiting: number }) {
    this.#queue = queue;
    this.#listener = listener;
    this.#gates = gates;
  }

  waits(number: number, streams: readonly AwaitedReplica[]): number {
    this.#hasWaited = true;
    return beginWait(this.#listener, number, streams);
  }

  done(number: number, result: Result): void {
    const gate = this.#gates.find(({ isOpen }) => !isOpen);
    if (gate === undefined) {
      if (!this.#gates.some(({ isAborted }) => isAborted)) this.#listener.done(number, result);
      else this.failed(number, new RingcacheError("LINK_LOST", abortedMessage, { outcome: "unknown" }));
      return;
    }
    if (!this.#hasWaited) this.waits(number, []);
    const own = detached(result);
    this.#queue.waiting++;
    gate.wait(() => {
      this.#queue.waiting--;
      this.done(number, own);
    });
  }

  failed(number: number, error: RingcacheError): void {
    this.#listener.failed(number, error);
  }
}

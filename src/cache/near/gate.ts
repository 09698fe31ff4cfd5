/** Answers that wait until nobody has an older copy of what they are about. */
import type { RingcacheError } from "../../base/errors.ts";
import { kept, type Result } from "../keyspace/result.ts";
import type { Answer, AwaitedReplica } from "../protocol/answers.ts";

/** Open once all readers that it counts have dropped their copies, or can't use them any more. */
export class Gate {
  /** It holds back no write before this one. */
  readonly lsn: number;
  readonly #opened: () => void;
  #readers = 0;
  #waiting: (() => void)[] = [];

  constructor(opened: () => void, lsn = 0) {
    this.lsn = lsn;
    this.#opened = opened;
  }

  get isOpen(): boolean {
    return this.#readers === 0;
  }

  /** One more reader is told. */
  add(): void {
    this.#readers++;
  }

  /** One of them has no copy. */
  leave(): void {
    if (--this.#readers > 0) return;
    this.#opened();
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const go of waiting) go();
  }

  wait(go: () => void): void {
    if (this.isOpen) go();
    else this.#waiting.push(go);
  }
}

/** Passes its result on when the gates are open. */
export class GatedAnswer implements Answer {
  readonly #answer: Answer;
  readonly #gates: readonly Gate[];
  readonly #queue: { waiting: number };
  #hasWaited = false;

  /** `queue` counts those that wait. */
  constructor(answer: Answer, gates: readonly Gate[], queue: { waiting: number }) {
    this.#queue = queue;
    this.#answer = answer;
    this.#gates = gates;
  }

  waits(streams: readonly AwaitedReplica[]): number {
    this.#hasWaited = true;
    return this.#answer.waits(streams);
  }

  done(result: Result): void {
    const gate = this.#gates.find(({ isOpen }) => !isOpen);
    if (gate === undefined) {
      this.#answer.done(result);
      return;
    }
    if (!this.#hasWaited) this.waits([]);
    const own = kept(result);
    this.#queue.waiting++;
    gate.wait(() => {
      this.#queue.waiting--;
      this.done(own);
    });
  }

  failed(error: RingcacheError): void {
    this.#answer.failed(error);
  }
}

/**
 * Long work in pieces: all of it together gets about 2 ms in each turn of the event loop, so that everything else goes on meanwhile. Those for
 * whom it is done take turns: whoever asks for much doesn't keep the others waiting. A piece should take a fraction of that.
 */
import type { Runtime } from "./runtime.ts";

const turnMs = 2;

interface Piece {
  readonly work: () => void;
  readonly failed: (thrown: unknown) => void;
}

export class Scheduler {
  readonly #runtime: Runtime;
  /** What waits, by whom it is for; whose turn is next comes first. */
  readonly #pieces = new Map<object, Piece[]>();
  #isRunning = false;
  /** The time of this turn has begun, and the next turn is asked for. */
  #isCounting = false;
  #endMs = 0;

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  /**
   * Carries the piece out after those that wait for the same `owner`: in this turn, if there is time left. One that adds another returns first.
   * `failed`: it has thrown; the others go on.
   */
  run(owner: object, work: () => void, failed: (thrown: unknown) => void): void {
    const waiting = this.#pieces.get(owner);
    if (waiting === undefined) this.#pieces.set(owner, [{ work, failed }]);
    else waiting.push({ work, failed });
    if (this.#isRunning) return;
    if (!this.#isCounting) this.#count();
    this.#work();
  }

  #count(): void {
    this.#isCounting = true;
    this.#endMs = this.#runtime.monotonicMs() + turnMs;
    this.#runtime.soon(this.#nextTurn);
  }

  readonly #nextTurn = (): void => {
    this.#isCounting = false;
    if (this.#pieces.size === 0) return;
    this.#count();
    this.#work();
  };

  #work(): void {
    this.#isRunning = true;
    while (this.#pieces.size > 0 && this.#runtime.monotonicMs() < this.#endMs) {
      const { work, failed } = this.#next();
      try {
        work();
      } catch (thrown) {
        failed(thrown);
      }
    }
    this.#isRunning = false;
  }

  #next(): Piece {
    const [[owner, waiting]] = this.#pieces as Iterable<[object, Piece[]]> as [[object, Piece[]]];
    const piece = waiting.shift()!;
    this.#pieces.delete(owner);
    if (waiting.length > 0) this.#pieces.set(owner, waiting);
    return piece;
  }
}

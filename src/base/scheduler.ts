/**
 * Runs long work in chunks so that it doesn't block the event loop. All chunks share a budget of about 2 ms
 * per tick, and each should take a fraction of that. Owners are served round-robin, so one with a lot of work
 * doesn't starve the others.
 */
import type { Runtime } from "./runtime.ts";

const tickMs = 2;

interface Chunk {
  readonly work: () => void;
  readonly failed: (thrown: unknown) => void;
}

export class Scheduler {
  readonly #runtime: Runtime;
  /** Queued chunks by owner, in round-robin order. */
  readonly #chunks = new Map<object, Chunk[]>();
  #isRunning = false;
  /** Whether this tick's time budget has started and the next tick is scheduled. */
  #hasBudgetStarted = false;
  #endMs = 0;

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  /**
   * Runs a chunk after those already queued for `owner`, in this tick if the budget allows. Chunks never
   * nest: one that adds another returns before the new one starts. If `work` throws, `failed` is called and
   * the other chunks continue.
   */
  run(owner: object, work: () => void, failed: (thrown: unknown) => void): void {
    const waiting = this.#chunks.get(owner);
    if (waiting === undefined) this.#chunks.set(owner, [{ work, failed }]);
    else waiting.push({ work, failed });
    if (this.#isRunning) return;
    if (!this.#hasBudgetStarted) this.#startBudget();
    this.#work();
  }

  #startBudget(): void {
    this.#hasBudgetStarted = true;
    this.#endMs = this.#runtime.monotonicMs() + tickMs;
    this.#runtime.soon(this.#nextTick);
  }

  readonly #nextTick = (): void => {
    this.#hasBudgetStarted = false;
    if (this.#chunks.size === 0) return;
    this.#startBudget();
    this.#work();
  };

  #work(): void {
    this.#isRunning = true;
    while (this.#chunks.size > 0 && this.#runtime.monotonicMs() < this.#endMs) {
      const { work, failed } = this.#next();
      try {
        work();
      } catch (thrown) {
        failed(thrown);
      }
    }
    this.#isRunning = false;
  }

  #next(): Chunk {
    const [[owner, waiting]] = this.#chunks as Iterable<[object, Chunk[]]> as [[object, Chunk[]]];
    const chunk = waiting.shift()!;
    this.#chunks.delete(owner);
    if (waiting.length > 0) this.#chunks.set(owner, waiting);
    return chunk;
  }
}

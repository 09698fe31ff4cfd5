/**
 * Limits the memory of the application's unfinished calls. A loop can start any number of calls before the first one
 * ends, and can't be made to wait, so further calls are refused.
 *
 * The limits are shares of the memory that is free when a burst begins. They therefore follow the container, the heap
 * limit and what the application itself holds.
 */
import { RingcacheError } from "../../base/errors.ts";
import { spareHeapBytes, spareMemoryBytes } from "../../base/machine.ts";
import { keptAlive, type Runtime, sleep } from "../../base/runtime.ts";

const mebibyte = 1024 * 1024;

/** The heap that each of these takes while it is unfinished, without its keys and values. A part is an operation in a batch. */
export const Weight = {
  request: 1_536,
  part: 384,
  held: 3_072,
  call: 1_536,
  load: 8_192,
  waiting: 512,
  encoded: 160,
} as const;

/**
 * How far each kind of work may fill the budget: the unsent values of `setMany`, new calls, the requests of calls that
 * have begun, and work whose refusal would leave a lock, a load or an outdated entry behind.
 */
export const Mark = { batch: 0.75, calls: 1, requests: 1.25, reserve: 1.5 } as const;
export type Mark = (typeof Mark)[keyof typeof Mark];

/** Objects and bytes each have a counterpart: on the node's thread, or in a message to a peer. */
const copies = 2;
/** This much is always allowed, so a chunk of a bulk call fits, and ordinary load never measures the memory. */
const unmeasuredBytes = 24 * mebibyte;
const turnWeightMax = 2 * mebibyte;
const turnRetryMs = 10;

interface Limits {
  readonly heapBytes: number;
  readonly memoryBytes: number;
}

/** The rest is for garbage, for the results of calls, and for the promises that an application chains to refused calls. */
function shareOf(spareBytes: number): number {
  return Math.max(spareBytes / 4, 0.6 * (spareBytes - 128 * mebibyte) - 16 * mebibyte, 0);
}

function measuredLimits(): Limits {
  return {
    heapBytes: Math.max(shareOf(spareHeapBytes()), unmeasuredBytes / copies),
    memoryBytes: Math.max(shareOf(spareMemoryBytes()), unmeasuredBytes),
  };
}

export class CallBudget {
  readonly #runtime: Runtime;
  readonly #measure: () => Limits;
  #heapBytes = 0;
  #memoryBytes = 0;
  /** The state of the present burst. */
  #limits: Limits | undefined;
  #error: RingcacheError | undefined;
  #refusal: Promise<never> | undefined;
  #waitingCount = 0;
  #lastTurnWeight = 0;
  #lastTurn: Promise<void> = Promise.resolve();

  constructor(runtime: Runtime, measure: () => Limits = measuredLimits) {
    this.#runtime = runtime;
    this.#measure = measure;
  }

  isFull(mark: Mark = Mark.calls): boolean {
    if (this.#memoryBytes < unmeasuredBytes) return false;
    this.#limits ??= this.#measure();
    const { heapBytes, memoryBytes } = this.#limits;
    return this.#heapBytes >= mark * heapBytes || this.#memoryBytes >= mark * memoryBytes;
  }

  /** The refused calls of a burst share one error, because an error takes about as much memory as a call. */
  get error(): RingcacheError {
    this.#error ??= new RingcacheError(
      "OVERLOADED",
      "this process has too many unfinished calls for its memory: await some first, or use setMany and getMany",
    );
    return this.#error;
  }

  /** They share its promise too, because Node.js tracks each rejected promise until it has a handler. */
  refusal(): Promise<never> {
    this.#refusal ??= Promise.reject(this.error);
    return this.#refusal;
  }

  isRefusal(promise: Promise<unknown>): boolean {
    return promise === this.#refusal;
  }

  /** `dataBytes` is the size of the keys and values. {@link release} must follow with the same arguments. */
  take(weight: number, dataBytes = 0): void {
    this.#heapBytes += weight;
    this.#memoryBytes += copies * (weight + dataBytes);
  }

  release(weight: number, dataBytes = 0): void {
    this.#heapBytes -= weight;
    this.#memoryBytes -= copies * (weight + dataBytes);
    if (this.#limits === undefined || this.#memoryBytes >= unmeasuredBytes / 2) return;
    this.#limits = undefined;
    this.#error = undefined;
    this.#refusal = undefined;
  }

  /** Counts the work until it settles. */
  track<T>(work: Promise<T>, weight: number, dataBytes = 0): Promise<T> {
    this.take(weight, dataBytes);
    return work.then(
      (value) => {
        this.release(weight, dataBytes);
        return value;
      },
      (error: unknown) => {
        this.release(weight, dataBytes);
        throw error;
      },
    );
  }

  /** Starts and counts a call, unless the budget is full. */
  run<T>(start: () => Promise<T>, weight: number = Weight.call, mark: Mark = Mark.calls): Promise<T> {
    return this.isFull(mark) ? this.refusal() : this.track(start(), weight);
  }

  /**
   * Like {@link run}, for loads, whose factories must answer although the budget is full. Loads then take turns, because
   * a waiting one takes far less memory than a running one. One that may not wait uses the reserve instead.
   */
  runLoad<T>(start: () => Promise<T>, weight: number, mayWait: boolean): Promise<T> {
    if (!mayWait || !this.isFull()) return this.run(start, weight, Mark.reserve);
    const { heapBytes, memoryBytes } = this.#limits ?? this.#measure();
    if (this.#waitingCount * Weight.waiting >= Math.min(heapBytes, memoryBytes)) return this.refusal();
    if (this.#waitingCount++ === 0 || this.#lastTurnWeight >= turnWeightMax) {
      this.#lastTurn = this.#turnAfter(this.#lastTurn);
      this.#lastTurnWeight = 0;
    }
    this.#lastTurnWeight += weight;
    return this.#lastTurn.then(() => {
      this.#waitingCount--;
      return this.track(start(), weight);
    });
  }

  async #turnAfter(previous: Promise<void>): Promise<void> {
    await previous;
    // The loads of the previous turn have started by the next tick.
    await new Promise<void>((resolve) => this.#runtime.soon(resolve));
    while (this.isFull(Mark.requests)) await keptAlive(this.#runtime, sleep(this.#runtime, turnRetryMs));
  }
}

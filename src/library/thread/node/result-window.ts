/**
 * Limits the bytes of results that the application has not read, as when its event loop is blocked. Above the limit,
 * requests wait in their order. The size of a result is unknown until it arrives, so that of a read which is already in
 * flight is discarded, and the read is repeated when there is room.
 */
import { Queue } from "../../../base/queue.ts";
import type { Runtime } from "../../../base/runtime.ts";
import { atomicBatchCode, type Request } from "../../../cache/keyspace/operation.ts";
import { type Result, resultSizeBytes } from "../../../cache/keyspace/result.ts";
import { mayChange } from "../../../cache/operations/execute.ts";
import { hashOf, libraryCaller } from "../../../cache/routing/key-order.ts";
import type { SentRequest } from "../shared/operations-wire.ts";

export const unreadBytesMax: number = 16 * 1024 * 1024;
/** A smaller result takes hardly more memory than its waiting request. */
const discardedBytesMin = 1_024;
/** So that a long queue doesn't delay heartbeats. */
const beginsPerTickMax = 256;
const keySlots = 16_384;

/** One execution of a request. */
export interface Attempt {
  readonly sent: SentRequest;
  /** For a repeated read, the size of its discarded result. Otherwise 0. */
  readonly reservedBytes: number;
  /** For a read, the number of earlier writes that may affect it. */
  readonly writesOfKey: number;
}

export class ResultWindow {
  readonly #runtime: Runtime;
  readonly #execute: (attempt: Attempt) => void;
  /** They precede the waiting requests, which may change their keys. */
  readonly #discarded = new Queue<readonly [sent: SentRequest, sizeBytes: number]>();
  readonly #waiting = new Queue<SentRequest>();
  readonly #writesBySlot = new Uint32Array(keySlots);
  /** Such as invalidations, which count for all keys. */
  #otherWrites = 0;
  #writes = 0;
  /** Unread results, and those that repeated reads will bring. */
  #sizeBytes = 0;
  #state: "limited" | "closing" | "exiting" = "limited";
  #isScheduled = false;

  constructor(runtime: Runtime, execute: (attempt: Attempt) => void) {
    this.#runtime = runtime;
    this.#execute = execute;
  }

  add(sent: SentRequest): void {
    if (this.#isFull || this.#hasQueue) this.#waiting.push(sent);
    else this.#begin(sent, 0);
  }

  /** Ends an attempt, and returns whether its result is to be sent. */
  accepts({ sent, reservedBytes, writesOfKey }: Attempt, result: Result): boolean {
    const { request } = sent;
    if (this.#state === "exiting") return mayChange(request);
    if (reservedBytes > 0) this.release(reservedBytes);
    if (reservedBytes > 0 || !this.#isFull || mayChange(request)) return true;
    const sizeBytes = resultSizeBytes(result);
    // A repeated read must not see a write that the application made after it.
    if (sizeBytes < discardedBytesMin || writesOfKey !== this.#writesOf(request)) return true;
    this.#discarded.push([sent, sizeBytes]);
    return false;
  }

  /** Counts a result that has been sent. */
  take(sizeBytes: number): void {
    this.#sizeBytes += sizeBytes;
  }

  /** The application has read results of this size. */
  release(sizeBytes: number): void {
    this.#sizeBytes -= sizeBytes;
    this.#continueSoon();
  }

  /** Begins all waiting requests, because the node is about to leave. An exiting application has no use for reads. */
  lift(state: "closing" | "exiting"): void {
    if (this.#state !== "exiting") this.#state = state;
    while (this.#hasQueue) this.#beginNext();
  }

  get #isFull(): boolean {
    return this.#sizeBytes >= unreadBytesMax && this.#state === "limited";
  }

  get #hasQueue(): boolean {
    return this.#discarded.length + this.#waiting.length > 0;
  }

  #continueSoon(): void {
    if (this.#isScheduled || this.#isFull || !this.#hasQueue) return;
    this.#isScheduled = true;
    this.#runtime.soon(() => {
      for (let i = 0; i < beginsPerTickMax && this.#hasQueue && !this.#isFull; i++) this.#beginNext();
      this.#isScheduled = false;
      this.#continueSoon();
    });
  }

  #beginNext(): void {
    const [sent, reservedBytes] = this.#discarded.shift() ?? [this.#waiting.shift()!, 0];
    if (this.#state !== "exiting" || mayChange(sent.request)) this.#begin(sent, reservedBytes);
  }

  #begin(sent: SentRequest, reservedBytes: number): void {
    const { request } = sent;
    const isWrite = mayChange(request);
    if (isWrite) this.#countWrite(request);
    this.#sizeBytes += reservedBytes;
    this.#execute({ sent, reservedBytes, writesOfKey: isWrite ? 0 : this.#writesOf(request) });
  }

  #countWrite(request: Request): void {
    this.#writes++;
    if (hasOneKey(request)) this.#writesBySlot[slotOf(request)]!++;
    else this.#otherWrites++;
  }

  /** Changes whenever a write begins that may affect the read. */
  #writesOf(read: Request): number {
    return hasOneKey(read) ? this.#writesBySlot[slotOf(read)]! + this.#otherWrites : this.#writes;
  }
}

/** A batch names only its first key. */
function hasOneKey({ code, keys }: Request): boolean {
  return code !== atomicBatchCode && keys.length === 1;
}

function slotOf({ keys }: Request): number {
  return hashOf(keys[0]!, libraryCaller) % keySlots;
}

/**
 * Limits the bytes of results that the application has not read, as when its event loop is blocked. The size of a
 * result is unknown until it arrives. If there is no room for it then, it is discarded, and its read is queued to be
 * repeated. Later requests for that key queue behind it.
 */
import { Queue } from "../../../base/queue.ts";
import type { Runtime } from "../../../base/runtime.ts";
import { atomicBatchCode, Code, type Request } from "../../../engine/keyspace/operation.ts";
import { changesValue } from "../../../engine/operations/execute.ts";
import { Status } from "../../../engine/operations/types/load-completion.ts";
import { isLoaded } from "../../../engine/operations/types/loads.ts";
import { type Result, resultSizeBytes } from "../../../engine/results/result.ts";
import { loadTuple } from "../../../engine/results/tuples.ts";
import { hashOf, libraryCaller } from "../../../node/routing/key-order.ts";
import type { SentRequest } from "../shared/operations-wire.ts";

export const unreadBytesMax: number = 16 * 1024 * 1024;
/** Results below this size get twice the limit, so that they don't wait behind a burst of large ones. */
const largeBytesMin = 64 * 1024;
/** Results below this size are never discarded, because they take hardly more memory than a queued request. */
const discardedBytesMin = 1_024;
/** Keeps a long queue from delaying heartbeats. */
const beginsPerTickMax = 256;
const keySlots = 16_384;
/** The slot of a request that may concern several keys. */
const anyKey = keySlots;

/** One execution of a request. */
export interface Attempt {
  readonly sent: SentRequest;
  readonly slot: number;
  /** The number of writes that may affect the request's key, counted when the request arrived. */
  readonly writes: number;
  /** Present if the request has been queued. The result of a queued request is not discarded for lack of room. */
  readonly queued?: { readonly atMs: number; readonly expectedBytes: number };
}

export class ResultWindow {
  readonly #runtime: Runtime;
  readonly #execute: (attempt: Attempt) => void;
  readonly #queue = new Queue<Required<Attempt>>();
  readonly #queued = new KeyCounts();
  readonly #writes = new KeyCounts();
  /** The size of the unread results, plus the expected size of the results of dequeued requests. */
  #sizeBytes = 0;
  #lastDiscardedBytes = 0;
  #state: "limited" | "closing" | "exiting" = "limited";
  #isScheduled = false;

  constructor(runtime: Runtime, execute: (attempt: Attempt) => void) {
    this.#runtime = runtime;
    this.#execute = execute;
  }

  add(sent: SentRequest): void {
    const slot = keySlotOf(sent.request);
    const isWrite = changesValue(sent.request);
    if (isWrite) this.#writes.add(slot, 1);
    const attempt = { sent, slot, writes: this.#writes.of(slot) };
    if (this.#queue.length > 0 && this.#queued.of(slot) > 0)
      this.#enqueue(attempt, isWrite ? 0 : this.#lastDiscardedBytes);
    else this.#execute(attempt);
  }

  /** Ends an attempt, and returns whether its result is to be sent. */
  accepts(attempt: Attempt, result: Result): boolean {
    const { sent, slot, writes, queued } = attempt;
    if (this.#state !== "limited") return this.#state === "closing" || changesValue(sent.request);
    if (queued !== undefined) this.release(queued.expectedBytes);
    if (queued !== undefined || (!this.#isFull && this.#queue.length === 0)) return true;
    // A repeated read must not see a write that the application made after it.
    if (!isRepeatable(sent.request, result) || writes !== this.#writes.of(slot)) return true;
    const sizeBytes = resultSizeBytes(result);
    if (sizeBytes < (this.#sizeBytes < 2 * unreadBytesMax ? largeBytesMin : discardedBytesMin)) return true;
    this.#lastDiscardedBytes = sizeBytes;
    this.#enqueue(attempt, sizeBytes);
    return false;
  }

  /** Counts a result that has been sent. */
  take(sizeBytes: number): void {
    this.#sizeBytes += sizeBytes;
  }

  /** Frees room in the window, for example because the application has read results of this size. */
  release(sizeBytes: number): void {
    this.#sizeBytes -= sizeBytes;
    this.#continueSoon();
  }

  /** Lifts the limit and starts the queued requests before the node leaves. Reads are dropped at process exit. */
  lift(state: "closing" | "exiting"): void {
    if (this.#state !== "exiting") this.#state = state;
    while (this.#queue.length > 0) this.#beginNext();
  }

  get #isFull(): boolean {
    return this.#sizeBytes >= unreadBytesMax;
  }

  get #mayContinue(): boolean {
    return this.#queue.length > 0 && !this.#isFull;
  }

  #enqueue(attempt: Attempt, expectedBytes: number): void {
    this.#queued.add(attempt.slot, 1);
    this.#queue.push({ ...attempt, queued: { atMs: this.#runtime.monotonicMs(), expectedBytes } });
  }

  #continueSoon(): void {
    if (this.#isScheduled || !this.#mayContinue) return;
    this.#isScheduled = true;
    this.#runtime.soon(() => {
      for (let i = 0; i < beginsPerTickMax && this.#mayContinue; i++) this.#beginNext();
      this.#isScheduled = false;
      this.#continueSoon();
    });
  }

  #beginNext(): void {
    const attempt = this.#queue.shift()!;
    this.#queued.add(attempt.slot, -1);
    this.#sizeBytes += attempt.queued.expectedBytes;
    if (this.#state !== "exiting" || changesValue(attempt.sent.request)) this.#execute(attempt);
  }
}

/** Counts requests by the slots of their keys. */
class KeyCounts {
  readonly #bySlot = new Uint32Array(keySlots + 1);
  #total = 0;

  add(slot: number, change: 1 | -1): void {
    this.#bySlot[slot]! += change;
    this.#total += change;
  }

  /** The number of requests that may share a key with one in this slot. */
  of(slot: number): number {
    return slot === anyKey ? this.#total : this.#bySlot[slot]! + this.#bySlot[anyKey]!;
  }
}

function keySlotOf(request: Request): number {
  if (request.code === atomicBatchCode) {
    const [slot = anyKey, ...others] = request.parts.map(keySlotOf);
    return others.every((other) => other === slot) ? slot : anyKey;
  }
  return request.keys.length === 1 ? hashOf(request.keys[0]!, libraryCaller) % keySlots : anyKey;
}

function isRepeatable(request: Request, result: Result): boolean {
  return request.code === Code.load
    ? !isLoaded(result) || loadTuple.decode(result).status === Status.hit
    : !changesValue(request);
}

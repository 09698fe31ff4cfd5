/**
 * Starts the calls to this node's partitions, in the order of their arrival for each key. A call waits here while its
 * partition is activating or moving, or while a serial handler has its key.
 *
 * A call starts only in the ownership epoch to which it is addressed. So once one is refused, all later calls to that
 * epoch are too, and the caller can resend them in order.
 */
import { RingcacheError } from "../../base/errors.ts";
import type { Runtime, Timer } from "../../base/runtime.ts";
import { type Execution, type KeyContext, type Registered, runHandler } from "./handlers.ts";
import type { Reply } from "./replies.ts";
import { type Attempt, binaryKeyMark, methodUnknownError } from "./rpc.ts";
import type { SlowHandlers } from "./slow-handlers.ts";

/** Limits on the calls that wait, at their owner or at their caller. */
export const waitingCallsMax = 65_536;
export const waitingBytesMax: number = 256 * 1024 * 1024;

/**
 * Whether a call may start now. `refuse` is final for the ownership epoch. A number means that the partition is draining, and
 * admits only nested calls beyond that depth, for which its running handlers may be waiting.
 */
export type Admission = "start" | "wait" | "refuse" | number;

export interface OwnerCall {
  readonly method: string;
  readonly partition: number;
  readonly payload: unknown;
  /** See `keyTextOf`. */
  readonly key: string;
  readonly attempt: Attempt;
  readonly from: string;
  readonly parent: Execution | undefined;
  readonly sizeBytes: number;
  readonly reply: Reply;
}

export interface DispatcherOptions {
  readonly runtime: Runtime;
  readonly nodeId: string;
  readonly handlers: ReadonlyMap<string, Registered>;
  readonly slow: SlowHandlers;
  admission(partition: number, ownershipEpoch: number): Admission;
  ownershipOf(partition: number): Pick<KeyContext, "token" | "signal">;
}

interface KeyQueue {
  readonly id: string;
  /** In the order of arrival, each with the timer that expires it. */
  readonly waiting: Map<OwnerCall, Timer>;
  /** The serial handler that has the key. */
  execution: Execution | undefined;
  isAdvancing: boolean;
}

export class Dispatcher {
  readonly #options: DispatcherOptions;
  /** The keys that have a running handler or waiting calls. */
  readonly #queues = new Map<string, KeyQueue>();
  /** By partition, the unanswered calls whose handlers are running, and whether each is serial. */
  readonly #running: (Map<OwnerCall, boolean> | undefined)[] = [];
  #waitingCount = 0;
  #waitingBytes = 0;
  readonly #endListeners: (() => void)[] = [];

  constructor(options: DispatcherOptions) {
    this.#options = options;
  }

  submit(call: OwnerCall): void {
    const queue = this.#queues.get(call.key);
    if (queue?.execution !== undefined && isWithin(call.parent, queue.execution)) this.#reenter(call);
    else if (queue === undefined && this.#admissionOf(call) === "start") this.#start(call);
    else this.#enqueue(call);
  }

  /** Starts or refuses the waiting calls that can be. Must be called whenever an admission may have changed. */
  wake(): void {
    if (this.#waitingCount > 0) for (const queue of [...this.#queues.values()]) this.#advance(queue);
  }

  /** The calls whose handlers are running for the partition. Those of `handle()` count only `withConcurrent`. */
  *running(partition: number, withConcurrent: boolean): Iterable<OwnerCall> {
    for (const [call, isSerial] of this.#running[partition] ?? []) if (isSerial || withConcurrent) yield call;
  }

  /** Whether the method is one of `handlers`. */
  isSerial(method: string): boolean {
    return this.#options.handlers.get(method)?.isSerial === true;
  }

  /** Resolves when the next running handler ends. */
  nextEnd(): Promise<void> {
    return new Promise((resolve) => this.#endListeners.push(resolve));
  }

  /**
   * Stops waiting for the partition's running handlers. Their changes may not be saved, so their calls fail. Those of
   * `handle()` fail only `withConcurrent`, and otherwise still get their results.
   */
  abandon(partition: number, withConcurrent: boolean): void {
    const running = this.#running[partition];
    for (const [call, isSerial] of running ?? []) {
      if (isSerial || withConcurrent) {
        running!.delete(call);
        const message = `"${call.method}" was still running when ${this.#options.nodeId} gave up partition ${partition}`;
        call.reply.failed(new RingcacheError("DEADLINE_EXCEEDED", message, { outcome: "unknown" }));
      } else call.reply.started();
    }
  }

  #admissionOf({ partition, attempt }: OwnerCall): Admission {
    const admission = this.#options.admission(partition, attempt.ownershipEpoch);
    return typeof admission === "number" && attempt.depth > admission ? "start" : admission;
  }

  /** Handles a call that a handler makes on its own key. Waiting for the key would be a deadlock. */
  #reenter(call: OwnerCall): void {
    if (this.isSerial(call.method)) {
      const message = `a handler can't await "${call.method}" on its own key, because calls to a key run one at a time. For a later call, as from a timer, pass { detached: true }`;
      call.reply.failed(new RingcacheError("CALL_REENTRANT", message));
    } else if (this.#admissionOf(call) === "start") this.#start(call);
    else this.#enqueue(call);
  }

  #enqueue(call: OwnerCall): void {
    const { nodeId, runtime } = this.#options;
    if (this.#waitingCount >= waitingCallsMax || this.#waitingBytes + call.sizeBytes > waitingBytesMax) {
      call.reply.failed(new RingcacheError("OVERLOADED", `too many calls are waiting on ${nodeId}`));
      return;
    }
    const queue = this.#queueOf(call.key);
    const expire = (): void => {
      this.#remove(queue, call);
      const why =
        queue.execution === undefined
          ? `no node served partition ${call.partition}`
          : `"${queue.execution.method}" didn't free the key`;
      call.reply.failed(new RingcacheError("DEADLINE_EXCEEDED", `${why} in time`));
      this.#advance(queue);
    };
    queue.waiting.set(call, runtime.after(call.attempt.waitMs, expire));
    this.#waitingCount++;
    this.#waitingBytes += call.sizeBytes;
    if (queue.waiting.size === 1 || call.attempt.depth > 0 || this.#admissionOf(call) === "refuse")
      this.#advance(queue);
  }

  #remove(queue: KeyQueue, call: OwnerCall): void {
    queue.waiting.get(call)!.cancel();
    queue.waiting.delete(call);
    this.#waitingCount--;
    this.#waitingBytes -= call.sizeBytes;
  }

  #queueOf(id: string): KeyQueue {
    let queue = this.#queues.get(id);
    if (queue === undefined) {
      queue = { id, waiting: new Map(), execution: undefined, isAdvancing: false };
      this.#queues.set(id, queue);
    }
    return queue;
  }

  #advance(queue: KeyQueue): void {
    // A synchronous handler ends inside the loop below, which then continues by itself.
    if (queue.isAdvancing) return;
    queue.isAdvancing = true;
    for (const call of queue.waiting.keys()) {
      const admission = this.#admissionOf(call);
      // Only a deeper call may overtake this one.
      if (typeof admission === "number") continue;
      const isBlocked = admission === "start" && queue.execution !== undefined && this.isSerial(call.method);
      if (admission === "wait" || isBlocked) break;
      this.#remove(queue, call);
      if (admission === "refuse") call.reply.refused();
      else this.#start(call);
    }
    queue.isAdvancing = false;
    const isUnused = queue.execution === undefined && queue.waiting.size === 0;
    if (isUnused && this.#queues.get(queue.id) === queue) this.#queues.delete(queue.id);
  }

  #start(call: OwnerCall): void {
    const { handlers, nodeId, ownershipOf } = this.#options;
    const { method, partition, key, payload, from, reply } = call;
    const handler = handlers.get(method);
    if (handler === undefined) reply.failed(methodUnknownError(method, nodeId));
    else if (!handler.isSerial)
      this.#run(call, undefined, () => runHandler(call.parent, () => handler.run(payload, { from })));
    else if (key.startsWith(binaryKeyMark))
      reply.failed(new RingcacheError("KEY_INVALID", `the key of a call to "${method}" must be valid UTF-8`));
    else {
      const queue = this.#queueOf(key);
      const execution: Execution = { method, depth: call.attempt.depth, parent: call.parent, isOver: false };
      const { token, signal } = ownershipOf(partition);
      const context = { from, key, partition, token, signal };
      queue.execution = execution;
      this.#run(call, queue, () => runHandler(execution, () => handler.run(payload, context)));
    }
  }

  /** `queue` is given if the call has its key to itself. */
  #run(call: OwnerCall, queue: KeyQueue | undefined, handle: () => unknown): void {
    try {
      const value = handle();
      if (isThenable(value)) return void this.#await(call, queue, value);
      call.reply.result(value);
    } catch (error) {
      call.reply.thrown(error);
    }
    this.#free(queue);
  }

  async #await(call: OwnerCall, queue: KeyQueue | undefined, outcome: PromiseLike<unknown>): Promise<void> {
    this.#running[call.partition] ??= new Map();
    const running = this.#running[call.partition]!.set(call, queue !== undefined);
    if (queue !== undefined) this.#options.slow.started(call);
    try {
      const value = await outcome;
      if (running.delete(call)) call.reply.result(value);
    } catch (error) {
      if (running.delete(call)) call.reply.thrown(error);
    }
    this.#options.slow.ended(call);
    this.#free(queue);
    while (this.#endListeners.length > 0) this.#endListeners.pop()!();
  }

  #free(queue: KeyQueue | undefined): void {
    if (queue === undefined) return;
    queue.execution!.isOver = true;
    queue.execution!.parent = undefined;
    queue.execution = undefined;
    this.#advance(queue);
  }
}

function isThenable(value: unknown): value is PromiseLike<unknown> {
  return typeof (value as PromiseLike<unknown> | null | undefined)?.then === "function";
}

function isWithin(execution: Execution | undefined, ancestor: Execution): boolean {
  return execution !== undefined && (execution === ancestor || isWithin(execution.parent, ancestor));
}

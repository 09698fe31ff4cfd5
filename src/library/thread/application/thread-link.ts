/** Keeps a thread running for the node, and carries the application's calls to it. */

import { backoff } from "../../../base/backoff.ts";
import { messageOf, RingcacheError, stackOf } from "../../../base/errors.ts";
import { type Runtime, settledWithin, type Timer } from "../../../base/runtime.ts";
import type { ExitStep } from "../../../process/process-exit.ts";
import type { Log } from "../../../telemetry/log.ts";
import { Flag, type FromNode, type NodeCalls, type ToNode } from "../shared/messages.ts";
import { errorOf } from "../shared/sent-error.ts";
import type { PendingRequests } from "./pending-requests.ts";
import type { StartThread, Thread } from "./thread.ts";

const restartDelayMs = backoff({ firstMs: 50, maxMs: 5_000 });
/** The backoff starts over after a thread has run for this long. */
const stableMs = 30_000;
/** How long a thread that is being replaced may take to finish its writes. New requests wait meanwhile. */
const finishMsMax = 1_000;

/** The messages that describe the node, as opposed to answering a request. */
export type NodeEvent = Exclude<FromNode, ArrayBuffer | { type: "started" | "reply" | "clientSpan" }>;

export interface ThreadLinkOptions {
  readonly runtime: Runtime;
  readonly log: Log;
  readonly requests: PendingRequests;
  readonly startThread: StartThread;
  received(event: NodeEvent, thread: Thread): void;
  /** Called before the thread's requests fail, and before another thread starts. */
  died(error: RingcacheError): void;
}

interface Call {
  readonly message: ToNode;
  resolve(value: never): void;
  reject(error: RingcacheError): void;
}

export class ThreadLink {
  readonly #options: ThreadLinkOptions;
  readonly #calls = new Map<number, Call>();
  /** Undefined before the start, between two threads, and after closing. */
  #thread: Thread | undefined;
  /** Undefined until the current thread has sent its first message. */
  #startedAtMs: number | undefined;
  #isFallback = false;
  #isDelivering = false;
  #mayRestart = true;
  #isClosed = false;
  #restarts = 0;
  #restart: Timer | undefined;
  #lastId = 0;

  constructor(options: ThreadLinkOptions) {
    this.#options = options;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** See `NodeHandle.backgroundProgress`. */
  get backgroundProgress(): number | undefined {
    const thread = this.#thread;
    return thread?.isSeparate === true ? Atomics.load(thread.flags, Flag.progress) : undefined;
  }

  start(): void {
    const { requests, startThread } = this.#options;
    let thread: Thread;
    // A replaced thread is closed once it has replied to `leave`, the only call with the ID 0.
    const listener = {
      received: (message: FromNode) => {
        if (thread === this.#thread) this.#receive(message);
        else if ("id" in message && message.id === 0) thread.close();
      },
      died: (error: unknown) => thread === this.#thread && this.#died(error),
    };
    this.#startedAtMs = undefined;
    try {
      this.#thread = thread = startThread(listener, this.#isFallback);
    } catch (error) {
      if (this.#isFallback) throw error;
      this.#fallBack(error);
      return;
    }
    requests.attach(this.#thread);
    for (const { message } of this.#calls.values()) this.#thread.post(message);
  }

  /** Makes the node leave, and starts another thread. For a client only. `leaving` is called before the old node leaves. */
  async replace(mayReplace: () => boolean, leaving: () => void): Promise<void> {
    const { requests, runtime } = this.#options;
    const thread = this.#thread;
    if (thread === undefined) return;
    await settledWithin(runtime, requests.hold(), finishMsMax);
    if (thread !== this.#thread) return;
    if (!mayReplace()) return requests.attach(thread);
    leaving();
    this.#thread = undefined;
    requests.detach(new RingcacheError("LINK_LOST", "the client became a member", { outcome: "unknown" }));
    thread.post({ type: "call", id: 0, method: "leave", args: [] });
    this.start();
  }

  /** Sends a message after the queued requests. It is lost if there is no thread. */
  post(message: ToNode): void {
    this.#options.requests.flush();
    this.#thread?.post(message);
  }

  /** Calls a method on the node's thread, and repeats the call if that thread is replaced. Rejects with CLOSED. */
  call<M extends keyof NodeCalls>(method: M, ...args: Parameters<NodeCalls[M]>): ReturnType<NodeCalls[M]> {
    return new Promise((resolve, reject) => {
      if (this.#isClosed) throw closedError();
      const id = ++this.#lastId;
      const message = { type: "call", id, method, args } as const;
      this.#calls.set(id, { message, resolve, reject });
      this.post(message);
    }) as ReturnType<NodeCalls[M]>;
  }

  updateNetworkDefaults(): void {
    this.#thread?.updateNetworkDefaults();
  }

  /** See `NodeHandle.poll`. */
  poll(): void {
    this.#options.requests.flush();
    // A serializer or logger may use the cache while a message is being delivered.
    if (this.#isDelivering) return;
    for (let message = this.#thread?.receive(); message !== undefined; message = this.#thread?.receive())
      this.#receive(message);
  }

  /** Stops replacing dead threads, because a new node must not take partitions during a shutdown. */
  stopRestarting(): void {
    this.#mayRestart = false;
    if (this.#thread === undefined) this.close();
  }

  /** Blocks the exiting process until the node has finished the step. Returns false after `timeoutMs`. */
  exit(step: ExitStep, timeoutMs: number): boolean {
    this.post({ type: "exit", step });
    this.#thread?.waitFor(step, timeoutMs);
    // Deliver the last results, and the log lines of the handover.
    this.poll();
    return this.#thread?.isSeparate !== true || Atomics.load(this.#thread.flags, Flag[step]) === 1;
  }

  close(): void {
    this.#isClosed = true;
    this.#restart?.cancel();
    this.#thread?.close();
    this.#thread = undefined;
    this.#options.requests.close(closedError().message);
    for (const { reject } of this.#calls.values()) reject(closedError());
    this.#calls.clear();
  }

  readonly #receive = (message: FromNode): void => {
    this.#isDelivering = true;
    try {
      this.#deliver(message);
    } finally {
      this.#isDelivering = false;
    }
  };

  #deliver(message: FromNode): void {
    const { received, requests, runtime } = this.#options;
    if ("byteLength" in message) requests.receive(message);
    else if (message.type === "clientSpan") requests.endSpan(message.id, message.span);
    else if (message.type === "started") this.#startedAtMs = runtime.monotonicMs();
    else if (message.type !== "reply") received(message, this.#thread!);
    else {
      const call = this.#calls.get(message.id);
      this.#calls.delete(message.id);
      if (message.error === undefined) call?.resolve(message.value as never);
      else call?.reject(errorOf(message.error));
    }
  }

  #died(cause: unknown): void {
    const { died, log, requests, runtime } = this.#options;
    // Deliver the results that the thread sent before it died.
    this.poll();
    this.#thread?.close();
    this.#thread = undefined;
    if (this.#startedAtMs === undefined) {
      requests.detach(undefined);
      this.#fallBack(cause);
      return;
    }
    const message = `the node's thread has died: ${messageOf(cause)}`;
    const error = new RingcacheError("LINK_LOST", message, { cause, outcome: "unknown" });
    log.error({ event: "thread-failed", error: messageOf(cause), err: cause }, message);
    process.emitWarning(message, {
      type: "RingcacheWarning",
      code: "RINGCACHE_THREAD",
      detail: stackOf(cause),
    });
    died(error);
    requests.detach(error);
    if (runtime.monotonicMs() - this.#startedAtMs >= stableMs) this.#restarts = 0;
    if (this.#mayRestart) this.#restart = runtime.after(restartDelayMs(this.#restarts), () => this.start());
    else this.close();
    this.#restarts++;
  }

  #fallBack(cause: unknown): void {
    const message = `ringcache could not start a thread, so its node shares this event loop, and needs close() before the process exits: ${messageOf(cause)}`;
    this.#options.log.warn({ event: "thread-unavailable", error: messageOf(cause), err: cause }, message);
    process.emitWarning(message, { type: "RingcacheWarning", code: "RINGCACHE_THREAD" });
    this.#isFallback = true;
    this.start();
  }
}

export function closedError(): RingcacheError {
  return new RingcacheError("CLOSED", "the cache was closed");
}

export function ignoreClosedError(error: RingcacheError): undefined {
  if (error.code !== "CLOSED") throw error;
  return undefined;
}

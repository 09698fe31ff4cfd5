/** The application's operations that its node's thread has not answered yet. */
import { RingcacheError } from "../../../base/errors.ts";
import { type Runtime, type Timer, untilNext } from "../../../base/runtime.ts";
import { atomicBatchOf, type Request } from "../../../engine/keyspace/operation.ts";
import { mayChange } from "../../../engine/operations/execute.ts";
import type { Result } from "../../../engine/results/result.ts";
import type { Done } from "../../../node/protocol/answers.ts";
import type { OpenSpan } from "../../../telemetry/tracing.ts";
import type { SpanRecord } from "../shared/messages.ts";
import {
  readResults,
  requestsHeadBytes,
  type SentRequest,
  sentSizeBytes,
  writeRequest,
} from "../shared/operations-wire.ts";
import { ThreadOutbox } from "../shared/outbox.ts";
import { replay } from "./notice-delivery.ts";
import type { Thread } from "./thread.ts";
import type { ThreadTracker } from "./thread-tracker.ts";

/** The node limits unread results, and is told after this many bytes that they have been read. */
const confirmEveryBytes = 1024 * 1024;
/** The interval of the check for overdue requests. The node enforces deadlines, so this only covers a hung thread. */
const checkEveryMs = 1_000;

const noRequest = atomicBatchOf([]);

interface Pending extends SentRequest {
  request: Request;
  done: Done;
  readonly sizeBytes: number;
  span: OpenSpan | undefined;
  isSent: boolean;
  /** The request's age in deadline checks. Not a time, so that a blocked event loop doesn't use up the deadline. */
  checks: number;
}

export class PendingRequests {
  readonly #runtime: Runtime;
  readonly #tracker: ThreadTracker;
  readonly #defaultDeadlineMs: number;
  readonly #outbox: ThreadOutbox;
  /** The unanswered requests by ID, in call order. */
  readonly #pending = new Map<number, Pending>();
  /** Undefined while there is no thread. */
  #thread: Thread | undefined;
  #lastId = 0;
  #readBytes = 0;
  #hasConfirmed = false;
  #checkTimer: Timer | undefined;
  /** Set while new requests are kept for the next thread. Called after each message of results. */
  #onResults: (() => void) | undefined;

  constructor(runtime: Runtime, tracker: ThreadTracker, defaultDeadlineMs: number) {
    this.#runtime = runtime;
    this.#tracker = tracker;
    this.#defaultDeadlineMs = defaultDeadlineMs;
    this.#outbox = new ThreadOutbox(runtime, requestsHeadBytes, (message) => {
      new DataView(message).setFloat64(0, runtime.monotonicMs());
      this.#thread!.post(message);
    });
  }

  /** For `deadlineMs`, see {@link SentRequest}. */
  add(request: Request, done: Done, deadlineMs: number, span: OpenSpan | undefined): void {
    const trace = span?.context;
    const sizeBytes = sentSizeBytes(request, trace);
    // Small integers are the fastest keys of a Map.
    const id = (this.#lastId + 1) & 0x3fffffff;
    this.#lastId = id;
    this.#tracker.countRequest(request, 1);
    const pending = {
      id,
      request,
      deadlineMs,
      trace,
      done,
      sizeBytes,
      span,
      isSent: false,
      checks: 0,
    };
    this.#pending.set(id, pending);
    this.#checkTimer ??= this.#scheduleCheck();
    if (this.#thread === undefined || this.#onResults !== undefined) return;
    this.#write(pending);
    // Send a lone request at once. Batch concurrent requests until the end of the tick.
    if (this.#pending.size === 1) this.#outbox.flush();
    else this.#outbox.flushSoon();
  }

  flush(): void {
    this.#outbox.flush();
  }

  receive(results: ArrayBuffer): void {
    this.#readBytes += results.byteLength;
    if (this.#readBytes >= confirmEveryBytes) {
      this.#thread?.post({ type: "read", sizeBytes: this.#readBytes });
      this.#hasConfirmed = true;
      this.#readBytes = 0;
    }
    readResults(results, this.#end);
    this.#onResults?.();
  }

  /** Keeps new requests until the next {@link attach}. Resolves once the writes that were sent have their results. */
  hold(): Promise<void> {
    this.#outbox.flush();
    return new Promise((resolve) => {
      this.#onResults = () => {
        if (![...this.#pending.values()].some(({ isSent, request }) => isSent && mayChange(request)))
          resolve();
      };
      this.#onResults();
    });
  }

  endSpan(id: number, record: SpanRecord): void {
    const pending = this.#pending.get(id);
    if (pending?.span === undefined) return;
    replay(pending.span, record);
    pending.span = undefined;
  }

  /** Sends the thread all unanswered requests that it doesn't have yet. */
  attach(thread: Thread): void {
    if (thread !== this.#thread) this.#readBytes = 0;
    this.#thread = thread;
    this.#onResults = undefined;
    for (const pending of this.#pending.values()) if (!pending.isSent) this.#write(pending);
    this.#outbox.flush();
  }

  /**
   * Disconnects from a dead thread, and keeps the reads for the next one. If `error` is given, writes that were sent
   * fail with it, because repeating them might execute them twice.
   */
  detach(error: RingcacheError | undefined): void {
    this.#thread = undefined;
    this.#outbox.clear();
    for (const pending of [...this.#pending.values()]) {
      if (error !== undefined && pending.isSent && mayChange(pending.request))
        this.#end(pending.id, error, null);
      pending.isSent = false;
    }
  }

  /** Fails all requests, because the node has left. */
  close(message: string): void {
    this.detach(new RingcacheError("CLOSED", message, { outcome: "unknown" }));
    for (const id of [...this.#pending.keys()]) this.#end(id, new RingcacheError("CLOSED", message), null);
    this.#checkTimer?.cancel();
  }

  #write(pending: Pending): void {
    writeRequest(this.#outbox, pending, pending.sizeBytes);
    pending.isSent = true;
  }

  readonly #end = (id: number, error: RingcacheError | undefined, result: Result): void => {
    const pending = this.#pending.get(id);
    if (pending === undefined) return;
    this.#pending.delete(id);
    const { request, done } = pending;
    // A Map's outgrown tables keep their values until the next full garbage collection, and with them the caller's objects.
    pending.request = noRequest;
    pending.done = ignored;
    this.#tracker.countRequest(request, -1);
    pending.span?.end(undefined, error?.code);
    done(error, result, "");
  };

  #scheduleCheck(): Timer {
    return this.#runtime.after(untilNext(this.#runtime, checkEveryMs), () => {
      // Requests may be waiting for the application to read a large backlog of results.
      if (!this.#hasConfirmed) this.#endOverdue();
      this.#hasConfirmed = false;
      this.#checkTimer = this.#pending.size === 0 ? undefined : this.#scheduleCheck();
    });
  }

  #endOverdue(): void {
    for (const pending of this.#pending.values()) {
      const deadlineMs = pending.deadlineMs || this.#defaultDeadlineMs;
      // Allow extra checks: the first may come at once, and the node needs a moment to report its own timeout.
      if ((++pending.checks - 3) * checkEveryMs < deadlineMs) continue;
      const outcome = pending.isSent && mayChange(pending.request) ? "unknown" : "none";
      const error = new RingcacheError("DEADLINE_EXCEEDED", "the node's thread didn't answer in time", {
        outcome,
      });
      this.#end(pending.id, error, null);
    }
  }
}

function ignored(): void {}

/** Holds the requests that reach a server before its node has joined. */
import type { Runtime } from "../base/runtime.ts";
import { WaitingRoom } from "./routing/waiting-room.ts";

/** The approximate memory of a waiting request's objects. */
const requestBytes = 4 * 1024;

export class JoinWait {
  /** The node has joined, or its servers are closing. */
  hasEnded = false;
  readonly #runtime: Runtime;
  readonly #deadlineMs: number;
  readonly #room: WaitingRoom;

  /** `sizeBytesMax` limits the memory that all waiting requests together retain. */
  constructor(runtime: Runtime, deadlineMs: number, sizeBytesMax: number) {
    this.#runtime = runtime;
    this.#deadlineMs = deadlineMs;
    this.#room = new WaitingRoom(runtime, sizeBytesMax);
  }

  /** The deadline of a request that arrives now, on the monotonic clock. */
  nextDeadlineAtMs(): number {
    return this.#runtime.monotonicMs() + this.#deadlineMs;
  }

  /**
   * Calls `resume` at the deadline or the {@link end}, whichever is first. Returns false instead if either has passed
   * or the room is full. In all cases the caller then executes the request, which fails if the node hasn't joined.
   */
  enter(deadlineAtMs: number, sizeBytes: number, resume: () => void): boolean {
    if (this.hasEnded || deadlineAtMs <= this.#runtime.monotonicMs()) return false;
    const callbacks = { retry: resume, expire: resume, close: resume };
    return this.#room.enter({
      partition: 0,
      deadlineAtMs,
      sizeBytes: requestBytes + sizeBytes,
      ...callbacks,
    });
  }

  /** Resumes all requests, in the order of their arrival. */
  end(): void {
    this.hasEnded = true;
    this.#room.wakeAll();
    this.#room.close();
  }
}

/**
 * Closes connections whose client takes too long to finish a request or to authenticate. A periodic check of
 * all connections avoids any cost per request.
 */
import type { Timer } from "../../base/runtime.ts";
import type { RedisContext } from "../execution/session.ts";
import type { RedisConnection } from "./connection.ts";

interface Progress {
  /** The unfinished request, as `RequestParser.unfinished` numbers it. */
  request: number;
  /** The total bytes received on this connection. */
  bytes: number;
  /** How long the request has been incomplete, and how long no further bytes have arrived. */
  unfinishedMs: number;
  stalledMs: number;
  unauthenticatedMs: number;
}

export class TimeoutWatch {
  readonly #context: RedisContext;
  readonly #connections: ReadonlyMap<number, RedisConnection>;
  readonly #progress = new WeakMap<RedisConnection, Progress>();
  #timer: Timer;

  constructor(context: RedisContext, connections: ReadonlyMap<number, RedisConnection>) {
    this.#context = context;
    this.#connections = connections;
    this.#timer = this.#schedule();
  }

  stop(): void {
    this.#timer.cancel();
  }

  #schedule(): Timer {
    const { runtime, limits } = this.#context;
    return runtime.after(limits.timeoutCheckMs, () => {
      for (const connection of this.#connections.values()) this.#check(connection);
      this.#timer = this.#schedule();
    });
  }

  #check(connection: RedisConnection): void {
    const { intake, socket } = connection;
    if (intake.isDiscarding) return;
    const { limits } = this.#context;
    const progress = this.#progressOf(connection);
    // Count checks instead of elapsed time, because a process that was paused has not read what arrived
    // meanwhile.
    const passedMs = limits.timeoutCheckMs;
    progress.unauthenticatedMs = connection.authenticated ? 0 : progress.unauthenticatedMs + passedMs;
    // A paused connection waits for this node, not for its client.
    const request = socket.isPaused() ? 0 : intake.unfinished;
    const isSame = request > 0 && request === progress.request;
    progress.unfinishedMs = isSame ? progress.unfinishedMs + passedMs : 0;
    progress.stalledMs = isSame && socket.bytesRead === progress.bytes ? progress.stalledMs + passedMs : 0;
    progress.request = request;
    progress.bytes = socket.bytesRead;
    if (progress.unauthenticatedMs > limits.authenticationTimeoutMs) {
      connection.closeWithError("ERR the client did not authenticate in time");
    } else if (
      progress.unfinishedMs >= limits.requestTimeoutMs ||
      progress.stalledMs >= limits.requestStalledMs
    ) {
      connection.closeWithError("ERR timed out reading the request");
    }
  }

  #progressOf(connection: RedisConnection): Progress {
    let progress = this.#progress.get(connection);
    if (progress === undefined) {
      progress = { request: 0, bytes: 0, unfinishedMs: 0, stalledMs: 0, unauthenticatedMs: 0 };
      this.#progress.set(connection, progress);
    }
    return progress;
  }
}

/** Holds calls until the node has joined, and tells callers the status of the join. */

import { messageOf, RingcacheError } from "../../base/errors.ts";
import { inNeutralContext } from "../../base/neutral-context.ts";
import { denialOf } from "../../base/permissions.ts";
import { keptAlive, type Runtime } from "../../base/runtime.ts";

/** The limit on waiting calls is high, because a script may issue all its calls before the node has joined. */
const waitersMax = 262_144;

export interface JoinStatus {
  /** The cache counts as unavailable: loads fall back instead of waiting. */
  readonly isOverdue: boolean;
  /** An attempt has failed or has stopped making progress, so the process shouldn't wait for the cache. */
  readonly isStuck: boolean;
  /** Why the cache can't be used yet. */
  readonly error: RingcacheError;
  /** The error with which all calls fail at once, after a permanent failure or a stop. */
  readonly refusal?: RingcacheError | undefined;
  /** The error with which `whenJoined` rejects. Other calls keep waiting, so watches and Redis clients survive. */
  readonly obstacle?: RingcacheError | undefined;
}

/** Called once, without an error if the node has joined. */
type Waiter = (error?: RingcacheError) => void;

/** Shared by all copies of this package. */
const stillJoining = Symbol.for("ringcache.stillJoining");

export function notJoinedError(cause?: unknown): RingcacheError {
  const denial = denialOf(cause);
  const why = cause === undefined ? "" : `: ${messageOf(cause)}${denial === undefined ? "" : ` (${denial})`}`;
  const error = new RingcacheError("NOT_READY", `the cache has not joined its cluster${why}`, { cause });
  return Object.defineProperty(error, stillJoining, { value: cause === undefined });
}

/** Whether an error only says that the node hasn't joined yet, and no attempt has failed. */
export function isStillJoining(error: object): boolean {
  return Reflect.get(error, stillJoining) === true;
}

/** Whether the cluster or its store has turned the node away, as opposed to an outage or a slow join. */
export function isRefused({ error, refusal, obstacle }: JoinStatus): boolean {
  return (refusal ?? obstacle) !== undefined || Object(error.cause).code === "JOIN_REFUSED";
}

export class Joining {
  status: JoinStatus = {
    isOverdue: false,
    isStuck: false,
    error: notJoinedError(),
  };
  readonly #runtime: Runtime;
  /** For each waiter, whether an obstacle ends its wait. */
  readonly #waiters = new Map<Waiter, boolean>();
  readonly #joinedOrStuck: Promise<void>;
  readonly #onStuckWait: (() => void) | undefined;
  #resolveJoinedOrStuck!: () => void;
  #begin: (() => void) | undefined;

  /** `begin` starts the node. `onStuckWait` is called if the join is stuck while a call waits without a deadline. */
  constructor(runtime: Runtime, begin: () => void, onStuckWait?: () => void) {
    this.#onStuckWait = onStuckWait;
    this.#runtime = runtime;
    this.#begin = begin;
    this.#joinedOrStuck = new Promise((resolve) => {
      this.#resolveJoinedOrStuck = resolve;
    });
  }

  /** Starts the node, unless it has been started or stopped. Every way of waiting for it calls this. */
  start(): void {
    const begin = this.#begin;
    this.#begin = undefined;
    if (this.status.refusal === undefined && begin !== undefined) inNeutralContext(begin);
  }

  /** Waiters are called in FIFO order, which preserves the order of operations. */
  wait(deadlineMs: number | undefined, waiter: Waiter, endsAtObstacle = false): void {
    this.start();
    const refusal = this.#refusalFor(endsAtObstacle);
    if (refusal !== undefined || this.#waiters.size >= waitersMax) {
      waiter(refusal ?? this.status.error);
      return;
    }
    const end: Waiter = (failure) => {
      timer?.cancel();
      this.#waiters.delete(end);
      waiter(failure);
    };
    const timer =
      deadlineMs === undefined ? undefined : this.#runtime.after(deadlineMs, () => end(this.status.error));
    this.#waiters.set(end, endsAtObstacle);
    if (deadlineMs === undefined && this.#onStuckWait !== undefined)
      void this.#joinedOrStuck.then(() => this.#waiters.has(end) && this.#onStuckWait!());
  }

  /** Resolves when the node has joined. Rejects after `deadlineMs`, or when the join is refused or stopped. */
  joined(deadlineMs?: number, endsAtObstacle = false): Promise<void> {
    const joined = new Promise<void>((resolve, reject) => {
      this.wait(deadlineMs, (error) => (error === undefined ? resolve() : reject(error)), endsAtObstacle);
    });
    return keptAlive(this.#runtime, joined);
  }

  /** Like {@link joined}, but rejects with every error that needs an operator. */
  joinedUnlessBlocked(): Promise<void> {
    return this.joined(undefined, true);
  }

  joinedOrStuck(): Promise<void> {
    this.start();
    return this.#joinedOrStuck;
  }

  update(status: JoinStatus): void {
    this.status = status;
    if (status.isStuck) this.#resolveJoinedOrStuck();
    for (const [waiter, endsAtObstacle] of this.#waiters) {
      const refusal = this.#refusalFor(endsAtObstacle);
      if (refusal !== undefined) waiter(refusal);
    }
  }

  /** Fails all calls with `reason`. CLOSED is final, because a signal's handover may continue after `close()`. */
  stop(reason: RingcacheError): void {
    if (this.status.refusal?.code === "CLOSED") return;
    this.update({ isOverdue: true, isStuck: true, error: reason, refusal: reason });
  }

  succeed(): void {
    this.#resolveJoinedOrStuck();
    for (const waiter of this.#waiters.keys()) waiter();
  }

  #refusalFor(endsAtObstacle: boolean): RingcacheError | undefined {
    return this.status.refusal ?? (endsAtObstacle ? this.status.obstacle : undefined);
  }
}

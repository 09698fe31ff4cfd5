/**
 * The `update` calls of a cache or namespace. Those of one key wait in a queue, from which each attempt takes a batch. The
 * first attempt is optimistic. Once the key is contended, attempts take turns with the other processes. Slow callbacks
 * mostly stay optimistic: the first to finish wins, so the key gets more writes than if they ran one after another.
 */
import { backoff } from "../../base/backoff.ts";
import { RingcacheError } from "../../base/errors.ts";
import { sleep } from "../../base/runtime.ts";
import { requireFunction } from "../../config/options.ts";
import { throwIfAborted, timeoutMsOf } from "../options/calls.ts";
import type { SetOptions } from "../options/entry-options.ts";
import { recordRead } from "../requests/running-factories.ts";
import type { Scope } from "../requests/scope.ts";
import { Attempt, type Backing, hasTurns } from "./attempt.ts";
import { type Next, UpdateCall } from "./update-call.ts";

export const updateAttemptsMax = 50;
/** The longest pause after a conflict. The actual pause is random, so that callers rarely collide again. */
export const conflictPauseMsMax = backoff({ firstMs: 1, maxMs: 250 });
/** A key counts as contended for at most this long after a conflict. */
const contendedMs = 1_000;
/** The optimistic attempts of a slow call before it may take a turn. The longer the turn would delay others, the more. */
const racesMin = (runMs: number): number => Math.min(runMs / 15, 3);
/** After this many attempts, every call queues, so that it doesn't run out of them. */
const racesMax = 30;
/** Two runs are uneven if one takes this many times as long as the other. */
const unevenRatio = 1.3;

export function tooManyConflicts(): RingcacheError {
  return new RingcacheError(
    "VERSION_CHANGED",
    `the entry was changed concurrently ${updateAttemptsMax} times in a row`,
  );
}

export class Updates<V> {
  readonly #scope: Scope<V>;
  readonly #backing: Backing | undefined;
  /** By {@link UpdateCall.queueId}. A queue exists while it is being served. */
  readonly #queues = new Map<string, UpdateCall<V>[]>();
  /**
   * The keys whose first attempts take a turn too, because they would probably conflict. Each has the duration of its last
   * slow run, or 0.
   */
  readonly #contended = new Map<string, number>();

  constructor(scope: Scope<V>, backing?: Backing) {
    this.#scope = scope;
    this.#backing = backing;
  }

  /** See `Cache.update`. */
  update(name: string, next: Next<V>, options: SetOptions | undefined): Promise<V | undefined> {
    try {
      requireFunction(next, "the second argument of update");
      const key = this.#scope.key(name);
      const put = this.#scope.put(options, "update");
      if (options?.timeout !== undefined) timeoutMsOf(options.timeout);
      throwIfAborted(options?.signal);
      recordRead();
      const call = new UpdateCall(name, key, next, put, options);
      this.#enqueue(call);
      return call.result;
    } catch (error) {
      return Promise.reject(error);
    }
  }

  #enqueue(call: UpdateCall<V>): void {
    // Without turns, a process with full batches would starve the others.
    if (!hasTurns(this.#scope) || this.#races(call)) {
      void this.#attempt([call], false);
      return;
    }
    const id = call.queueId;
    if (this.#queues.get(id)?.push(call) !== undefined) return;
    const queue = [call];
    this.#queues.set(id, queue);
    void this.#serve(id, queue);
  }

  /** Whether the call's next attempt is optimistic, and runs beside the queue. */
  #races(call: UpdateCall<V>): boolean {
    // A promise gets a turn only once its duration is known.
    if (call.isOverdue || (call.isAsync && call.attempts === 0)) return true;
    if (!call.isSlow) return false;
    // Runs of equal length gain nothing from a race, so they queue. Of the others, one at a time takes a turn, which keeps
    // fast updates from starving it.
    const wouldWait = call.isUneven && this.#queues.has(call.queueId);
    return call.attempts < (wouldWait ? racesMax : racesMin(call.runMs));
  }

  async #serve(id: string, queue: UpdateCall<V>[]): Promise<void> {
    while (queue.length > 0) {
      const { name, attempts, context } = queue[0]!;
      await context.runInAsyncScope(() => this.#attempt(queue, attempts > 0 || this.#contended.has(name)));
    }
    this.#queues.delete(id);
  }

  /** Resolves as soon as the queue's next attempt may begin. */
  #attempt(queue: UpdateCall<V>[], takesTurn: boolean): Promise<void> {
    const attempt = new Attempt(this.#scope, this.#backing, queue);
    return new Promise((resolve) => {
      const ended = (): void => {
        if (attempt.isContended) this.#noteContention(attempt.calls[0]!);
        for (const call of attempt.calls) if (!call.isEnded) void this.#retry(call, attempt);
        resolve();
      };
      const failed = (error: unknown): void => {
        attempt.releaseTurn();
        for (const call of attempt.calls) call.fail(error);
        // In an outage, each further attempt of the queue would add another timeout to the wait of its last call.
        for (const call of queue.splice(0)) void this.#attempt([call], false);
        resolve();
      };
      attempt.run(takesTurn, resolve).then(ended, failed);
    });
  }

  #noteContention(call: UpdateCall<V>): void {
    const { name, isSlow, runMs } = call;
    if (this.#contended.size === 0)
      this.#scope.host.runtime.after(contendedMs, () => this.#contended.clear());
    const lastMs = this.#contended.get(name) ?? 0;
    this.#contended.set(name, isSlow ? runMs : lastMs);
    if (isSlow && lastMs > 0) call.isUneven ||= Math.max(runMs / lastMs, lastMs / runMs) > unevenRatio;
  }

  async #retry(call: UpdateCall<V>, { ticket, isContended }: Attempt<V>): Promise<void> {
    const { runtime } = this.#scope.host;
    call.isWriting = false;
    if (ticket !== 0) call.lostTurns++;
    if (++call.attempts === updateAttemptsMax) return call.fail(tooManyConflicts());
    if (call.discarded !== undefined) await call.discarded;
    // The runs of slow callbacks already spread their retries.
    const share = call.isSlow ? 0.5 : 1;
    // Only a fast call that has lost without a turn needs no pause, because its next attempt takes one.
    if (isContended && (ticket !== 0 || call.isSlow || !hasTurns(this.#scope)))
      await sleep(runtime, runtime.random() * conflictPauseMsMax(call.attempts) * share);
    if (!call.isEnded) call.context.runInAsyncScope(() => this.#enqueue(call));
  }
}

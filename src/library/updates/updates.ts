/**
 * Schedules the `update` calls of a cache or namespace. An `Attempt` reads the entry, runs callbacks, and writes on
 * condition that the version is unchanged. That condition alone makes updates correct. The choice between these ways to
 * run an attempt only affects throughput and fairness:
 *
 * - *Queued and optimistic.* The calls of a key wait in a queue, from which one attempt at a time takes a batch. This
 *   is the default.
 * - *Queued, in a turn.* After a conflict, the queue's attempts wait for the key's turn at its owner
 *   (`engine/keyspace/turns.ts`). Otherwise the process that won would read again first, and starve the others.
 * - *Racing.* One call runs optimistically beside the queues. Slow callbacks mostly race: the first to finish wins, so
 *   the key gets more writes than if they ran one after another.
 *
 * A call that loses an attempt is scheduled again, up to `updateAttemptsMax` times. A failed request fails its calls
 * without a retry.
 */
import { backoff } from "../../base/backoff.ts";
import { RingcacheError } from "../../base/errors.ts";
import { sleep } from "../../base/runtime.ts";
import { requireFunction } from "../../config/options.ts";
import { throwIfAborted, timeoutMsOf } from "../options/calls.ts";
import { type SetOptions, snapshotOf } from "../options/entry-options.ts";
import type { Start } from "../requests/call-order.ts";
import { recordRead } from "../requests/running-factories.ts";
import type { Scope } from "../requests/scope.ts";
import { restOf } from "../requests/send.ts";
import { Attempt, type Backing, hasTurns } from "./attempt.ts";
import { type Next, UpdateCall } from "./update-call.ts";

export const updateAttemptsMax = 50;
/** The longest pause after a conflict. The actual pause is random, so that callers rarely collide again. */
export const conflictPauseMsMax = backoff({ firstMs: 1, maxMs: 250 });
/** A key counts as contended for at most this long after a conflict. */
const contendedMs = 1_000;
/**
 * How many attempts a slow call races before it queues for a turn. A longer run races more, because its turn would
 * delay others more.
 */
const racesMin = (runMs: number): number => Math.min(runMs / 15, 3);
/** After this many attempts an uneven call queues too, so that it doesn't reach `updateAttemptsMax`. */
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
  /** By {@link UpdateCall.queueId}. A queue is listed exactly while `#serve` runs for it. */
  readonly #queues = new Map<string, UpdateCall<V>[]>();
  /**
   * The keys with a recent conflict, for which even a first attempt takes a turn. The value is the duration of the
   * key's last slow callback in milliseconds, or 0.
   */
  readonly #contended = new Map<string, number>();

  constructor(scope: Scope<V>, backing?: Backing) {
    this.#scope = scope;
    this.#backing = backing;
  }

  /** See `Cache.update`. A backed cache orders its calls itself, and passes what is left of the deadline as `leftMs`. */
  update(
    name: string,
    next: Next<V>,
    given: SetOptions | undefined,
    leftMs?: number,
  ): Promise<V | undefined> {
    try {
      requireFunction(next, "the second argument of update");
      const key = this.#scope.key(name);
      const put = this.#scope.put(given, "update");
      const options = snapshotOf(given);
      if (options?.timeout !== undefined) timeoutMsOf(options.timeout);
      recordRead();
      const start: Start<V | undefined> = (rest, onTags) => {
        throwIfAborted(options?.signal);
        const call = new UpdateCall(name, key, next, put, options);
        call.onTags = onTags;
        const restMs = rest?.leftMs ?? leftMs;
        if (restMs !== undefined) call.limit = { ...call.limit, leftMs: restMs };
        this.#enqueue(call);
        return call.result;
      };
      if (this.#backing !== undefined) return Promise.resolve(start(undefined));
      return this.#scope.inOrder("update", name, options, start);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  #enqueue(call: UpdateCall<V>): void {
    // Without turns all calls race, because a process with full batches would starve the others.
    if (!hasTurns(this.#scope) || this.#races(call)) {
      void this.#attempt([call], false);
      return;
    }
    const id = call.queueId;
    const queue = this.#queues.get(id);
    if (queue === undefined) return void this.#serve(id, [call]);
    call.queuedAtMs = this.#scope.host.runtime.monotonicMs();
    queue.push(call);
  }

  /** Whether the call's next attempt is optimistic, and runs beside the queue. */
  #races(call: UpdateCall<V>): boolean {
    // An async callback gets a turn only once its duration is known.
    if (call.callbackKind === "overdue" || (call.callbackKind === "async" && call.attempts === 0))
      return true;
    if (!call.isSlow) return false;
    // Runs of equal length gain nothing from a race, so their calls queue. An uneven call queues only if no other slow
    // call does: that turn keeps fast updates from starving the slow ones.
    const wouldWait = call.isUneven && this.#queues.has(call.queueId);
    return call.attempts < (wouldWait ? racesMax : racesMin(call.runMs));
  }

  async #serve(id: string, queue: UpdateCall<V>[]): Promise<void> {
    this.#queues.set(id, queue);
    while (queue.length > 0) {
      const { name, attempts, context } = queue[0]!;
      await context.runInAsyncScope(() => this.#attempt(queue, attempts > 0 || this.#contended.has(name)));
    }
    this.#queues.delete(id);
  }

  /**
   * Resolves as soon as the queue's next attempt may begin: when this attempt has ended, or its callback is overdue.
   * Never rejects.
   */
  #attempt(queue: UpdateCall<V>[], takesTurn: boolean): Promise<void> {
    const attempt = new Attempt(this.#scope, this.#backing, queue);
    const { host } = this.#scope;
    const startMs = host.runtime.monotonicMs();
    return new Promise((resolve) => {
      const ended = (): void => {
        if (attempt.isContended) this.#noteContention(attempt.calls[0]!);
        for (const call of attempt.calls) if (!call.isEnded) void this.#retry(call, attempt);
        resolve();
      };
      const failed = (error: unknown): void => {
        attempt.releaseTurn();
        for (const call of attempt.calls) call.fail(error);
        // The waiting calls race with the rest of their deadlines, because in an outage each attempt in line would add
        // another timeout to the last call's wait.
        for (const call of queue.splice(0)) {
          call.limit = restOf(host, call.limit, Math.max(call.queuedAtMs, startMs));
          void this.#attempt([call], false);
        }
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
    const hadTurn = ticket !== 0;
    call.loseAttempt(hadTurn);
    if (call.attempts === updateAttemptsMax) return call.fail(tooManyConflicts());
    if (call.discarded !== undefined) await call.discarded;
    // The runs of slow callbacks already spread their retries.
    const pauseShare = call.isSlow ? 0.5 : 1;
    // Only a fast call that has lost without a turn needs no pause, because its next attempt waits for a turn.
    if (isContended && (hadTurn || call.isSlow || !hasTurns(this.#scope)))
      await sleep(runtime, runtime.random() * conflictPauseMsMax(call.attempts) * pauseShare);
    if (!call.isEnded) call.context.runInAsyncScope(() => this.#enqueue(call));
  }
}

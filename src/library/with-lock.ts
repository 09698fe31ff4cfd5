/** `withLock`: runs work under a lock that is renewed meanwhile. */
import { AsyncResource } from "node:async_hooks";
import { RingcacheError } from "../base/errors.ts";
import type { Timer } from "../base/runtime.ts";
import { type Duration, requireDuration } from "../config/durations.ts";
import { described, requireFunction, requireOptions } from "../config/options.ts";
import { followChildren } from "./lifecycle/child-processes.ts";
import type { LockCall } from "./lifecycle/process-locks.ts";
import { type Lease, type LockOptions, lock, lockOptionNames } from "./locks.ts";
import type { NodeHandle } from "./node/node-handle.ts";
import type { Scope } from "./requests/scope.ts";

export interface WithLockOptions extends Omit<LockOptions, "ttl"> {
  /** How long the lock outlasts a holder that has crashed or can't renew it. Default: 30 s. */
  readonly ttl?: Duration;
}

export interface LockContext {
  /** The fencing token: see {@link Lease.token}. */
  readonly token: string;
  /** Aborted with LOCK_LOST before the lock can expire, if it couldn't be renewed, and when the cache closes. The call's own `signal` aborts it too. */
  readonly signal: AbortSignal;
}

/** Shares of the TTL since the last confirmed request. The rest allows for a late timer, clock drift, and the work's reaction. */
const renewAfterShare = 1 / 4;
const abortAfterShare = 4 / 5;
const retryMsMax = 100;

/** See `Cache.withLock`. */
export async function withLock<T>(
  scope: Scope<unknown>,
  name: string,
  work: (context: LockContext) => T | PromiseLike<T>,
  options: WithLockOptions = {},
): Promise<T> {
  requireFunction(work, "work");
  requireOptions(options, lockOptionNames, "withLock", '{ wait: "5s" }');
  const { host } = scope;
  // The node may leave before the lock can be released.
  if (host.isClosing) throw new RingcacheError("CLOSED", "the cache was closed");
  const { ttl = "30s", signal: outer } = options;
  const call: LockCall = {};
  host.locks.calls.add(call);
  try {
    const lease = await lock(scope, name, { ...options, ttl }, (abandon) => (call.abandon = abandon));
    if (lease === undefined)
      throw new RingcacheError("LOCK_HELD", `the lock ${described(name)} is held by another caller`);
    const renewer = new LockRenewer(lease, name, requireDuration(ttl, "ttl"), host.handle);
    call.hasChild = followChildren();
    call.stop = () => renewer.stop();
    if (host.isClosing) void renewer.stop();
    const signal = outer === undefined ? renewer.signal : AbortSignal.any([renewer.signal, outer]);
    return await runAndRelease(renewer, () => work({ token: lease.token, signal }));
  } finally {
    host.locks.calls.delete(call);
  }
}

async function runAndRelease<T>(renewer: LockRenewer, work: () => T | PromiseLike<T>): Promise<T> {
  let result: T;
  try {
    renewer.signal.throwIfAborted();
    result = await work();
  } catch (error) {
    // Node's own functions wrap the reason of an abort.
    throw renewer.signal.aborted && Object(error).cause === renewer.signal.reason
      ? renewer.signal.reason
      : error;
  } finally {
    await renewer.release();
  }
  renewer.signal.throwIfAborted();
  return result;
}

/** Renews a lock until it is released, and tells when it may have been lost. */
class LockRenewer {
  readonly #lease: Lease;
  readonly #name: string;
  readonly #ttlMs: number;
  readonly #handle: NodeHandle;
  readonly #abort = new AbortController();
  /** The signal's listeners run in the caller's async context, which a timer doesn't have. */
  readonly #context = new AsyncResource("ringcache.withLock");
  readonly #ended = Promise.withResolvers<void>();
  #renewal: Timer | undefined;
  #deadline: Timer | undefined;
  #stopKeeping: (() => void) | undefined;
  #isReleased = false;

  constructor(lease: Lease, name: string, ttlMs: number, handle: NodeHandle) {
    this.#lease = lease;
    this.#name = name;
    this.#ttlMs = ttlMs;
    this.#handle = handle;
    this.#schedule();
  }

  get signal(): AbortSignal {
    return this.#abort.signal;
  }

  /** Never rejects. The lease repeats a failed release in the background. */
  async release(): Promise<void> {
    this.#isReleased = true;
    this.#renewal?.cancel();
    this.#deadline?.cancel();
    // Work that blocks the event loop keeps the timers from firing.
    const wasInTime = this.#msUntilAbort() > 0;
    this.#stopKeeping?.();
    const wasHeld = await this.#lease.release().catch(() => undefined);
    // A slow release may find the lock expired although the work has ended in time.
    const wasRemoved = wasHeld === false && this.#msUntil(abortAfterShare) > 0;
    if (wasRemoved || (wasHeld !== true && !wasInTime)) this.#lose("has expired or was removed");
    this.#ended.resolve();
  }

  stop(): Promise<void> {
    if (!this.#isReleased) this.#lose("can't be renewed, because its cache is closing");
    return this.#ended.promise;
  }

  #msUntil(share: number): number {
    return this.#lease.confirmedAtMs + share * this.#ttlMs - this.#handle.runtime.monotonicMs();
  }

  #msUntilAbort(): number {
    // After the event loop was blocked, the renewals of the node's thread are still unread.
    if (this.#msUntil(abortAfterShare) <= 0) this.#handle.poll();
    return this.#msUntil(abortAfterShare);
  }

  #schedule(): void {
    this.#watchDeadline();
    this.#stopKeeping?.();
    this.#stopKeeping = this.#lease.keepOnThread();
    this.#renewIn(this.#msUntil(renewAfterShare));
  }

  #watchDeadline(): void {
    const leftMs = this.#msUntilAbort();
    this.#deadline?.cancel();
    if (leftMs <= 0) this.#lose("could not be renewed in time");
    else this.#deadline = this.#handle.runtime.after(leftMs, () => this.#watchDeadline());
  }

  /** Renewals continue after the signal has aborted, because the work may take time to stop. */
  #renewIn(delayMs: number): void {
    this.#renewal = this.#handle.runtime.after(delayMs, async () => {
      const isHeld = await this.#lease
        .renew()
        .catch((error: RingcacheError) => (error.code === "CLOSED" ? false : undefined));
      if (this.#isReleased) return;
      if (isHeld === undefined) this.#renewIn(Math.min(retryMsMax, renewAfterShare * this.#ttlMs));
      else if (isHeld) this.#schedule();
      else this.#lose("has expired or was removed, or its cache was closed");
    });
  }

  #lose(why: string): void {
    const error = new RingcacheError("LOCK_LOST", `the lock ${described(this.#name)} ${why}`, {
      outcome: "unknown",
    });
    this.#context.runInAsyncScope(() => this.#abort.abort(error));
  }
}

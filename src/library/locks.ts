/** Distributed locks with a TTL and a fencing token, by which the protected resource can reject a former holder. */

import { backoff } from "../base/backoff.ts";
import type { RingcacheError } from "../base/errors.ts";
import { sleep } from "../base/runtime.ts";
import { type Duration, requireDuration } from "../config/durations.ts";
import { requireOptions } from "../config/options.ts";
import type { ResultOf } from "../engine/keyspace/operation.ts";
import { atomicBatchOf, Code, operation } from "../engine/keyspace/operation.ts";
import {
  FindFlag,
  foundOf,
  type PutResult,
  removalOf,
  storedOf,
  type Version,
  wasRemoved,
} from "../engine/operations/types/entries.ts";
import { waitUntilRemoved } from "../engine/operations/types/loads.ts";
import { succeeded } from "../engine/results/result.ts";
import { requireKey } from "./encoding/keys.ts";
import { versionText } from "./encoding/versions.ts";
import { find } from "./entries.ts";
import { lockWriteOf } from "./node/lock-write.ts";
import { type CallOptions, callOptionNames, throwIfAborted } from "./options/calls.ts";
import { refuseExtraArguments } from "./options/extra-arguments.ts";
import { isLock, lockConflict, lockPrefix } from "./requests/reserved-keys.ts";
import type { Scope } from "./requests/scope.ts";
import { send } from "./requests/send.ts";

export interface LockOptions extends CallOptions {
  /** Time after which the lock expires unless it is renewed. */
  readonly ttl: Duration;
  /** How long to wait if the lock is held. Default: no waiting. */
  readonly wait?: Duration;
}

/** One caller's claim to a lock. */
interface Claim {
  readonly scope: Scope<unknown>;
  readonly key: Buffer;
  readonly holder: Buffer;
  readonly ttlMs: number;
  /** When the call began, on the monotonic clock. */
  readonly askedAtMs: number;
}

export const lockOptionNames: readonly string[] = ["ttl", "wait", ...callOptionNames];
const holderBytes = 16;
/** A waiter retries at least this often, because the owner that would notify it of a release may fail. */
const waitMsMax = 2_000;
/** The delay before the next attempt if waiting at the owner fails. */
const pauseMs = 100;
const releaseDelayMs = backoff({ firstMs: pauseMs, maxMs: waitMsMax });
/** Bounds the work that a long outage leaves behind. Further locks end by their TTL. */
const repeatedReleasesMax = 10_000;
/** An expiry time in 1970, which removes the entry. */
const longAgo = 1;

/** See `Cache.lock`. `claimed` gets a function that releases the lock even while it is still being acquired. */
export async function lock(
  scope: Scope<unknown>,
  name: string,
  options: LockOptions,
  claimed?: (abandon: () => void) => void,
): Promise<Lease | undefined> {
  requireOptions(options, lockOptionNames, "lock", '{ ttl: "30s" }');
  const ttlMs = requireDuration(options.ttl, "ttl", { minMs: 1 });
  const waitMs = options.wait === undefined ? 0 : requireDuration(options.wait, "wait");
  const key = scope.key(lockPrefix + (typeof name === "number" ? name : requireKey(name)));
  const { runtime } = scope.host;
  const askedAtMs = runtime.monotonicMs();
  // The holder ID is JSON text, so that it is readable through the other APIs.
  const holder = Buffer.from(`"${runtime.randomBytes(holderBytes).toString("hex")}"`);
  const claim = { scope, key, holder, ttlMs, askedAtMs };
  claimed?.(() => void releaseEventually(claim));
  let lease: Lease | undefined;
  try {
    const yieldMs = Math.min(scope.host.locks.pauseMsOf(key.toString()), waitMs);
    if (yieldMs > 0) await sleep(runtime, yieldMs);
    lease = await acquire(claim, askedAtMs + waitMs, options);
    return lease;
  } finally {
    const { acquiredLocks, missedLocks } = scope.counts;
    (lease === undefined ? missedLocks : acquiredLocks).add(runtime.monotonicMs() - askedAtMs);
  }
}

async function acquire(claim: Claim, untilMs: number, call: CallOptions): Promise<Lease | undefined> {
  const { scope, key, ttlMs } = claim;
  const { runtime } = scope.host;
  while (true) {
    throwIfAborted(call.signal);
    const sentAtMs = runtime.monotonicMs();
    const request = atomicBatchOf([
      lockWriteOf(key, claim.holder, ttlMs),
      operation(Code.find, [key], { flags: FindFlag.withoutValue }),
    ]);
    const taken = await scope.executeUnchecked(request, takenOf, call).catch((error: RingcacheError) => {
      // After an abort or a timeout, the lock may have been taken for a caller that has no lease.
      if (error.outcome === "unknown") void releaseEventually(claim);
      throw error;
    });
    if (taken.stored) return new Lease(claim, taken, sentAtMs);
    const leftMs = untilMs - runtime.monotonicMs();
    if (leftMs <= 0) return undefined;
    await waitForRelease(scope, key, Math.min(leftMs, waitMsMax), call);
  }
}

/**
 * Removes the lock if this holder has it, and repeats that until the owner answers or the lock must have expired. It is one
 * operation, so that the process's next attempt on the key is executed after it. Never rejects.
 */
async function releaseEventually({ scope, key, holder, ttlMs }: Claim): Promise<void> {
  const { host } = scope;
  const { runtime } = host;
  const request = operation(Code.compareAndSet, [key], { expiry: longAgo, value: holder, expected: holder });
  const untilMs = runtime.monotonicMs() + host.handle.requestDeadlineMs + ttlMs;
  const isAnswered = (): Promise<boolean> => send(host, request, () => true).catch(() => false);
  if ((await isAnswered()) || host.locks.repeatedReleases >= repeatedReleasesMax) return;
  host.locks.repeatedReleases++;
  for (let retries = 0; !host.isClosing && runtime.monotonicMs() < untilMs; retries++) {
    await sleep(runtime, releaseDelayMs(retries));
    if (await isAnswered()) break;
  }
  host.locks.repeatedReleases--;
}

/** Throws KEY_INVALID if a value has the key, because the lock would seem to be held forever. */
function takenOf([put, found]: readonly [ResultOf<"put">, ResultOf<"find">]): PutResult {
  if (found !== null && !isLock(foundOf(succeeded(found)))) throw lockConflict();
  return storedOf(succeeded(put));
}

async function waitForRelease(
  scope: Scope<unknown>,
  key: Buffer,
  waitMs: number,
  { signal }: CallOptions,
): Promise<void> {
  const { runtime } = scope.host;
  const call = { timeout: `${Math.ceil(waitMs) + pauseMs}ms`, ...(signal && { signal }) } as const;
  try {
    await scope.executeUnchecked(waitUntilRemoved(key, Math.ceil(waitMs)), () => undefined, call);
  } catch {
    await sleep(runtime, Math.min(waitMs, pauseMs * (0.5 + runtime.random())));
  }
}

/** A lock held by this process. */
export class Lease implements AsyncDisposable {
  /**
   * A 25-digit fencing token, greater than that of every previous holder, even across failovers and a new
   * coordination store. The protected resource can reject lower tokens.
   */
  readonly token: string;
  /** @internal When the last successful acquisition or renewal was sent, on the monotonic clock. */
  confirmedAtMs: number;
  readonly #claim: Claim;
  #version: Version;
  /** The longest TTL that the lock may have. */
  #ttlMsMax: number;

  static {
    refuseExtraArguments(Lease.prototype, { counts: { renew: 1, release: 0 } });
  }

  /** @internal Use `cache.lock()`. */
  constructor(claim: Claim, version: Version, sentAtMs: number) {
    this.#claim = claim;
    this.#version = version;
    this.#ttlMsMax = claim.ttlMs;
    this.confirmedAtMs = sentAtMs;
    this.token = versionText(version);
  }

  /**
   * Extends the lock to `ttl` from now (default: its original ttl). Returns false if it has expired, in which case it
   * may have a new holder.
   */
  async renew(ttl?: Duration): Promise<boolean> {
    const { scope, key, holder } = this.#claim;
    const ttlMs = ttl === undefined ? this.#claim.ttlMs : requireDuration(ttl, "ttl", { minMs: 1 });
    this.#ttlMsMax = Math.max(this.#ttlMsMax, ttlMs);
    return await this.#attemptAsHolder(async () => {
      const sentAtMs = scope.host.runtime.monotonicMs();
      const renewed = await scope.executeUnchecked(lockWriteOf(key, holder, ttlMs, this.#version), storedOf);
      if (!renewed.stored) return false;
      this.#version = renewed;
      this.#confirm(sentAtMs);
      return true;
    });
  }

  /** Releases the lock. Returns false if it was no longer held. If it rejects, the release is repeated in the background. */
  async release(): Promise<boolean> {
    const { scope, key, askedAtMs } = this.#claim;
    try {
      return await this.#attemptAsHolder(() =>
        scope.executeUnchecked(removalOf(key, this.#version), wasRemoved),
      );
    } catch (error) {
      void releaseEventually({ ...this.#claim, ttlMs: this.#ttlMsMax });
      throw error;
    } finally {
      scope.host.locks.released(key.toString(), askedAtMs);
    }
  }

  /** @internal See `NodeHandle.keepLock`. The node's renewals advance {@link confirmedAtMs}. */
  keepOnThread(): (() => void) | undefined {
    const { scope, key, holder, ttlMs } = this.#claim;
    const { confirmedAtMs } = this;
    return scope.host.handle.keepLock?.(
      { key: key.toString("latin1"), holder: holder.toString("latin1"), ttlMs, confirmedAtMs },
      (atMs) => this.#confirm(atMs),
    );
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.release();
  }

  #confirm(sentAtMs: number): void {
    this.confirmedAtMs = Math.max(this.confirmedAtMs, sentAtMs);
  }

  /**
   * Runs `attempt`, and retries it with the current version while this holder still has the lock. The version
   * differs after a renewal whose response was lost, and after one by the node's thread.
   */
  async #attemptAsHolder(attempt: () => Promise<boolean>): Promise<boolean> {
    for (let tried = this.#version; !(await attempt()); tried = this.#version) {
      const found = await find(this.#claim.scope, this.#claim.key);
      if (found === undefined || found.isStale || !found.value.equals(this.#claim.holder)) return false;
      if (versionText(found.version) === versionText(tried)) return false;
      this.#version = found.version;
    }
    return true;
  }
}

/** Distributed locks with a TTL and a fencing token, by which the protected resource can reject a former holder. */

import type { RingcacheError } from "../base/errors.ts";
import { sleep } from "../base/runtime.ts";
import { type Duration, requireDuration } from "../config/durations.ts";
import { requireOptions } from "../config/options.ts";
import { fromNow } from "../engine/keyspace/expiry.ts";
import { atomicBatchOf, Code, operation } from "../engine/keyspace/operation.ts";
import type { Result } from "../engine/keyspace/result.ts";
import {
  FindFlag,
  foundOf,
  type Put,
  type PutResult,
  putOf,
  removalOf,
  storedOf,
  type Version,
  wasRemoved,
} from "../engine/operations/types/entries.ts";
import { waitUntilRemoved } from "../engine/operations/types/loads.ts";
import { Flag } from "../storage/extension.ts";
import { requireKey } from "./encoding/keys.ts";
import { versionText } from "./encoding/versions.ts";
import { find } from "./entries.ts";
import { type CallOptions, callOptionNames, throwIfAborted } from "./options/calls.ts";
import { isLock, lockConflict, lockPrefix } from "./requests/reserved-keys.ts";
import type { Scope } from "./requests/scope.ts";

export interface LockOptions extends CallOptions {
  /** Time after which the lock expires unless it is renewed. */
  readonly ttl: Duration;
  /** How long to wait if the lock is held. Default: no waiting. */
  readonly wait?: Duration;
}

const lockOptionNames = ["ttl", "wait", ...callOptionNames];
const holderBytes = 16;
/** A waiter retries at least this often, because the owner that would notify it of a release may fail. */
const waitMsMax = 2_000;
/** The delay before the next attempt if waiting at the owner fails. */
const pauseMs = 100;

/** See `Cache.lock`. */
export async function lock(
  scope: Scope<unknown>,
  name: string,
  options: LockOptions,
): Promise<Lease | undefined> {
  requireOptions(options, lockOptionNames, "lock", '{ ttl: "30s" }');
  const ttlMs = requireDuration(options.ttl, "ttl", { minMs: 1 });
  const waitMs = options.wait === undefined ? 0 : requireDuration(options.wait, "wait");
  const { runtime } = scope.host;
  const key = scope.key(lockPrefix + (typeof name === "number" ? name : requireKey(name)));
  // The holder ID is JSON text, so that it is readable through the other APIs.
  const holder = Buffer.from(`"${runtime.randomBytes(holderBytes).toString("hex")}"`);
  const untilMs = runtime.monotonicMs() + waitMs;
  while (true) {
    throwIfAborted(options.signal);
    const request = atomicBatchOf([
      putOf(key, holder, lockPutOf(ttlMs, "absent")),
      operation(Code.find, [key], { flags: FindFlag.withoutValue }),
    ]);
    const taken = await scope.executeUnchecked(request, takenOf, options).catch((error: RingcacheError) => {
      // After an abort or a timeout, the lock may have been taken for a caller that has no lease.
      if (error.outcome === "unknown")
        new Lease(scope, key, holder, { since: 0, lsn: 0 }, ttlMs).release().catch(() => {});
      throw error;
    });
    if (taken.stored) return new Lease(scope, key, holder, taken, ttlMs);
    const leftMs = untilMs - runtime.monotonicMs();
    if (leftMs <= 0) return undefined;
    await waitForRelease(scope, key, Math.min(leftMs, waitMsMax), options);
  }
}

/** Throws KEY_INVALID if a value has the key, because the lock would seem to be held forever. */
function takenOf(results: Result): PutResult {
  const [put, found] = results as readonly [Result, Result];
  if (found !== null && !isLock(foundOf(found))) throw lockConflict();
  return storedOf(put);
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

/** The write options of a lock, which is pinned so that it is never evicted. */
function lockPutOf(ttlMs: number, condition: Put["if"]): Put {
  return { expiry: fromNow(ttlMs), flags: Flag.pinned, ...(condition && { if: condition }) };
}

/** A lock held by this process. */
export class Lease implements AsyncDisposable {
  /**
   * A 25-digit fencing token, greater than that of every previous holder, even across failovers and a new
   * coordination store. The protected resource can reject lower tokens.
   */
  readonly token: string;
  readonly #scope: Scope<unknown>;
  readonly #key: Buffer;
  readonly #holder: Buffer;
  readonly #ttlMs: number;
  #version: Version;

  /** @internal Use `cache.lock()`. */
  constructor(scope: Scope<unknown>, key: Buffer, holder: Buffer, version: Version, ttlMs: number) {
    this.#scope = scope;
    this.#key = key;
    this.#holder = holder;
    this.#version = version;
    this.#ttlMs = ttlMs;
    this.token = versionText(version);
  }

  /**
   * Extends the lock to `ttl` from now (default: its original ttl). Returns false if it has expired, in which case it
   * may have a new holder.
   */
  async renew(ttl?: Duration): Promise<boolean> {
    const ttlMs = ttl === undefined ? this.#ttlMs : requireDuration(ttl, "ttl", { minMs: 1 });
    return await this.#attemptAsHolder(async () => {
      const { since, lsn } = this.#version;
      const request = putOf(this.#key, this.#holder, lockPutOf(ttlMs, { since, lsn }));
      const renewed = await this.#scope.executeUnchecked(request, storedOf);
      if (renewed.stored) this.#version = renewed;
      return renewed.stored;
    });
  }

  /** Releases the lock. Returns false if it was no longer held. */
  async release(): Promise<boolean> {
    return await this.#attemptAsHolder(() =>
      this.#scope.executeUnchecked(removalOf(this.#key, this.#version), wasRemoved),
    );
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.release();
  }

  /**
   * Runs `attempt`, and retries it with the current version if this holder still has the lock. The version
   * differs after a renewal whose response was lost.
   */
  async #attemptAsHolder(attempt: () => Promise<boolean>): Promise<boolean> {
    if (await attempt()) return true;
    const found = await find(this.#scope, this.#key);
    if (found === undefined || found.isStale || !found.value.equals(this.#holder)) return false;
    this.#version = found.version;
    return await attempt();
  }
}

/** The read with which `getOrSet` begins. If it misses at the owner, it also serves as the first load request. */

import { RingcacheError } from "../../base/errors.ts";
import { raceTimeout } from "../../base/runtime.ts";
import { keySizeBytesMax } from "../../engine/keyspace/limits.ts";
import type { Operation } from "../../engine/keyspace/operation.ts";
import { copyOfLoaded, isLoaded, type Loaded, readOrLoadOf } from "../../engine/operations/types/loads.ts";
import type { Failure, Result } from "../../engine/results/result.ts";
import { timeoutMsOf } from "../options/calls.ts";
import { tagsOverDefaults } from "../options/entry-options.ts";
import { eagerOf, hardTimeoutMsOf, type LoadOptions } from "../options/load-options.ts";
import { type Negative, negative, type ReadRules } from "../requests/reading.ts";
import type { Scope } from "../requests/scope.ts";
import type { Limits } from "../requests/send.ts";
import { loadStateOf } from "./load-state.ts";
import type { SharedLoads } from "./shared-loads.ts";

/** A read that doesn't hit may have been granted the load token, so {@link take} or {@link release} must follow. */
export class FirstRead implements ReadRules<Negative> {
  readonly eager: number | undefined;
  readonly ifNegative: Negative = negative;
  readonly tags: readonly string[] | undefined;
  readonly #scope: Scope<unknown>;
  readonly limits: LoadOptions;
  readonly precedesLoad = true;
  /** The load request, until its outcome has been taken. */
  #sent:
    | { readonly key: Buffer; readonly answer: Promise<unknown>; readonly guarded: Promise<unknown> }
    | undefined;
  #loaded: Loaded | undefined;
  #isHit = false;

  constructor(scope: Scope<unknown>, options: LoadOptions) {
    const { eager = scope.defaults?.eager } = options;
    this.eager = eager === 0 ? undefined : eager;
    this.tags = tagsOverDefaults(scope.defaults?.tags, options.tags);
    this.#scope = scope;
    this.limits = options;
  }

  get #loads(): SharedLoads {
    return loadStateOf(this.#scope.host).loads;
  }

  /** Rejects when the key's circuit opens or the call's timeout ends. `KeyLoad` then falls back or reports the error. */
  send<R extends Result, T>(
    read: Operation<R | Failure>,
    decode: (result: R) => T,
    call: Limits | undefined,
    tags: readonly Buffer[] = [],
  ): Promise<T | undefined> {
    const scope = this.#scope;
    const { breaker, runtime } = scope.host;
    const { timeout, hardTimeout = scope.defaults?.hardTimeout } = this.limits;
    const timeoutMs = timeout === undefined ? undefined : timeoutMsOf(timeout);
    const terms = {
      call: this.#loads.nextCall(),
      lifeMs: hardTimeoutMsOf(hardTimeout),
      eager: eagerOf(this.eager),
      tags,
    };
    const key = read.keys[0]!.buffer;
    const answer = scope.execute(
      readOrLoadOf(read, terms),
      (result) => {
        this.#isHit = !isLoaded(result);
        if (!isLoaded(result)) return decode(result);
        this.#loaded = copyOfLoaded(result);
        return undefined;
      },
      call,
    );
    let guarded = breaker.guard(key, answer, "none");
    if (timeoutMs !== undefined) {
      guarded = raceTimeout(runtime, guarded, timeoutMs, () => {
        throw new RingcacheError("DEADLINE_EXCEEDED", `the cache did not answer within ${timeoutMs} ms`);
      });
    }
    this.#sent = { key, answer, guarded };
    return guarded;
  }

  /** Returns the outcome of the load request, if one was sent, at most once. */
  take(): Promise<Loaded> | undefined {
    const sent = this.#sent;
    this.#sent = undefined;
    if (sent === undefined || this.#isHit) return undefined;
    if (this.#loaded !== undefined) return Promise.resolve(this.#loaded);
    // The caller has stopped waiting, but the reply may still bring a token.
    this.#loads.decline(
      sent.key,
      sent.answer.then(() => this.#loaded),
    );
    return sent.guarded as Promise<never>;
  }

  /** Gives up the token, unless the outcome has been taken. */
  release(): void {
    const key = this.#sent?.key;
    const taken = this.take();
    if (taken !== undefined) this.#loads.decline(key!, taken);
  }
}

/** The rules for a long list. Its reads are plain ones, which can share requests, so its misses take one more round trip. */
export function longListRulesOf(scope: Scope<unknown>, options: LoadOptions): ReadRules<Negative> {
  const { eager, tags } = new FirstRead(scope, options);
  return { eager, tags, limits: options, ifNegative: negative, precedesLoad: true, admission: "repeated" };
}

/** Whether a first read would only delay the load's fallback. A key that isn't valid is left for the read to report. */
export function isCircuitOpen({ host, prefix }: Scope<unknown>, key: string): boolean {
  const { breaker, handle } = host;
  if (!breaker.isProbing) return false;
  if (handle.joining !== undefined) return true;
  const full = `${prefix}${key}`;
  return full.length <= keySizeBytesMax && breaker.isOpen(Buffer.from(full));
}

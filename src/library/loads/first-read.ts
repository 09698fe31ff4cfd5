/** The read with which `getOrSet` begins. If it misses at the owner, it also serves as the first load request. */

import type { Operation } from "../../engine/keyspace/operation.ts";
import type { Result } from "../../engine/keyspace/result.ts";
import { isLoaded, type Loaded, type LoadTerms, readOrLoadOf } from "../../engine/operations/types/loads.ts";
import { timeoutMsOf } from "../options/calls.ts";
import { eagerOf, hardTimeoutMsOf, type LoadOptions } from "../options/load-options.ts";
import { type Negative, negative, type ReadRules } from "../requests/reading.ts";
import type { Scope } from "../requests/scope.ts";
import { loadStateOf } from "./load-state.ts";
import { copyOfLoaded, type SharedLoads } from "./shared-loads.ts";

/** A read that doesn't hit may have been granted the load token, so {@link take} or {@link release} must follow. */
export class FirstRead implements ReadRules<Negative> {
  readonly eager: number | undefined;
  readonly ifNegative: Negative = negative;
  readonly #scope: Scope<unknown>;
  readonly limits: LoadOptions;
  /** The load request, while the owner may have executed it and its reply hasn't been taken. */
  #sent: { readonly read: Operation; readonly terms: LoadTerms } | undefined;
  #loaded: Loaded | undefined;

  constructor(scope: Scope<unknown>, options: LoadOptions) {
    const { eager = scope.defaults?.eager } = options;
    this.eager = eager === 0 ? undefined : eager;
    this.#scope = scope;
    this.limits = options;
  }

  get #loads(): SharedLoads {
    return loadStateOf(this.#scope.host).loads;
  }

  /** Sends the read with one short attempt. After a failure, `KeyLoad` retries, falls back or reports the error. */
  send<T>(read: Operation, decode: (result: Result) => T): Promise<T | undefined> {
    const scope = this.#scope;
    const { breaker } = scope.host;
    const { timeout, hardTimeout = scope.defaults?.hardTimeout } = this.limits;
    const attemptMs =
      timeout === undefined ? breaker.slowMs : Math.min(breaker.slowMs, timeoutMsOf(timeout) / 2);
    const terms = {
      call: this.#loads.nextCall(),
      lifeMs: hardTimeoutMsOf(hardTimeout),
      eager: eagerOf(this.eager),
    };
    this.#sent = { read, terms };
    const decodeEither = (result: Result): T | undefined => {
      if (isLoaded(result)) {
        this.#loaded = copyOfLoaded(result);
        return undefined;
      }
      this.#sent = undefined;
      return decode(result);
    };
    return scope.execute(readOrLoadOf(read, terms), decodeEither, undefined, attemptMs);
  }

  /** Returns the reply to the load request, if one was sent, at most once. For `reader`, see `LoadRequest`. */
  take(reader?: number): Promise<Loaded> | undefined {
    const sent = this.#sent;
    if (sent === undefined) return undefined;
    this.#sent = undefined;
    return this.#loaded === undefined
      ? this.#loads.repeat(sent.read.keys[0]!.buffer, sent.terms, reader)
      : Promise.resolve(this.#loaded);
  }

  /** Gives up the token, unless the reply has been taken. */
  release(): void {
    if (this.#sent !== undefined) this.#loads.decline(this.#sent.read.keys[0]!.buffer, this.take()!);
  }
}

/** Whether a first read would only delay the load's fallback. A key that isn't valid is left for the read to report. */
export function isCircuitOpen({ host, prefix }: Scope<unknown>, key: string): boolean {
  const { breaker, handle } = host;
  return (
    breaker.isProbing && (handle.joining !== undefined || breaker.isOpen(Buffer.from(`${prefix}${key}`)))
  );
}

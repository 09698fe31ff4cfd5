/**
 * This process's side of single-flight loads: it requests, completes and waits for loads at the key's owner.
 * Local callers of the same key share one request and one wait.
 */

import type { RingcacheError } from "../../base/errors.ts";
import { RecentMap } from "../../base/recent-map.ts";
import { microtask } from "../../base/runtime.ts";
import { nameOf } from "../../engine/keyspace/key-name.ts";
import type { OperationOf } from "../../engine/keyspace/operation.ts";
import { Code, ofKey, type Request } from "../../engine/keyspace/operation.ts";
import { satisfies } from "../../engine/keyspace/reserved-tags.ts";
import { type Found, removalOf, storedOf, wasRemoved } from "../../engine/operations/types/entries.ts";
import { type Basis, Status, type Token } from "../../engine/operations/types/load-completion.ts";
import {
  type Abandonment,
  abandonOf,
  copyOfLoaded,
  type Loaded,
  type LoadRequest,
  loadOf,
} from "../../engine/operations/types/loads.ts";
import type { Failure, Result } from "../../engine/results/result.ts";
import { type CallOptions, isOne } from "../options/calls.ts";
import type { Host } from "../requests/host.ts";
import { send } from "../requests/send.ts";
import { StartedWork } from "./started-work.ts";

/**
 * The result of waiting for a load. `again` means that no result arrived, and the caller must repeat its request.
 * `unshared` means that the load can't be shared, and the caller must run the factory itself. Only a failure in
 * this process has an error. `keepsStale` says whether the previous value may cover the failure.
 */
export type LoadOutcome = SharingLimit &
  (
    | { readonly kind: "found"; readonly found: Found }
    | { readonly kind: "nothing"; readonly version: string }
    | { readonly kind: "again" | "unshared" }
    | {
        readonly kind: "failed";
        readonly error: RingcacheError;
        readonly keepsStale: boolean;
        readonly version: string;
      }
    | { readonly kind: "failedElsewhere"; readonly keepsStale: boolean }
  );

export interface SharingLimit {
  /** Only calls that began before this load may use its result: it may have read an entry that was being removed. */
  readonly onlyBefore?: Token | undefined;
}

/** How long one request blocks at the owner before it is repeated. */
const waitMs = 2_000;
const waitSeconds = 10;

export class SharedLoads {
  /** The loads that this process runs without the cluster and, below, its requests to take over. By {@link loadNameOf}. */
  readonly localLoads: StartedWork<LoadOutcome> = new StartedWork();
  readonly takeovers: StartedWork<Loaded> = new StartedWork();
  /** The full keys whose last result couldn't be encoded. Their callers don't wait for a load that they can't share. */
  readonly unencodable: RecentMap<true> = new RecentMap(1_024);
  readonly #host: Host;
  /** The loads that this process runs with a token, and their timeouts. */
  readonly #ownLoads = new Map<string, { readonly outcome: Promise<LoadOutcome>; readonly lifeMs: number }>();
  readonly #waits = new Map<string, Promise<LoadOutcome>>();
  /** Load requests that later callers may still join. Each is removed in the next microtask. */
  readonly #requests = new Map<string, Promise<Loaded>>();
  #calls = 0;

  constructor(host: Host) {
    this.#host = host;
  }

  /** Identifies the cluster across caches. Before the join, this object stands in for the ID. */
  get clusterId(): string | object {
    if (this.#host.handle.joining !== undefined) return this;
    return this.#host.handle.facts.clusterId;
  }

  /** See {@link LoadRequest.call}. */
  nextCall(): number {
    return ++this.#calls;
  }

  /**
   * Asks the owner for the value or the right to load it, without waiting for another load. Simultaneous
   * callers share one request, and only the first may get the right to load.
   */
  request(
    key: Buffer,
    tags: readonly Buffer[],
    lifeMs: number,
    eager: number,
    reader?: number,
  ): Promise<Loaded> {
    if (this.#host.handle.joining !== undefined)
      return this.#joined(key).then(() => this.request(key, tags, lifeMs, eager));
    const name = `${lifeMs}:${eager}:${loadNameOf(key, tags)}`;
    const asked = this.#requests.get(name);
    if (asked !== undefined) return asked.then(asWaiter);
    const answer = this.#sendLoad(key, {
      call: this.nextCall(),
      lifeMs,
      waitMs: 0,
      eager,
      waitsForLoad: false,
      reader,
      tags,
    });
    this.#requests.set(name, answer);
    // Code that learns of a write from now on runs after this microtask, so it can't join a read that
    // predates the write.
    microtask(() => this.#requests.delete(name));
    return answer;
  }

  /** Asks for the right to load the value, whatever is stored or being loaded. */
  async force(key: Buffer, lifeMs: number): Promise<Loaded> {
    if (this.#host.handle.joining !== undefined) await this.#joined(key);
    return await this.#sendLoad(key, {
      call: this.nextCall(),
      lifeMs,
      waitMs: 0,
      eager: 0,
      waitsForLoad: false,
      isForced: true,
    });
  }

  /**
   * Called when the caller stops waiting for `answer`. If the load is granted late, it is abandoned, because
   * it would otherwise block the key until the hard timeout.
   */
  decline(key: Buffer, answer: Promise<Loaded | undefined>): void {
    answer
      .then((loaded) => {
        if (loaded?.status !== Status.granted) return undefined;
        return this.abandon(key, loaded.token, { outcome: "declined" });
      })
      .catch(() => {});
  }

  /** Waits for the result of the load that the reply names. All local waiters with the same tags share one request. */
  waitFor(key: Buffer, tags: readonly Buffer[], { token, isLate }: Loaded): Promise<LoadOutcome> {
    const own = this.#ownLoads.get(waitKeyOf(loadNameOf(key), token, isLate));
    if (own !== undefined) return own.outcome;
    const name = waitKeyOf(loadNameOf(key, tags), token, isLate);
    let wait = this.#waits.get(name);
    if (wait === undefined) {
      wait = this.#waitAtOwner(key, tags).finally(() => this.#waits.delete(name));
      this.#waits.set(name, wait);
    }
    return wait;
  }

  /** Registers a load that this process runs, so that local waiters need no request to the owner. */
  registerLoad(key: Buffer, token: Token, loading: Promise<LoadOutcome>, lifeMs: number): void {
    const name = waitKeyOf(loadNameOf(key), token);
    this.#ownLoads.set(name, { outcome: loading.finally(() => this.#ownLoads.delete(name)), lifeMs });
  }

  /** The timeout of the load that the reply names, if this process runs it and the caller may share it directly. */
  ownLifeMsOf(key: Buffer, { token, isLate }: Loaded): number | undefined {
    return this.#ownLoads.get(waitKeyOf(loadNameOf(key), token, isLate))?.lifeMs;
  }

  /** Completes the load by sending its value to the owner. For the result, see `completeLoad`. */
  complete(key: Buffer, put: OperationOf<"put">): Promise<ReturnType<typeof storedOf>> {
    return this.#sendGuarded(key, put, storedOf);
  }

  /** Removes the entry that was `found`, unless a fresh value has replaced it. */
  async removeIfUnchanged(key: Buffer, { version }: Found): Promise<void> {
    if (await this.#sendGuarded(key, removalOf(key, version), wasRemoved)) return;
    // Retry in case the entry is stale: a version guard sees a stale entry as missing, with LSN 0.
    await this.#sendGuarded(key, removalOf(key, { tokenEpoch: version.tokenEpoch, lsn: 0 }), wasRemoved);
  }

  async remove(key: Buffer): Promise<void> {
    await this.#sendGuarded(key, ofKey(Code.delete, key), isOne);
  }

  /** Reports the factory's failure to the owner. For `backoffMs`, see {@link Abandonment}. */
  fail(key: Buffer, token: Token, backoffMs: number, basis: Basis): Promise<boolean> {
    return this.abandon(key, token, { outcome: "failed", backoffMs, basis });
  }

  /** Resolves with true if the owner confirms that the load overlaps no removal. */
  abandon(key: Buffer, token: Token, abandonment: Abandonment): Promise<boolean> {
    return this.#sendGuarded(key, abandonOf(key, token, abandonment), isOne);
  }

  async #waitAtOwner(key: Buffer, tags: readonly Buffer[]): Promise<LoadOutcome> {
    const waiting = { call: this.nextCall(), lifeMs: 0, waitMs, eager: 0, waitsForLoad: true, tags };
    const { status, token, found, message } = await this.#sendLoad(key, waiting, {
      timeout: waitSeconds,
    });
    const onlyBefore = token.id === 0 ? undefined : token;
    switch (status) {
      case Status.hit:
      case Status.made:
        return { kind: "found", found: found!, onlyBefore };
      case Status.nothing:
        return { kind: "nothing", version: message, onlyBefore };
      case Status.failed:
        return {
          kind: "failedElsewhere",
          keepsStale: found !== undefined && satisfies(found, tags),
          onlyBefore,
        };
      case Status.full:
        return { kind: "unshared" };
      default:
        return { kind: "again" };
    }
  }

  #sendLoad(key: Buffer, load: LoadRequest, call?: CallOptions): Promise<Loaded> {
    const request = loadOf(key, load);
    let answer: Promise<Loaded> | undefined;
    const sendNow = (): Promise<Loaded> => (answer = send(this.#host, request, copyOfLoaded, call));
    return this.#host.breaker.call(key, "none", sendNow, load.waitMs).catch((error: unknown) => {
      if (answer !== undefined) this.decline(key, answer);
      throw error;
    });
  }

  #joined(key: Buffer): Promise<unknown> {
    return this.#host.breaker.call(key, "none", () => this.#host.joined());
  }

  #sendGuarded<R extends Result, T>(
    key: Buffer,
    request: Request<R | Failure>,
    decode: (result: R) => T,
  ): Promise<T> {
    return this.#host.breaker.guard(key, send(this.#host, request, decode));
  }
}

/** Adapts a reply for the callers that joined its request: they wait for a load granted to the first caller. */
export function asWaiter(loaded: Loaded): Loaded {
  return loaded.status === Status.granted ? { ...loaded, status: Status.others } : loaded;
}

/** Identifies the loads of a key that require these tags. */
export function loadNameOf(key: Buffer, tags: readonly Buffer[] = []): string {
  const names = tags.map((tag) => `${tag.length}:${nameOf({ buffer: tag })}`);
  return `${names.join("")}:${nameOf({ buffer: key })}`;
}

function waitKeyOf(name: string, { ownershipEpoch, id }: Token, isLate = false): string {
  return `${ownershipEpoch}:${id}:${isLate}:${name}`;
}

/** The internal operations that a cache provides to the session store. */
import { fromNow } from "../engine/keyspace/expiry.ts";
import { atomicBatchOf, Code, operation } from "../engine/keyspace/operation.ts";
import { guardOf } from "../engine/operations/types/entries.ts";
import { ExpireFlag } from "../engine/operations/types/keys.ts";
import type { EntryRecord } from "./encoding/entry-record.ts";
import { versionOf } from "./encoding/versions.ts";
import { type Read, readRecord } from "./requests/reading.ts";
import type { Scope } from "./requests/scope.ts";

/** Names the `Cache` method that returns a {@link SessionBackend}. Shared by all copies of this package. */
export const sessionBackendMethod: unique symbol = Symbol.for("ringcache.sessionBackend");

/** Every `Cache` has this method, which is not part of the public API. */
export interface HasSessionBackend {
  [sessionBackendMethod](): SessionBackend;
}

export interface Renewal {
  readonly key: string;
  /** The version of the entry to extend. */
  readonly version: string;
  /** The new expiry, in Unix milliseconds. */
  readonly untilMs: number;
  /** Whether to extend the entry even though it has been rewritten since `version`. */
  appliesTo(record: EntryRecord): boolean;
}

/** Attempts are at least a second apart, so a renewal outlasts a failover or a short outage. */
const attemptsMax = 60;

export class SessionBackend {
  readonly #scope: Scope<unknown>;

  constructor(scope: Scope<unknown>) {
    this.#scope = scope;
  }

  get prefix(): string {
    return this.#scope.prefix;
  }

  read(key: string): Read<EntryRecord> {
    return readRecord(this.#scope, key);
  }

  /** Extends the entry with the next batch. Returns false if the caller must do so itself, as during a shutdown. */
  renewLater(renewal: Renewal, attempt = 1): boolean {
    const { host, prefix } = this.#scope;
    const { key, version, untilMs } = renewal;
    const send = (): void =>
      void this.#renew(renewal).catch(() => attempt < attemptsMax && this.renewLater(renewal, attempt + 1));
    return host.touches.add(`${version} ${prefix}${key}`, { untilMs, send });
  }

  async #renew(renewal: Renewal): Promise<void> {
    if (await this.#touchIfUnchanged(renewal)) return;
    // Not every write renews the session, so a conflict doesn't make the renewal unnecessary.
    const record = await this.read(renewal.key);
    if (record === undefined || record.isStale || !renewal.appliesTo(record)) return;
    this.renewLater({ ...renewal, version: record.version });
  }

  #touchIfUnchanged({ key, version, untilMs }: Renewal): Promise<boolean> {
    const scope = this.#scope;
    const stored = scope.key(key);
    const ttlMs = Math.max(Math.ceil(untilMs - scope.host.runtime.wallMs()), 1);
    const request = atomicBatchOf([
      guardOf(stored, versionOf(version)),
      // The condition keeps a step of this machine's clock from shortening the session.
      operation(Code.expire, [stored], { expiry: fromNow(ttlMs), flags: ExpireFlag.ifLater }),
    ]);
    return scope.execute(request, ([isUnchanged]) => isUnchanged === 1);
  }
}

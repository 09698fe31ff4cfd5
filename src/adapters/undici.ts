/**
 * A store for undici's HTTP cache, which shares fetched responses between all processes.
 *
 * ```ts
 * import { UndiciRingcache } from "ringcache/undici";
 * const agent = new Agent().compose(interceptors.cache({ store: new UndiciRingcache(cache) }));
 * ```
 */
import { randomUUID } from "node:crypto";
import { Writable } from "node:stream";
import { RingcacheError } from "../base/errors.ts";
import { systemRuntime } from "../base/runtime.ts";
import type { Cache } from "../library/cache.ts";
import { settledBatch } from "../library/encoding/results.ts";
import { adapterOptions } from "../library/namespaces.ts";
import { type EntryOptions, exactly } from "../library/options/entry-options.ts";
import { FailedInvalidations } from "./shared/failed-invalidations.ts";
import { PendingWrites, withTimeout } from "./shared/pending-writes.ts";
import { Warnings } from "./shared/warnings.ts";

/** The most distinct `Vary` headers that are kept per URL. */
const groupsMax = 8;
/** Attempts to update an index that other processes are changing. */
const attemptsMax = 8;
/** An index outlives its variants by this much, so that most new variants need not extend it. */
const indexSlackMs = 10_000;
/** An origin can send any `max-age`. */
const ttlMsMax = 10 * 365 * 86_400_000;
/** Longer responses aren't stored. */
const bodyBytesMax = 8 * 1024 * 1024;
/** An unsafe request to a URL invalidates the URL's cached responses for these methods. */
const methods = ["GET", "HEAD", "OPTIONS", "TRACE"];

type Headers = Record<string, string | string[]>;

export interface RequestKey {
  readonly origin: string;
  readonly method: string;
  readonly path: string;
  readonly headers?: Headers;
}

/** Times are milliseconds since 1970. */
export interface CachedResponse {
  readonly statusCode: number;
  readonly statusMessage: string;
  readonly headers: Headers;
  /** The request headers that the response varies on, with their values. */
  readonly vary?: Record<string, string | string[] | null>;
  readonly etag?: string;
  readonly cacheControlDirectives?: object;
  readonly cachedAt: number;
  readonly staleAt: number;
  readonly deleteAt: number;
}

export interface FoundResponse extends CachedResponse {
  readonly cacheControlDirectives: object;
  /** The body as an array of chunks, because after a 304, undici iterates over it to store it again. */
  readonly body: Buffer[];
}

interface StoredResponse {
  readonly response: CachedResponse;
  readonly body: Uint8Array;
}

/** The variants that depend on the request headers `names`. Their keys begin with `id`. */
interface VaryGroup {
  readonly names: readonly string[];
  readonly id: string;
}

/** The groups of a URL, oldest first: this one, and then `more`. */
interface VaryIndex extends VaryGroup {
  readonly more?: readonly VaryGroup[];
}

/** A URL's key holds its only response, or the index of its variants. */
type UrlEntry = StoredResponse | VaryIndex;

export class UndiciRingcache {
  readonly #cache: Cache<UrlEntry>;
  readonly #writes = new PendingWrites();
  /** Tracked separately because a later write stops waiting for a slow removal, but a read must not. */
  readonly #removals = new PendingWrites();
  /** Failed removals: the keys that are still to be removed, by URL. */
  readonly #failed = new FailedInvalidations<ReadonlySet<string>>(
    (keys) => this.#remove(keys),
    () => this.#cache.clear(),
  );
  readonly #warnings = new Warnings("ringcache/undici");

  /** The application closes the cache. */
  constructor(cache: Cache<never> | Cache) {
    this.#cache = (cache as Cache).namespace<UrlEntry>("undici", {
      serializer: "structured",
      failFast: true,
      ...adapterOptions({ isLoaded: true }),
    });
  }

  /** Also returns undefined if the cache is unreachable, so that undici sends the request to the origin. */
  async get(request: RequestKey): Promise<FoundResponse | undefined> {
    try {
      const found = await withTimeout(this.#find(request));
      if (found === undefined) return undefined;
      const { body, response } = found;
      const { cacheControlDirectives = {} } = response;
      const bytes = Buffer.from(body.buffer, body.byteOffset, body.length);
      return { ...response, cacheControlDirectives, body: bytes.length > 0 ? [bytes] : [] };
    } catch (error) {
      this.#warnings.add(error);
      return undefined;
    }
  }

  createWriteStream(request: RequestKey, response: CachedResponse): Writable {
    const chunks: Buffer[] = [];
    let sizeBytes = 0;
    return new Writable({
      write(chunk: Buffer, _encoding, written) {
        sizeBytes += chunk.length;
        // The stream is destroyed without an error, which would make undici delete the URL's other responses.
        if (sizeBytes > bodyBytesMax) this.destroy();
        else chunks.push(chunk);
        written();
      },
      final: (ended) => {
        const stored = { response, body: Buffer.concat(chunks) };
        void this.#write(request, () => this.#store(request, stored)).then(() => ended());
      },
    });
  }

  /**
   * Never rejects, because undici does not always handle the promise. A failure is reported as a process warning and
   * retried. Until that succeeds, this store returns no response for the URL.
   */
  delete(request: RequestKey): Promise<void> {
    const url = urlOf(request);
    const removal = this.#write(request, async () => {
      const keys = [...methods, request.method].map((method) => keyOf({ ...request, method }));
      try {
        await this.#remove(new Set(keys));
      } catch (error) {
        this.#failed.add(url, new Set([...keys, ...(this.#failed.get(url) ?? [])]));
        throw error;
      }
    });
    return this.#removals.add(url, () => removal);
  }

  async #remove(keys: ReadonlySet<string>): Promise<void> {
    const { errors } = await settledBatch(this.#cache.deleteMany(keys));
    for (const error of errors.values()) if (!isInvalidKey(error)) throw error;
  }

  #write(request: RequestKey, write: () => Promise<void>): Promise<void> {
    return this.#writes.add(urlOf(request), write).catch((error) => this.#warnings.add(error));
  }

  async #find(request: RequestKey): Promise<StoredResponse | undefined> {
    const url = urlOf(request);
    await this.#writes.settled(url);
    await this.#removals.settled(url);
    if (this.#failed.hasOverflowed || this.#failed.get(url) !== undefined) return undefined;
    const found = await this.#cache.get(keyOf(request));
    if (isUsable(found)) return found;
    for (const group of groupsOf(found)) {
      const variant = await this.#cache.get(variantKey(group, request.headers));
      if (isUsable(variant)) return variant;
    }
    return undefined;
  }

  async #store(request: RequestKey, stored: StoredResponse): Promise<void> {
    const key = keyOf(request);
    const { deleteAt } = stored.response;
    const vary = stored.response.vary ?? {};
    const names = Object.keys(vary).sort();
    for (let attempt = 0; attempt < attemptsMax; attempt++) {
      const entry = await this.#cache.entry(key);
      const groups = groupsOf(entry?.value);
      if (names.length === 0 && groups.length === 0)
        return await this.#cache.set(key, stored, until(deleteAt));
      const known = groups.find((group) => group.names.join() === names.join());
      // A new id hides the variants that were stored before the URL was deleted.
      const group = known ?? { names, id: randomUUID() };
      // The index must live as long as its longest-lived variant.
      const indexDeleteAt = groups.length > 0 ? (entry?.expiresAt ?? 0) : 0;
      if (known === undefined || entry?.isStale || indexDeleteAt < deleteAt) {
        const [first, ...more] = known === undefined ? [...groups, group].slice(-groupsMax) : groups;
        const condition = entry === undefined ? "absent" : { version: entry.version };
        const options = {
          ...until(Math.max(indexDeleteAt, deleteAt + indexSlackMs)),
          if: condition,
        } as const;
        if (!(await this.#cache.set(key, { ...first!, more }, options)).stored) continue;
      }
      await this.#cache.set(variantKey(group, vary), stored, until(deleteAt));
      const replaced = groups.filter((other) => other !== group);
      await Promise.all(replaced.map((other) => this.#cache.delete(variantKey(other, request.headers))));
      return;
    }
  }
}

/** Removals ignore an invalid key: nothing is stored under it, and a retry would never succeed. */
function isInvalidKey(error: Error): boolean {
  return error instanceof RingcacheError && (error.code === "KEY_TOO_LONG" || error.code === "KEY_INVALID");
}

function isUsable(found: UrlEntry | undefined): found is StoredResponse {
  return found !== undefined && "response" in found && found.response.deleteAt > systemRuntime.wallMs();
}

function groupsOf(found: UrlEntry | undefined): VaryGroup[] {
  if (found === undefined || "response" in found) return [];
  const { more = [], ...first } = found;
  return [first, ...more];
}

function until(deleteAtMs: number): EntryOptions {
  return exactly(Math.min(Math.max(deleteAtMs - systemRuntime.wallMs(), 1), ttlMsMax) / 1_000);
}

function urlOf({ origin, path }: RequestKey): string {
  return origin + path;
}

function keyOf(request: RequestKey): string {
  return `${request.method} ${urlOf(request)}`;
}

function variantKey({ id, names }: VaryGroup, headers: Record<string, unknown> = {}): string {
  return `${id} ${JSON.stringify(names.map((name) => headers[name] ?? null))}`;
}

/** `watch`: delivers changes to entries as an async iterator. */
import { isUtf8 } from "node:buffer";
import { RingcacheError } from "../base/errors.ts";
import { keptAlive } from "../base/runtime.ts";
import { requireOptions } from "../config/options.ts";
import { ChangeKind, type Change as ClusterChange, type Filter } from "../node/watches/change.ts";
import { hasPrefix } from "../storage/databases.ts";
import { keyBytes, requireKey } from "./encoding/keys.ts";
import type { KeyWatcher } from "./node/node-handle.ts";
import { throwIfAborted, unlessAborted } from "./options/calls.ts";
import type { Scope } from "./requests/scope.ts";

export interface WatchOptions {
  /** Watches only this key. */
  readonly key?: string;
  /** Watches keys with this prefix. Without `key` or `prefix`, the whole cache or namespace is watched. */
  readonly prefix?: string;
  /** Stops the watch. A pending iteration rejects with ABORTED. */
  readonly signal?: AbortSignal;
}

/**
 * A change to one entry. After `expire`, the entry is either removed or stale. `evict` means that it was removed to
 * free memory.
 */
export interface EntryChange {
  readonly type: "set" | "delete" | "expire" | "evict";
  readonly key: string;
}

/**
 * Entries with this tag were removed, or marked stale if the mode is `expire`. Emitted once per partition that had such
 * an entry.
 */
export interface TagChange {
  readonly type: "invalidate";
  readonly tag: string;
  readonly mode: "delete" | "expire";
}

/** Entries with this key prefix were removed; an empty prefix means all entries. Emitted at most once per partition. */
export interface ClearChange {
  readonly type: "clear";
  readonly prefix: string;
}

/** Earlier changes may have been missed. Reload the state that you need; later changes will be reported. */
export interface Gap {
  readonly type: "gap";
}

export type Change = Gap | EntryChange | TagChange | ClearChange;

/** See `Cache.watch`. */
export function watch(scope: Scope<unknown>, options: WatchOptions): AsyncIterableIterator<Change> {
  requireOptions(options, ["key", "prefix", "signal"], "watch", '{ prefix: "user:" }');
  const { key, prefix = "", signal } = options;
  if (key !== undefined && options.prefix !== undefined) {
    throw new RingcacheError("OPTION_INVALID", "watch takes a key or a prefix, not both");
  }
  if (typeof prefix !== "string" || !prefix.isWellFormed()) {
    throw new RingcacheError("OPTION_INVALID", "prefix must be a valid key prefix");
  }
  throwIfAborted(signal);
  const latin1 = (text: string): string => keyBytes(scope.prefix + text).toString("latin1");
  const filter = key === undefined ? { prefix: latin1(prefix) } : { key: latin1(requireKey(key)) };
  return new Changes(scope, filter, signal);
}

class Changes implements AsyncIterableIterator<Change> {
  readonly #scope: Scope<unknown>;
  readonly #filter: Filter;
  readonly #signal: AbortSignal | undefined;
  /** Created by the first call of `next`, and closed when the iteration ends. */
  #watcher: KeyWatcher | undefined;
  #isDone = false;

  constructor(scope: Scope<unknown>, filter: Filter, signal: AbortSignal | undefined) {
    this.#scope = scope;
    this.#filter = filter;
    this.#signal = signal;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  async next(): Promise<IteratorResult<Change>> {
    try {
      while (!this.#isDone) {
        throwIfAborted(this.#signal);
        const next = keptAlive(this.#scope.host.runtime, this.#nextFromCluster());
        const event = await (this.#signal === undefined ? next : unlessAborted(next, this.#signal, "none"));
        if (event === undefined) break;
        const change = changeOf(event, this.#scope.prefix);
        if (change !== undefined) return { done: false, value: change };
      }
    } catch (error) {
      await this.return();
      throw error;
    }
    return await this.return();
  }

  #nextFromCluster(): Promise<ClusterChange | undefined> {
    const { handle } = this.#scope.host;
    if (this.#isDone) return Promise.resolve(undefined);
    if (handle.joining !== undefined)
      return handle.joining.joined().then(() => this.#nextFromCluster(), endIfClosed);
    this.#watcher ??= handle.watchKeys(this.#filter);
    return this.#watcher.next();
  }

  async return(): Promise<IteratorResult<Change>> {
    this.#isDone = true;
    this.#watcher?.close();
    return { done: true, value: undefined };
  }
}

function endIfClosed(error: RingcacheError): undefined {
  if (error.code !== "CLOSED") throw error;
  return undefined;
}

const entryChangeTypes: Readonly<Partial<Record<ChangeKind, EntryChange["type"]>>> = {
  [ChangeKind.set]: "set",
  [ChangeKind.delete]: "delete",
  [ChangeKind.expire]: "expire",
  [ChangeKind.evict]: "evict",
};

/** Returns undefined for keys that the library can't address: those with an internal prefix or invalid UTF-8. */
function changeOf({ kind, name }: ClusterChange, scopePrefix: string): Change | undefined {
  const bytes = Buffer.from(name, "latin1");
  if (hasPrefix(bytes)) return undefined;
  const text = bytes.toString("utf8");
  const type = entryChangeTypes[kind];
  if (type !== undefined) {
    return isUtf8(bytes) ? { type, key: text.slice(scopePrefix.length) } : undefined;
  }
  if (kind === ChangeKind.gap) return { type: "gap" };
  if (kind === ChangeKind.clear) return { type: "clear", prefix: text.slice(scopePrefix.length) };
  return { type: "invalidate", tag: text, mode: kind === ChangeKind.deleteTag ? "delete" : "expire" };
}

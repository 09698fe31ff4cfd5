/**
 * Implements CLIENT TRACKING: clients that cache values receive an invalidation when a key changes anywhere
 * in the cluster. The server watches all key changes while at least one client has tracking on. It remembers
 * which keys each client has read, and stops tracking a key once it has invalidated it. After a gap in the
 * change stream, every client receives a full invalidation.
 */

import { messageOf } from "../../../base/errors.ts";
import { ChangeKind } from "../../../cache/watches/change.ts";
import type { Watcher } from "../../../cache/watches/watcher.ts";
import { clientKey } from "../../../storage/databases.ts";
import type { KeyTracking, Queued, RedisContext, Session, Tracking } from "../../execution/session.ts";
import { keyPositions } from "../../registry/key-positions.ts";

/** Approximate memory overhead of a tracked key (excluding its name) and of each client that has read it. */
const keyBytes = 224;
const readerBytes = 24;
/** Beyond this, or a quarter of `--max-buffers`, the oldest tracked keys are invalidated. */
const trackedBytesMax = 64 * 1024 * 1024;
/** The memory limit for invalidations that have not been sent yet. */
const pendingBytesMax = 8 * 1024 * 1024;
/** Keys are tracked individually only for requests with at most this many arguments. */
const keysPerRequestMax = 1_024;
/** A chunk of this size takes a fraction of a millisecond. */
const invalidationsPerChunk = 64;
const keysPerMessageMax = 256;
const channel = Buffer.from("__redis__:invalidate");
const invalidate = Buffer.from("invalidate");

/** An invalidation that has not been sent to all of its clients yet. */
interface PendingInvalidation {
  /** Undefined invalidates all keys. */
  readonly keys: readonly string[] | undefined;
  readonly clients: Iterator<Session>;
  readonly sizeBytes: number;
}

/** Maps each BCAST prefix to the clients that track it. */
class TrackedPrefixes {
  readonly #clients = new Map<string, Set<Session>>();
  /** How many prefixes there are of each length. */
  readonly #lengths = new Map<number, number>();

  get size(): number {
    return this.#clients.size;
  }

  /** Replaces the client's prefixes. */
  set(client: Session, prefixes: readonly string[]): void {
    for (const prefix of client.tracking?.prefixes ?? []) this.#remove(client, prefix);
    for (const prefix of prefixes) {
      const clients = this.#clients.get(prefix) ?? new Set();
      if (clients.size === 0) this.#count(prefix, 1);
      this.#clients.set(prefix, clients.add(client));
    }
  }

  /** Yields the set of clients for each prefix that matches `key`. */
  *of(key: string): Generator<ReadonlySet<Session>> {
    for (const length of this.#lengths.keys()) {
      const clients = length <= key.length ? this.#clients.get(key.slice(0, length)) : undefined;
      if (clients !== undefined) yield clients;
    }
  }

  #remove(client: Session, prefix: string): void {
    const clients = this.#clients.get(prefix);
    if (clients?.delete(client) !== true || clients.size > 0) return;
    this.#clients.delete(prefix);
    this.#count(prefix, -1);
  }

  #count({ length }: string, more: number): void {
    const count = (this.#lengths.get(length) ?? 0) + more;
    if (count === 0) this.#lengths.delete(length);
    else this.#lengths.set(length, count);
  }
}

export class TrackedKeys implements KeyTracking {
  readonly #context: RedisContext;
  /** Maps each key (as latin1) to the IDs of the clients that have read it. */
  readonly #readers = new Map<string, Set<number>>();
  /**
   * Clients with reads that could not be tracked. They receive a full invalidation at the next change of any
   * key.
   */
  readonly #overflowedClients = new Set<Session>();
  readonly #clients = new Set<Session>();
  readonly #prefixes = new TrackedPrefixes();
  /** One cleanup function per client, so that repeated CLIENT TRACKING calls don't accumulate them. */
  readonly #cleanups = new WeakMap<Session, () => void>();
  #sizeBytes = 0;
  #pending: PendingInvalidation[] = [];
  /** Keys changed in this tick, for BCAST clients. As in Redis, several are sent in one message. */
  #changedKeys: string[] = [];
  #pendingBytes = 0;
  #isSending = false;
  #onDrained: () => void = () => {};
  #watch: { readonly watcher: Watcher; readonly begun: Promise<void> } | undefined;

  constructor(context: RedisContext) {
    this.#context = context;
  }

  get clients(): number {
    return this.#clients.size;
  }

  get keys(): number {
    return this.#readers.size;
  }

  async track(session: Session, tracking: Tracking): Promise<void> {
    this.#prefixes.set(session, tracking.prefixes);
    session.tracking = tracking;
    this.#clients.add(session);
    let forget = this.#cleanups.get(session);
    if (forget === undefined) {
      forget = () => this.untrack(session);
      this.#cleanups.set(session, forget);
    }
    session.cleanups.add(forget);
    this.#watch ??= this.#begin();
    await this.#watch.begun;
  }

  untrack(session: Session): void {
    this.#prefixes.set(session, []);
    session.tracking = undefined;
    this.#clients.delete(session);
    this.#overflowedClients.delete(session);
    if (this.#clients.size > 0) return;
    this.#watch?.watcher.close();
    this.#watch = undefined;
    this.#readers.clear();
    this.#sizeBytes = 0;
  }

  recordRequest(session: Session, request: Queued): void {
    const tracking = session.tracking!;
    const { name } = request.spec;
    if (name.startsWith("client|")) return;
    const queued = name === "exec" ? (session.transaction?.queued ?? []) : [];
    let seen = 0;
    for (const one of [request, ...queued]) {
      seen += one.args.length;
      if (seen <= keysPerRequestMax) this.#recordKeys(session, tracking, one);
      else if (!tracking.isBroadcast) this.#overflowedClients.add(session);
    }
    // CLIENT CACHING before MULTI applies to the whole transaction.
    if (name !== "multi") tracking.caching = undefined;
  }

  #recordKeys(session: Session, tracking: Tracking, { spec, args }: Queued): void {
    const { caching, isBroadcast, mode, noLoop } = tracking;
    if (isBroadcast || !spec.hasKeys) return;
    const isRead = spec.flags.has("readonly");
    const isWanted = mode === "all" || (mode === "optin" ? caching === "yes" : caching !== "no");
    if (isRead ? !isWanted : !noLoop) return;
    for (const position of keyPositions(spec, args) ?? []) {
      const key = clientKey(args[position]!).toString("latin1");
      if (isRead) this.#add(key, session);
      else if (this.#readers.get(key)?.delete(session.id) === true) this.#sizeBytes -= readerBytes;
    }
  }

  #add(key: string, session: Session): void {
    if (this.#pendingBytes > pendingBytesMax) {
      this.#overflowedClients.add(session);
      return;
    }
    let readers = this.#readers.get(key);
    if (readers === undefined) {
      readers = new Set();
      this.#readers.set(key, readers);
      this.#sizeBytes += keyBytes + key.length;
    }
    if (!readers.has(session.id)) this.#sizeBytes += readerBytes;
    readers.add(session.id);
    const sizeBytesMax = Math.min(trackedBytesMax, this.#context.budget.sizeBytesMax / 4);
    while (this.#sizeBytes > sizeBytesMax) this.#invalidateKey(this.#readers.keys().next().value!);
  }

  #begin(): { readonly watcher: Watcher; readonly begun: Promise<void> } {
    const watcher = this.#context.service.watchKeys({ prefix: "" });
    const begun = new Promise<void>((resolve) => void this.#listen(watcher, resolve));
    return { watcher, begun };
  }

  async #listen(watcher: Watcher, begun: () => void): Promise<void> {
    let isFirst = true;
    try {
      for (let change = await watcher.next(); change !== undefined; change = await watcher.next()) {
        // The first event marks the start of the watch, when no client has read anything yet.
        if (!isFirst) this.#onChange(change.kind, change.name);
        isFirst = false;
        begun();
        // Backpressure: while this waits, the owners buffer changes up to their limit.
        if (this.#pendingBytes > pendingBytesMax)
          await new Promise<void>((resolve) => (this.#onDrained = resolve));
      }
    } catch (error) {
      const { log } = this.#context;
      log.warn({ event: "tracking-ended", error: messageOf(error) }, "client tracking was interrupted");
      // Clients can no longer trust their caches. They may enable tracking again.
      this.#invalidateAll();
      for (const client of [...this.#clients]) this.untrack(client);
    }
    begun();
  }

  #onChange(kind: ChangeKind, stored: string): void {
    if (kind < ChangeKind.set || kind > ChangeKind.evict) {
      this.#invalidateAll();
      return;
    }
    if (this.#overflowedClients.size > 0) {
      this.#enqueue(undefined, [...this.#overflowedClients].values());
      this.#overflowedClients.clear();
    }
    // As in Redis, keys are tracked by name, regardless of the database.
    const name = clientKey(Buffer.from(stored, "latin1")).toString("latin1");
    this.#invalidateKey(name);
    if (this.#prefixes.size === 0) return;
    this.#changedKeys.push(name);
    if (this.#changedKeys.length === 1) this.#context.runtime.soon(() => this.#broadcast());
    else if (this.#changedKeys.length === keysPerMessageMax) this.#broadcast();
  }

  #broadcast(): void {
    const keys = this.#changedKeys;
    this.#changedKeys = [];
    const byPrefix = new Map<ReadonlySet<Session>, string[]>();
    for (const key of keys) {
      for (const clients of this.#prefixes.of(key)) {
        const matched = byPrefix.get(clients);
        if (matched === undefined) byPrefix.set(clients, [key]);
        else matched.push(key);
      }
    }
    for (const [clients, matched] of byPrefix)
      this.#enqueue(matched, clients.values(), keyBytes * matched.length);
  }

  #invalidateKey(key: string): void {
    const readers = this.#readers.get(key);
    if (readers === undefined) return;
    this.#readers.delete(key);
    const sizeBytes = keyBytes + key.length + readerBytes * readers.size;
    this.#sizeBytes -= sizeBytes;
    this.#enqueue([key], this.#sessionsOf(readers), sizeBytes);
  }

  *#sessionsOf(readers: ReadonlySet<number>): Generator<Session> {
    for (const id of readers) {
      const client = this.#context.sessions.get(id);
      if (client?.tracking?.isBroadcast === false) yield client;
    }
  }

  #invalidateAll(): void {
    this.#readers.clear();
    this.#overflowedClients.clear();
    this.#sizeBytes = 0;
    // A full invalidation supersedes all pending ones.
    this.#pending = [];
    this.#changedKeys = [];
    this.#pendingBytes = 0;
    this.#enqueue(undefined, this.#clients.values());
  }

  #enqueue(keys: readonly string[] | undefined, clients: Iterator<Session>, sizeBytes = keyBytes): void {
    this.#pending.push({ keys, clients, sizeBytes });
    this.#pendingBytes += sizeBytes;
    if (!this.#isSending) this.#scheduleSend();
  }

  #scheduleSend(): void {
    this.#isSending = this.#pending.length > 0;
    if (this.#isSending) this.#context.scheduler.run(this, this.#sendChunk, this.#failed);
    else this.#onDrained();
  }

  readonly #failed = (err: unknown): void => {
    const { log } = this.#context;
    log.error(
      { event: "defect-survived", where: "redis", err },
      "internal error while sending an invalidation",
    );
    this.#scheduleSend();
  };

  readonly #sendChunk = (): void => {
    for (let left = invalidationsPerChunk; left > 0 && this.#pending.length > 0; left--) {
      const { keys, clients, sizeBytes } = this.#pending[0]!;
      const { done, value: client } = clients.next();
      if (done !== true) this.#send(client, keys);
      else {
        this.#pending.shift();
        this.#pendingBytes -= sizeBytes;
      }
    }
    this.#scheduleSend();
  };

  /** If `keys` is undefined, all keys are invalidated. */
  #send(client: Session, keys: readonly string[] | undefined): void {
    const { tracking } = client;
    if (tracking === undefined) return;
    const target = tracking.redirect === 0 ? client : this.#context.sessions.get(tracking.redirect);
    if (target === undefined) {
      if (!tracking.isBroken && client.protocol === 3) {
        client.push((out) => {
          out.push(2);
          out.bulk(Buffer.from("tracking-redir-broken"));
          out.integer(tracking.redirect);
        });
      }
      tracking.isBroken = true;
      return;
    }
    // A RESP2 connection can receive invalidations only while it is subscribed.
    if (target.protocol === 2 && target.subscriptions === 0) return;
    target.push((out) => {
      out.push(target.protocol === 3 ? 2 : 3);
      if (target.protocol === 3) out.bulk(invalidate);
      else {
        out.bulk(Buffer.from("message"));
        out.bulk(channel);
      }
      if (keys === undefined) {
        out.nullArray();
        return;
      }
      out.array(keys.length);
      for (const key of keys) out.bulk(Buffer.from(key, "latin1"));
    });
  }
}

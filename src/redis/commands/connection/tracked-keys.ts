/**
 * Implements CLIENT TRACKING: clients that cache values receive an invalidation when a key changes anywhere
 * in the cluster. The server watches all key changes while at least one client has tracking on. It remembers
 * which keys each client has read, and stops tracking a key once it has invalidated it. After a gap in the
 * change stream, every client receives a full invalidation.
 */

import { messageOf } from "../../../base/errors.ts";
import { Queue } from "../../../base/queue.ts";
import type { Timer } from "../../../base/runtime.ts";
import { ChangeKind } from "../../../node/watches/change.ts";
import type { Watcher } from "../../../node/watches/watcher.ts";
import { clientKey, databaseOf } from "../../../storage/databases.ts";
import type {
  KeyTracking,
  Queued,
  RedisContext,
  Session,
  TrackedCall,
  Tracking,
} from "../../execution/session.ts";
import { keyPositions } from "../../registry/key-positions.ts";
import { onFieldExpiry } from "./field-expiries.ts";
import { TrackedPrefixes } from "./tracked-prefixes.ts";
import { isCertainWrite, isRead, takeCaching } from "./tracked-requests.ts";

/** Approximate memory overhead of a tracked key (excluding its name) and of each client that has read it. */
const keyBytes = 224;
const readerBytes = 24;
const fieldExpiryBytes = 512;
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

interface TrackedKey {
  /** By the ID of each client that has read the key: the number of its own changes that NOLOOP has yet to skip. */
  readonly readers: Map<number, number>;
  /** By database, if the key was read as a hash. */
  fieldExpiries?: Map<number, Timer>;
}

function keysOf({ spec, args }: Queued): Buffer[] {
  return (keyPositions(spec, args) ?? []).map((position) => args[position]!);
}

/** As in Redis, keys are tracked by name, regardless of the database. */
function nameOf(stored: Buffer): string {
  return clientKey(stored).toString("latin1");
}

function trackedSizeBytes(key: string, { readers, fieldExpiries }: TrackedKey): number {
  return keyBytes + key.length + readerBytes * readers.size + fieldExpiryBytes * (fieldExpiries?.size ?? 0);
}

function cancelTimers({ fieldExpiries }: TrackedKey): void {
  for (const timer of fieldExpiries?.values() ?? []) timer.cancel();
}

export class TrackedKeys implements KeyTracking {
  readonly #context: RedisContext;
  /** By name, as latin1. */
  readonly #keys = new Map<string, TrackedKey>();
  /** Clients with reads that could not be tracked. They receive a full invalidation at the next change of any key. */
  readonly #overflowedClients = new Set<Session>();
  readonly #clients = new Set<Session>();
  readonly #prefixes = new TrackedPrefixes();
  /** One cleanup function per client, so that repeated CLIENT TRACKING calls don't accumulate them. */
  readonly #cleanups = new WeakMap<Session, () => void>();
  #sizeBytes = 0;
  #pending = new Queue<PendingInvalidation>();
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
    return this.#keys.size;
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
    this.#clearKeys();
  }

  flush(session: Session): void {
    this.#enqueue(undefined, [session].values());
  }

  recordRequest(call: TrackedCall): void {
    const { session, args } = call;
    const spec = call.spec!;
    const tracking = session.tracking!;
    const queued = spec.name === "exec" ? (session.transaction?.queued ?? []) : [];
    if (tracking.isBroadcast) {
      this.#recordHashReads([{ spec, args }, ...queued], session);
      return;
    }
    if (!call.isPart) {
      call.isTracked = takeCaching(call, tracking);
      if (tracking.noLoop && args.length <= keysPerRequestMax && isCertainWrite(call))
        this.#skipOwnChanges(call);
    }
    if (!call.isTracked) return;
    let seen = 0;
    for (const one of [{ spec, args }, ...queued]) {
      seen += one.args.length;
      if (seen > keysPerRequestMax) this.#overflowedClients.add(session);
      else if (one.spec.hasKeys && isRead(one))
        for (const key of keysOf(one)) this.#add(key, session, one.spec.group === "hash");
    }
  }

  /** The expiry of a field is not among the changes that are broadcast, so it is tracked for BCAST clients too. */
  #recordHashReads(requests: readonly Queued[], session: Session): void {
    const reads = requests.filter((one) => one.spec.group === "hash" && isRead(one));
    if (reads.length > keysPerRequestMax) this.#overflowedClients.add(session);
    for (const key of reads.slice(0, keysPerRequestMax).flatMap(keysOf)) {
      const name = nameOf(key);
      if (session.tracking!.prefixes.some((prefix) => name.startsWith(prefix))) this.#add(key, session, true);
    }
  }

  /**
   * A change doesn't name its client, so NOLOOP skips one change per write and keeps tracking the key. If that was another
   * client's change, the write's own causes the invalidation.
   */
  #skipOwnChanges(call: TrackedCall): void {
    const { id } = call.session;
    const names = new Set(keysOf({ spec: call.spec!, args: call.args }).map(nameOf));
    for (const name of names) {
      const readers = this.#keys.get(name)?.readers;
      if (readers?.has(id) === true) readers.set(id, readers.get(id)! + 1);
      else names.delete(name);
    }
    call.onError = () => {
      for (const name of names) this.#invalidateKey(name);
    };
  }

  #add(stored: Buffer, session: Session, isHash: boolean): void {
    if (this.#pendingBytes > pendingBytesMax) {
      this.#overflowedClients.add(session);
      return;
    }
    const key = nameOf(stored);
    const known = this.#keys.get(key);
    const tracked: TrackedKey = known ?? { readers: new Map() };
    if (known === undefined) this.#keys.set(key, tracked);
    else this.#sizeBytes -= trackedSizeBytes(key, known);
    if (!tracked.readers.has(session.id)) tracked.readers.set(session.id, 0);
    if (isHash && tracked.fieldExpiries?.has(databaseOf(stored)) !== true) {
      const timer = onFieldExpiry(this.#context, stored, () => this.#invalidateKey(key));
      tracked.fieldExpiries = (tracked.fieldExpiries ?? new Map()).set(databaseOf(stored), timer);
    }
    this.#sizeBytes += trackedSizeBytes(key, tracked);
    const sizeBytesMax = Math.min(trackedBytesMax, this.#context.budget.sizeBytesMax / 4);
    while (this.#sizeBytes > sizeBytesMax) this.#invalidateKey(this.#keys.keys().next().value!);
  }

  #begin(): { readonly watcher: Watcher; readonly begun: Promise<void> } {
    const watcher = this.#context.service.watchKeys({ prefix: "", isLossless: true });
    const begun = new Promise<void>((resolve) => void this.#listen(watcher, resolve));
    return { watcher, begun };
  }

  async #listen(watcher: Watcher, begun: () => void): Promise<void> {
    let hasBegun = false;
    try {
      for (let change = await watcher.next(); change !== undefined; change = await watcher.next()) {
        // The first gap marks the start of the watch, when no client has read anything yet.
        if (hasBegun) this.#onChange(change.kind, change.name);
        else if (change.kind === ChangeKind.gap) {
          hasBegun = true;
          begun();
        }
        // Backpressure: while this waits, the owners buffer changes up to their limit.
        if (this.#pendingBytes > pendingBytesMax)
          await new Promise<void>((resolve) => (this.#onDrained = resolve));
      }
    } catch (error) {
      const { log } = this.#context;
      log.warn({ event: "tracking-ended", error: messageOf(error) }, "client tracking was interrupted");
      // A client that stayed connected would keep caching values.
      for (const client of [...this.#clients]) client.destroy();
    }
    begun();
  }

  #onChange(kind: ChangeKind, stored: string): void {
    if (kind < ChangeKind.set || (kind > ChangeKind.evict && kind !== ChangeKind.touch)) {
      this.#invalidateAll();
      return;
    }
    if (this.#overflowedClients.size > 0) {
      this.#enqueue(undefined, [...this.#overflowedClients].values());
      this.#overflowedClients.clear();
    }
    const name = nameOf(Buffer.from(stored, "latin1"));
    this.#keyChanged(name);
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
      this.#enqueue(
        matched,
        clients.values(),
        matched.reduce((sum, { length }) => sum + keyBytes + length, 0),
      );
  }

  #keyChanged(key: string): void {
    const readers = this.#keys.get(key)?.readers;
    if (readers === undefined) return;
    const told: number[] = [];
    for (const [id, skips] of readers) {
      if (skips === 0) told.push(id);
      else readers.set(id, skips - 1);
    }
    if (told.length === readers.size) this.#invalidateKey(key, true);
    else if (told.length > 0) {
      for (const id of told) readers.delete(id);
      this.#sizeBytes -= readerBytes * told.length;
      this.#enqueue([key], this.#sessionsOf(told, true), keyBytes + key.length + readerBytes * told.length);
    }
  }

  /** `isBroadcast`: the cause is a change, of which BCAST clients are told anyway. */
  #invalidateKey(key: string, isBroadcast = false): void {
    const tracked = this.#keys.get(key);
    if (tracked === undefined) return;
    this.#keys.delete(key);
    cancelTimers(tracked);
    const sizeBytes = trackedSizeBytes(key, tracked);
    this.#sizeBytes -= sizeBytes;
    this.#enqueue([key], this.#sessionsOf(tracked.readers.keys(), isBroadcast), sizeBytes);
  }

  #clearKeys(): void {
    for (const tracked of this.#keys.values()) cancelTimers(tracked);
    this.#keys.clear();
    this.#sizeBytes = 0;
  }

  *#sessionsOf(readers: Iterable<number>, isBroadcast: boolean): Generator<Session> {
    for (const id of readers) {
      const client = this.#context.sessions.get(id);
      if (client?.tracking !== undefined && !(isBroadcast && client.tracking.isBroadcast)) yield client;
    }
  }

  #invalidateAll(): void {
    this.#clearKeys();
    this.#overflowedClients.clear();
    // A full invalidation supersedes all pending ones.
    this.#pending = new Queue();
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
      const { keys, clients, sizeBytes } = this.#pending.at(0)!;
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

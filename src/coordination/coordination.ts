/**
 * The small key-value store through which nodes agree: who is alive, who owns what. NATS JetStream KV, PostgreSQL, a
 * folder and in-process memory pass one contract suite (`tests/contract/coordination.ts`).
 *
 * What a caller may rely on, and no more:
 * - a compare-and-set (`create`, `update`, `remove`) that answers `written: true` was applied exactly once, on
 *   exactly the named revision; this is the only authoritative read there is;
 * - `written: false` means another revision is there;
 * - a throw with code `COORDINATION_TIMEOUT` says nothing: the write may have been stored or still be;
 * - `get` and `watch` may be stale, but a watch delivers the changes of one key in the order of their revisions,
 *   and in the end the last one; keys that begin with {@link quietPrefix} are left out;
 * - revisions grow with every write to the bucket for as long as it lives. A bucket that lost its data (its stream was
 *   deleted, the server came back with an empty disk) begins another life: it is made anew by whoever notices first,
 *   `generation` changes, every watch is told `lost`, and revisions start over. No write that was given a revision
 *   before that, nor a `create`, takes effect in the new life, and no answer of the old life comes after `lost`.
 */
import type { CertificateExpiry } from "../net/tls/expiry.ts";

/** Watches aren't told of such keys. So what is large and rarely read doesn't go to everybody who watches. */
export const quietPrefix = "quiet.";

/** One stored value. Revisions are positive and grow within a bucket. */
export interface Entry {
  readonly key: string;
  readonly value: Uint8Array;
  readonly revision: number;
}

/** What a watch delivers. `value` undefined: the key was removed or expired. */
export interface Change {
  readonly key: string;
  readonly value: Uint8Array | undefined;
  readonly revision: number;
}

export type WriteResult = { readonly written: true; readonly revision: number } | { readonly written: false };

export interface WatchHandlers {
  /** Each key's present value first, then every change. Intermediate revisions of a key may be skipped. */
  change(change: Change): void;
  /** All values that were there when the watch began have been delivered. Called once. */
  current?(): void;
  /**
   * The bucket has lost all its data: what was known of revisions is void from here on, and what is in the bucket now
   * follows as changes. All watches of one bucket object are told in the same turn, before it takes another call.
   */
  lost(): void;
  /**
   * The watch has ended for good, because the store was closed, and the caller didn't stop it. A lost connection is not
   * an end: the watch resumes by itself and delivers what it missed.
   */
  ended?(error: Error): void;
}

export interface Watch {
  /**
   * Spares the store sending changes until {@link resume}, if nobody else who watches by the same bucket object needs them. `lost` and `ended` are told
   * all the same.
   */
  pause(): void;
  /** Delivers what has changed since {@link pause}, and goes on. */
  resume(): void;
  stop(): void;
}

/** A loss is noticed by the bucket's watches; a bucket object without any finds out by calls that fail. */
export interface Bucket {
  readonly name: string;
  /** Names the present life of the bucket, the same on every node; empty while it is changing. */
  readonly generation: string;
  /** May be stale. Throws COORDINATION_TIMEOUT or COORDINATION_UNAVAILABLE. */
  get(key: string): Promise<Entry | undefined>;
  /** Writes if the key has no value: never had one, was removed or expired. */
  create(key: string, value: Uint8Array): Promise<WriteResult>;
  /** Writes if the key's latest revision is `revision`. */
  update(key: string, value: Uint8Array, revision: number): Promise<WriteResult>;
  /** Removes the value if the key's latest revision is `revision`; watchers see a change without a value. */
  remove(key: string, revision: number): Promise<WriteResult>;
  /**
   * Clears away what removal `revision` of the key has left behind, unless something was written since. Watches that haven't been told of the removal never are. What there is of it
   * may stay, as a store can forbid this. Throws as {@link get}.
   */
  forget(key: string, revision: number): Promise<void>;
  watch(handlers: WatchHandlers): Watch;
}

export interface BucketOptions {
  /** Old entries are collected this many milliseconds after their write; absent: never. Only NATS and memory support it. */
  readonly ttlMs?: number;
  /**
   * Marks a bucket of heartbeats: each live writer rewrites its entry at least this often. Such a bucket need not
   * survive a power failure of all its writers.
   */
  readonly leaseMs?: number;
  /** Keys that are renewed all the time, and whose last writes a power failure of all writers may undo. */
  readonly volatileKeys?: readonly string[];
  /** Whether an update only renews the value. Watches may hear of a renewal later than of other changes. */
  readonly isRenewal?: (before: Uint8Array, after: Uint8Array) => boolean;
}

export type CoordinationStatus = "connected" | "disconnected" | "closed";

/** Messages of at most {@link channelMessageBytesMax}. */
export interface Channel {
  /** Resolves when what others send from now on is heard; never rejects. */
  readonly ready: Promise<void>;
  /** Whether it was sent: not after this was closed. Throws INTERNAL if it is too long. */
  send(message: Uint8Array): boolean;
  close(): void;
}

/** What the store knows of whoever answers under a name; `unknown`: it can't be asked, or didn't say in time. */
export type Presence = "present" | "absent" | "unknown";

/** From where a node sees the store. */
export interface Vantage {
  /** Names the server that the node is connected to. */
  readonly server: string;
  /** Nobody can be connected elsewhere: who is absent here is absent everywhere. */
  readonly isOnly: boolean;
  /** All nodes are processes of this machine and its kernel answers for them, so no network fault can feign an absence. */
  readonly isLocal?: boolean;
}

/** 1 MiB, which NATS takes unless it is told otherwise, less what names the sender. */
export const channelMessageBytesMax = 1024 * 1024 - 64;

export interface Coordination {
  /** What messages call the store, in the middle of a sentence: "NATS", "the coordination folder". */
  readonly name: string;
  /** Where the store is, for messages: a URL without credentials, a folder's path, or "memory". */
  readonly location: string;
  /** The store starts empty with the process that hosts it, so a recovery request can't be left in it. */
  readonly isTemporary?: boolean;
  readonly status: CoordinationStatus;
  /** Why watches can't be resumed though the store is connected: this node hears of no changes. Empty if it does. */
  readonly deafness: string;
  /** Risks that do not affect operation yet, such as too few replicas. Shown by `status`. */
  readonly warnings?: readonly string[];
  /** Of the TLS files that this node uses for the store. */
  certificates?(): readonly CertificateExpiry[];
  /** Opens the bucket, making it if it isn't there. Names: letters, digits, `-` and `_`. */
  openBucket(name: string, options?: BucketOptions): Promise<Bucket>;
  /**
   * Opens a channel: what one who has it open sends, all the others receive, if they are connected at that moment; nothing is
   * kept, and nothing is sent again. Names: letters, digits, `-` and `_`. Absent if the store has no channels.
   */
  openChannel?(name: string, receive: (message: Uint8Array) => void): Channel;
  readonly vantage: Vantage;
  /** Although connected, {@link seek} may keep answering `unknown` for a process that has ended, as behind a pooler. */
  readonly mayLackPresence?: boolean;
  /** Answers those who {@link seek} `name` until the returned function is called. Names: letters, digits, `-` and `_`. */
  answerAs(name: string): () => void;
  /**
   * Whether somebody answers under `name`. `absent`: nobody who is connected does, as far as the server sees; somebody whose
   * connection has just broken may be about to have another. Never rejects.
   */
  seek(name: string, timeoutMs: number): Promise<Presence>;
  /** The address of this machine towards the store: that by which it is reached from there. Throws COORDINATION_UNAVAILABLE. */
  localHost(): Promise<string>;
  /** Calls `listener` at every change of {@link status}; the returned function ends that. */
  onStatus(listener: (status: CoordinationStatus) => void): () => void;
  /** Ends every watch and, where there is one, the connection. Calls under way fail with CLOSED. */
  close(): Promise<void>;
}

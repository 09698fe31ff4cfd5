/**
 * The owner's side of watches: reports changes in this node's partitions to watchers. Changes that may have
 * been missed, because another node owned the partition or the watcher was too slow, are reported as a gap.
 * Watchers poll, which gives them backpressure.
 */

import type { Runtime, Timer } from "../../base/runtime.ts";
import type { IncomingRequest } from "../../peers/messages.ts";
import type { Relay } from "../../ring/health/relay.ts";
import { PeerKind } from "../../ring/rpc/peer-kinds.ts";
import { type Key, keyOf } from "../../storage/span.ts";
import type { OwnedPartition } from "../partition/owned-partition.ts";
import type { Partitions } from "../partition/partitions.ts";
import {
  type Change,
  ChangeKind,
  decodeFeedRequest,
  encodeFeed,
  type FeedAnswer,
  type FeedRequest,
  type Filter,
  feedsMax,
  feedsSizeBytesMax,
  holdMs,
  isMarker,
} from "./change.ts";
import { ChangeFollower } from "./change-follower.ts";
import { type FeedMemory, WatchFeed } from "./feed.ts";

const reviewEveryMs = 1_000;
/** A feed is closed if its watcher doesn't poll for this long, because the watcher is gone or not consuming changes. */
const idleMsMax = 30_000;
/** Shorter, because a lossless feed may hold far more memory. */
const orphanedIdleMsMax = 2_000;

export interface FeedsOptions {
  readonly ring: { readonly relay: Relay; partitionFor(key: Buffer): number };
  readonly runtime: Runtime;
  readonly partitions: Partitions;
  /** Whether that incarnation is a living member or client. */
  isPresent?(incarnation: string): boolean;
  /** The node's buffer budget, of which the feeds may use half. */
  readonly budget?: { readonly sizeBytesMax: number } | undefined;
}

/** A key that is watched individually. */
interface Watched {
  readonly key: Key;
  readonly partition: number;
  readonly feeds: Set<WatchFeed>;
}

export class Feeds {
  /** By ID. */
  readonly lossless: Map<string, WatchFeed> = new Map();
  readonly #options: FeedsOptions;
  readonly #byId = new Map<string, WatchFeed>();
  readonly #byKey = new Map<string, Watched>();
  readonly #byPrefix = new Map<string, Set<WatchFeed>>();
  /** The number of watched prefixes by their length, so that a change needn't be compared with each. */
  readonly #prefixLengths = new Map<number, number>();
  readonly #keysByPartition: Set<Key>[] = [];
  readonly #followers = new Map<OwnedPartition, ChangeFollower>();
  readonly #held: FeedMemory = { sizeBytes: 0 };
  /** The changes that are waiting to be committed. */
  readonly #pending: FeedMemory = { sizeBytes: 0 };
  /** The number of feeds that want keyspace events. */
  #withEvents = 0;
  #review: Timer | undefined;
  #isClosed = false;

  constructor(options: FeedsOptions) {
    this.#options = options;
    options.ring.relay.handle(PeerKind.watch, (request) => this.#serve(request));
  }

  get heldBytes(): number {
    return this.#held.sizeBytes + this.#pending.sizeBytes;
  }

  /**
   * Called when this node starts serving the partition. Reports a gap, because watchers may have missed
   * earlier changes.
   */
  activated(owned: OwnedPartition): void {
    if (this.#byId.size === 0) return;
    this.#follow(owned);
    this.#publish([gapOf(owned)], ({ filter }) => filter.isLossless !== true);
    this.#publish([markerOf(ChangeKind.activated, owned)]);
  }

  /** Called when this node has stopped serving the partition, and its writes are committed and gone from near caches. */
  sealed(owned: OwnedPartition): void {
    if (this.lossless.size === 0 || this.#options.partitions.find(owned.partition) !== owned) return;
    this.#followers.get(owned)?.publishAll();
    this.#publish([markerOf(ChangeKind.sealed, owned)]);
  }

  /** Handles a request from a local or remote watcher. */
  handle(request: FeedRequest, reply: (answer: FeedAnswer) => void): void {
    const { id, step, after } = request;
    const feed = this.#byId.get(id);
    if ((step === "begin" || step === "prepare") && !this.#isClosed) this.#open(request, reply);
    else if (step === "end" || feed?.hasBegun !== true) {
      this.#end(id);
      reply({ state: "over", from: 0, changes: [] });
    } else {
      this.#update(feed, request);
      if (step === "go on") feed.poll(after, this.#options.runtime.monotonicMs(), reply);
      else void this.#published().then(() => reply({ state: "open", from: feed.last + 1, changes: [] }));
    }
  }

  /** Whether the feed is lossless, and its watcher's node has left the cluster or is not known here yet. */
  isOrphaned({ watcher }: WatchFeed): boolean {
    return watcher !== undefined && this.#options.isPresent?.(watcher) !== true;
  }

  close(): void {
    this.#isClosed = true;
    this.#review?.cancel();
    for (const id of [...this.#byId.keys()]) this.#end(id);
  }

  get #sizeBytesMax(): number {
    return Math.min(feedsSizeBytesMax, (this.#options.budget?.sizeBytesMax ?? Number.POSITIVE_INFINITY) / 2);
  }

  #serve(request: IncomingRequest): void {
    this.handle(decodeFeedRequest(request.payload), (answer) => request.reply(encodeFeed(answer)));
  }

  #open(request: FeedRequest, reply: (answer: FeedAnswer) => void): void {
    const { id, step, filter } = request;
    const nowMs = this.#options.runtime.monotonicMs();
    if (!this.#byId.has(id) && this.#byId.size < feedsMax)
      this.#begin(id, new WatchFeed(filter, nowMs, this.#held));
    const feed = this.#byId.get(id);
    if (feed !== undefined) this.#update(feed, request);
    if (feed === undefined || step === "prepare") {
      reply({ state: feed === undefined ? "full" : "open", from: 0, changes: [] });
      return;
    }
    feed.hasBegun = true;
    if (this.lossless.has(id)) {
      feed.poll(0, nowMs, reply);
      feed.answer();
      return;
    }
    const serving = [...this.#options.partitions.all()].filter((owned) => owned.serving);
    const gaps = serving.map(gapOf).filter((gap) => this.#covers(filter, gap.partition));
    reply({ state: "open", from: 0, changes: gaps });
  }

  /** Makes the feed lossless if that is requested: at its beginning, or when the feature level has risen. */
  #update(feed: WatchFeed, { id, filter, watcher }: FeedRequest): void {
    if (filter.isLossless !== true) return;
    feed.watcher = watcher;
    if (this.lossless.has(id)) return;
    feed.filter = filter;
    this.lossless.set(id, feed);
    const markers = [...this.#options.partitions.all()].map((owned) =>
      markerOf(owned.serving ? ChangeKind.serving : ChangeKind.sealed, owned),
    );
    this.#publish(markers, (one) => one === feed);
  }

  /** Resolves once the changes of all writes so far are in the feeds. */
  #published(): Promise<unknown> {
    return Promise.all([...this.#followers.values()].map((follower) => follower.published()));
  }

  #begin(id: string, feed: WatchFeed): void {
    this.#byId.set(id, feed);
    if (feed.filter.events === true) this.#withEvents++;
    const { key: name, prefix = "" } = feed.filter;
    if (name === undefined) {
      if (!this.#byPrefix.has(prefix)) this.#countPrefix(prefix, 1);
      this.#byPrefix.set(prefix, (this.#byPrefix.get(prefix) ?? new Set()).add(feed));
    } else {
      const bytes = Buffer.from(name, "latin1");
      const partition = this.#options.ring.partitionFor(bytes);
      const watched = this.#byKey.get(name) ?? { key: keyOf(bytes), partition, feeds: new Set() };
      watched.feeds.add(feed);
      this.#byKey.set(name, watched);
      this.#keysByPartition[partition] ??= new Set();
      this.#keysByPartition[partition].add(watched.key);
    }
    for (const owned of this.#options.partitions.all()) this.#follow(owned);
    this.#review ??= this.#schedule();
  }

  #end(id: string): void {
    const feed = this.#byId.get(id);
    if (feed === undefined) return;
    this.#byId.delete(id);
    this.lossless.delete(id);
    if (feed.filter.events === true) this.#withEvents--;
    feed.end();
    const { key = "", prefix = "" } = feed.filter;
    const watched = this.#byKey.get(key);
    const all = this.#byPrefix.get(prefix);
    if (watched?.feeds.delete(feed) === true && watched.feeds.size === 0) {
      this.#byKey.delete(key);
      this.#keysByPartition[watched.partition]!.delete(watched.key);
    }
    if (all?.delete(feed) === true && all.size === 0) {
      this.#byPrefix.delete(prefix);
      this.#countPrefix(prefix, -1);
    }
    if (this.#byId.size > 0) return;
    for (const [owned, follower] of this.#followers) owned.unfollow(follower);
    this.#followers.clear();
  }

  #follow(owned: OwnedPartition): void {
    if (this.#followers.has(owned)) return;
    const follower = new ChangeFollower({
      owned,
      runtime: this.#options.runtime,
      isWatched: (name) => this.#byKey.has(name) || this.#prefixesOf(name).next().done !== true,
      watchedKeys: () => this.#keysByPartition[owned.partition] ?? [],
      memory: this.#pending,
      wantsChanges: () => this.#byId.size > this.#withEvents,
      wantsEvents: () => this.#withEvents > 0,
      publish: (changes) => this.#publish(changes),
    });
    this.#followers.set(owned, follower);
    owned.follow(follower);
  }

  *#prefixesOf(name: string): Generator<Set<WatchFeed>> {
    for (const length of this.#prefixLengths.keys()) {
      const feeds = length > name.length ? undefined : this.#byPrefix.get(name.slice(0, length));
      if (feeds !== undefined) yield feeds;
    }
  }

  #countPrefix({ length }: string, change: 1 | -1): void {
    const count = (this.#prefixLengths.get(length) ?? 0) + change;
    if (count === 0) this.#prefixLengths.delete(length);
    else this.#prefixLengths.set(length, count);
  }

  #publish(changes: readonly Change[], isFor: (feed: WatchFeed, change: Change) => boolean = wants): void {
    const notified = new Set<WatchFeed>();
    for (const change of changes) {
      const shared = { change, holders: 0 };
      for (const feed of this.#feedsOf(change)) {
        if (!isFor(feed, change)) continue;
        feed.add(shared);
        notified.add(feed);
      }
      if (this.#held.sizeBytes > this.#sizeBytesMax) this.#shed();
    }
    for (const feed of notified) feed.answer();
  }

  /** Empties the longest feeds. A lossless one has to begin again, because it loses its markers. */
  #shed(): void {
    for (const [id, feed] of [...this.#byId].sort(([, a], [, b]) => b.sizeBytes - a.sizeBytes)) {
      if (this.#held.sizeBytes <= this.#sizeBytesMax) return;
      if (this.lossless.has(id)) this.#end(id);
      else feed.overflow();
    }
  }

  *#feedsOf(change: Change): Generator<WatchFeed> {
    const { kind, name, partition } = change;
    if (isMarker(change) || kind === ChangeKind.touch) yield* this.lossless.values();
    else if (kind === ChangeKind.gap) {
      for (const feed of this.#byId.values()) if (this.#covers(feed.filter, partition)) yield feed;
    } else if (kind === ChangeKind.deleteTag || kind === ChangeKind.expireTag) {
      for (const feeds of this.#byPrefix.values()) yield* feeds;
    } else if (kind === ChangeKind.clear) {
      for (const [prefix, feeds] of this.#byPrefix)
        if (prefix.startsWith(name) || name.startsWith(prefix)) yield* feeds;
    } else {
      yield* this.#byKey.get(name)?.feeds ?? [];
      for (const feeds of this.#prefixesOf(name)) yield* feeds;
    }
  }

  #covers({ key }: Filter, partition: number): boolean {
    return key === undefined || this.#byKey.get(key)?.partition === partition;
  }

  #schedule(): Timer {
    const { runtime, partitions } = this.#options;
    return runtime.after(reviewEveryMs, () => {
      const nowMs = runtime.monotonicMs();
      for (const [id, feed] of [...this.#byId]) {
        const idleLimitMs = this.isOrphaned(feed) ? orphanedIdleMsMax : idleMsMax;
        if (feed.hasPendingPoll && nowMs - feed.polledAtMs >= holdMs) feed.answer();
        else if (!feed.hasPendingPoll && nowMs - feed.polledAtMs >= idleLimitMs) this.#end(id);
      }
      for (const owned of this.#followers.keys()) {
        if (partitions.find(owned.partition) !== owned) this.#followers.delete(owned);
      }
      this.#review = this.#byId.size === 0 ? undefined : this.#schedule();
    });
  }
}

function gapOf({ partition, ownershipEpoch }: OwnedPartition): Change {
  return { kind: ChangeKind.gap, name: "", partition, since: ownershipEpoch };
}

function markerOf(kind: ChangeKind, owned: OwnedPartition): Change {
  const isNewData = kind === ChangeKind.activated && owned.data.dataEpoch === owned.ownershipEpoch;
  return { ...gapOf(owned), kind, lsn: isNewData ? undefined : owned.data.lsn };
}

function wants({ filter }: WatchFeed, change: Change): boolean {
  return isMarker(change) || (change.event !== undefined) === (filter.events === true);
}

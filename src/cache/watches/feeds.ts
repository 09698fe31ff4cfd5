/**
 * The owner's side of watches: reports changes in this node's partitions to watchers. Changes that may have
 * been missed, because another node owned the partition or the watcher was too slow, are reported as a gap.
 * Watchers poll, which gives them backpressure.
 */

import { mutants } from "../../base/mutants.ts";
import type { Runtime, Timer } from "../../base/runtime.ts";
import type { IncomingRequest } from "../../peers/messages.ts";
import type { Relay } from "../../ring/health/relay.ts";
import { PeerKind } from "../../ring/rpc/calls.ts";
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
  holdMs,
} from "./change.ts";
import { ChangeFollower } from "./change-follower.ts";
import { Feed, type FeedMemory } from "./feed.ts";

const feedsMax = 4_096;
const reviewEveryMs = 1_000;
/**
 * A feed is closed if its watcher doesn't poll for this long, because the watcher is gone or not consuming
 * changes.
 */
const idleMsMax = 30_000;

export interface FeedsOptions {
  readonly ring: { readonly relay: Relay; partitionFor(key: Buffer): number };
  readonly runtime: Runtime;
  readonly partitions: Partitions;
}

/** A key that is watched individually. */
interface Watched {
  readonly key: Key;
  readonly partition: number;
  readonly feeds: Set<Feed>;
}

export class Feeds {
  readonly #options: FeedsOptions;
  readonly #byId = new Map<string, Feed>();
  readonly #byKey = new Map<string, Watched>();
  readonly #byPrefix = new Map<string, Set<Feed>>();
  readonly #followers = new Map<OwnedPartition, ChangeFollower>();
  readonly #held: FeedMemory = { sizeBytes: 0 };
  /** The number of feeds that want keyspace events. */
  #withEvents = 0;
  #review: Timer | undefined;
  #isClosed = false;

  constructor(options: FeedsOptions) {
    this.#options = options;
    options.ring.relay.handle(PeerKind.watch, (request) => this.#serve(request));
  }

  get heldBytes(): number {
    return this.#held.sizeBytes;
  }

  /**
   * Called when this node starts serving the partition. Reports a gap, because watchers may have missed
   * earlier changes.
   */
  activated(owned: OwnedPartition): void {
    if (this.#byId.size === 0) return;
    this.#follow(owned);
    if (!mutants.takeOverSilently) this.#publish([gapOf(owned)]);
  }

  /** Handles a request from a local or remote watcher. */
  handle({ id, step, filter, after }: FeedRequest, reply: (answer: FeedAnswer) => void): void {
    const nowMs = this.#options.runtime.monotonicMs();
    const known = this.#byId.get(id);
    if (step === "end") {
      this.#end(id);
      reply({ state: "over", from: 0, changes: [] });
    } else if (step === "go on" && known !== undefined) known.poll(after, nowMs, reply);
    else if (step === "go on" || this.#isClosed) reply({ state: "over", from: 0, changes: [] });
    else if (known === undefined && this.#byId.size >= feedsMax)
      reply({ state: "full", from: 0, changes: [] });
    else {
      if (known === undefined) this.#begin(id, new Feed(filter, nowMs, this.#held));
      const serving = [...this.#options.partitions.all()].filter((owned) => owned.serving);
      const gaps = serving.map(gapOf).filter((gap) => this.#covers(filter, gap.partition));
      reply({ state: "open", from: 0, changes: gaps });
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#review?.cancel();
    for (const id of [...this.#byId.keys()]) this.#end(id);
  }

  #serve(request: IncomingRequest): void {
    this.handle(decodeFeedRequest(request.payload), (answer) => request.reply(encodeFeed(answer)));
  }

  #begin(id: string, feed: Feed): void {
    this.#byId.set(id, feed);
    if (feed.filter.events === true) this.#withEvents++;
    const { key: name, prefix = "" } = feed.filter;
    if (name === undefined) {
      this.#byPrefix.set(prefix, (this.#byPrefix.get(prefix) ?? new Set()).add(feed));
    } else {
      const bytes = Buffer.from(name, "latin1");
      const partition = this.#options.ring.partitionFor(bytes);
      const watched = this.#byKey.get(name) ?? { key: keyOf(bytes), partition, feeds: new Set() };
      watched.feeds.add(feed);
      this.#byKey.set(name, watched);
    }
    for (const owned of this.#options.partitions.all()) this.#follow(owned);
    this.#review ??= this.#schedule();
  }

  #end(id: string): void {
    const feed = this.#byId.get(id);
    if (feed === undefined) return;
    this.#byId.delete(id);
    if (feed.filter.events === true) this.#withEvents--;
    feed.end();
    const { key = "", prefix = "" } = feed.filter;
    const watched = this.#byKey.get(key)?.feeds;
    const all = this.#byPrefix.get(prefix);
    if (watched?.delete(feed) === true && watched.size === 0) this.#byKey.delete(key);
    if (all?.delete(feed) === true && all.size === 0) this.#byPrefix.delete(prefix);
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
      watchedKeys: () =>
        [...this.#byKey.values()].flatMap(({ key, partition }) =>
          partition === owned.partition ? [key] : [],
        ),
      wantsEvents: () => this.#withEvents > 0,
      publish: (changes) => this.#publish(changes),
    });
    this.#followers.set(owned, follower);
    owned.follow(follower);
  }

  *#prefixesOf(name: string): Generator<Set<Feed>> {
    for (const [prefix, feeds] of this.#byPrefix) if (name.startsWith(prefix)) yield feeds;
  }

  #publish(changes: readonly Change[]): void {
    const notified = new Set<Feed>();
    for (const change of changes) {
      for (const feed of this.#feedsOf(change)) {
        const isEvent = change.kind === ChangeKind.event;
        if (change.kind !== ChangeKind.gap && isEvent !== (feed.filter.events === true)) continue;
        feed.add(change);
        notified.add(feed);
      }
    }
    for (const feed of notified) feed.answer();
  }

  *#feedsOf({ kind, name, partition }: Change): Generator<Feed> {
    if (kind === ChangeKind.gap) {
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
        if (feed.hasPendingPoll && nowMs - feed.polledAtMs >= holdMs) feed.answer();
        else if (!feed.hasPendingPoll && nowMs - feed.polledAtMs >= idleMsMax) this.#end(id);
      }
      for (const owned of this.#followers.keys()) {
        if (partitions.find(owned.partition) !== owned) this.#followers.delete(owned);
      }
      this.#review = this.#byId.size === 0 ? undefined : this.#schedule();
    });
  }
}

function gapOf({ partition, since }: OwnedPartition): Change {
  return { kind: ChangeKind.gap, name: "", partition, since };
}

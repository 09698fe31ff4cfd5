/** What an owner does so that its lossless feeds continue at the next owner: see `continuity.ts`. */
import { keptAlive, type Runtime, settledWithin, sleep } from "../../base/runtime.ts";
import { memberOf } from "../../ring/partition-map/partition-map.ts";
import type { Ring } from "../../ring/ring.ts";
import { PeerKind } from "../../ring/rpc/peer-kinds.ts";
import type { OwnedPartition } from "../partition/owned-partition.ts";
import { encodeFeed } from "./change.ts";
import type { WatchFeed } from "./feed.ts";
import type { Feeds } from "./feeds.ts";

/** Well within the time for which a partition may stay sealed. */
const prepareMsMax = 500;
const flushMsMax = 5_000;
/** These are shorter, because requests wait for the node's partitions meanwhile. */
const visibleMsMax = 600;
const withdrawMsMax = 2_000;
const flushPollMs = 5;

export class FeedHandover {
  readonly #ring: Ring;
  readonly #runtime: Runtime;
  readonly #feeds: Feeds;
  /** The incarnation at which each feed was last prepared. Partitions move in batches with one destination. */
  readonly #prepared = new WeakMap<WatchFeed, { readonly at: string; readonly done: Promise<unknown> }>();

  constructor(ring: Ring, runtime: Runtime, feeds: Feeds) {
    this.#ring = ring;
    this.#runtime = runtime;
    this.#feeds = feeds;
  }

  get isNeeded(): boolean {
    return this.#wanted().length > 0;
  }

  /** Opens the feeds at the partition's next owner, which may serve before the watchers have heard of it. */
  async prepare({ partition }: OwnedPartition): Promise<void> {
    const { map, relay } = this.#ring;
    const next = memberOf(map, map.assignments[partition]!.incoming);
    if (next === undefined) return;
    const calls = this.#wanted().map(([id, feed]) => {
      const known = this.#prepared.get(feed);
      if (known?.at === next.incarnation) return known.done;
      const request = encodeFeed({
        id,
        step: "prepare",
        filter: feed.filter,
        after: 0,
        watcher: feed.watcher,
      });
      const done = new Promise((resolve) =>
        relay.call(next, PeerKind.watch, request, prepareMsMax, { reply: resolve, failed: resolve }),
      );
      this.#prepared.set(feed, { at: next.incarnation, done });
      return done;
    });
    await settledWithin(this.#runtime, Promise.all(calls), prepareMsMax);
  }

  /** For a node that has stopped serving, and whose replicas take over without a handover. */
  async withdraw(partitions: readonly OwnedPartition[]): Promise<void> {
    const seals = partitions.map(async (owned) => {
      // An expiry or eviction after the seal would be lost.
      owned.serving = false;
      await new Promise<void>((resolve) => owned.whenVisible(resolve));
      this.#feeds.sealed(owned);
    });
    await settledWithin(this.#runtime, Promise.all(seals), visibleMsMax);
    await this.flush(withdrawMsMax);
  }

  /** Resolves once the watchers have received the changes so far, or if that takes too long. */
  async flush(timeoutMs: number = flushMsMax): Promise<void> {
    const runtime = this.#runtime;
    const deadlineMs = runtime.monotonicMs() + timeoutMs;
    const ends = new Map(this.#wanted().map(([, feed]) => [feed, feed.last]));
    const isBehind = ([, feed]: [string, WatchFeed]): boolean => feed.acknowledged < (ends.get(feed) ?? 0);
    while (this.#wanted().some(isBehind) && runtime.monotonicMs() < deadlineMs)
      await keptAlive(runtime, sleep(runtime, flushPollMs));
  }

  /** A feed outlasts its watcher's node until it is found idle. */
  #wanted(): [id: string, feed: WatchFeed][] {
    return [...this.#feeds.lossless].filter(([, feed]) => !this.#feeds.isOrphaned(feed));
  }
}

/** A node's watch support: the feeds that it serves as an owner, and its own watchers. */
import type { Runtime } from "../../base/runtime.ts";
import { livingMembers } from "../../ring/partition-map/partition-map.ts";
import type { Ring } from "../../ring/ring.ts";
import type { Partitions } from "../partition/partitions.ts";
import type { Filter } from "./change.ts";
import { FeedHandover } from "./feed-handover.ts";
import { Feeds, type FeedsOptions } from "./feeds.ts";
import { Watcher } from "./watcher.ts";

export class Watches {
  readonly feeds: Feeds;
  readonly handover: FeedHandover;
  readonly #ring: Ring;
  readonly #runtime: Runtime;
  readonly #watchers = new Set<Watcher>();

  constructor(ring: Ring, runtime: Runtime, partitions: Partitions, budget: FeedsOptions["budget"]) {
    this.#ring = ring;
    this.#runtime = runtime;
    const isPresent = (incarnation: string): boolean =>
      [...livingMembers(ring.map), ...ring.clients].some((node) => node.incarnation === incarnation);
    this.feeds = new Feeds({ ring, runtime, partitions, budget, isPresent });
    this.handover = new FeedHandover(ring, runtime, this.feeds);
    ring.on("map", (map, previous) => {
      for (const watcher of this.#watchers) watcher.mapChanged(map, previous);
    });
  }

  open(filter: Filter): Watcher {
    const watcher = new Watcher({
      ring: this.#ring,
      runtime: this.#runtime,
      feeds: this.feeds,
      filter,
      closed: (one) => this.#watchers.delete(one),
    });
    this.#watchers.add(watcher);
    return watcher;
  }

  close(): void {
    for (const watcher of [...this.#watchers]) watcher.close();
    this.feeds.close();
  }
}

/**
 * Counts the library's use of each namespace and rate limit. The application chooses the names, so only a limited number
 * are tracked individually.
 */
import { ownString } from "../../base/own-string.ts";
import { countOf, Histogram } from "./histogram.ts";
import type { QueryCacheStatus } from "./query-metrics.ts";
import type { LimitReading, NamespaceReading } from "./snapshot.ts";

const boundsMs = [1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 30_000];

export class NamespaceCounts {
  readonly namespace: string;
  hits = 0;
  stale = 0;
  misses = 0;
  nearHits = 0;
  loads = 0;
  failedLoads = 0;
  unstored = 0;
  waits = 0;
  readonly loadDurations: Histogram = new Histogram(boundsMs);
  readonly acquiredLocks: Histogram = new Histogram(boundsMs);
  readonly missedLocks: Histogram = new Histogram(boundsMs);

  constructor(namespace: string) {
    this.namespace = namespace;
  }

  /** Counts a plain read as a hit or a miss, and returns its value. */
  read<V>(value: V | undefined): V | undefined {
    if (value === undefined) this.misses++;
    else this.hits++;
    return value;
  }

  reading(): NamespaceReading {
    const { loadDurations, acquiredLocks, missedLocks } = this;
    return {
      ...this,
      loadDurations: loadDurations.read(),
      acquiredLocks: acquiredLocks.read(),
      missedLocks: missedLocks.read(),
    };
  }
}

export class LimitCounts implements LimitReading {
  readonly name: string;
  allowed = 0;
  denied = 0;

  constructor(name: string) {
    this.name = name;
  }

  add(isAllowed: boolean): void {
    if (isAllowed) this.allowed++;
    else this.denied++;
  }
}

/** Further names are counted together as {@link otherNamespaces}. */
export const namespacesMax = 64;
const nameCharsMax = 64;
export const otherNamespaces = "*";

/** The counters that the application's thread reports to the node's. */
export interface LibraryReadings {
  readonly namespaces: readonly NamespaceReading[];
  readonly limits: readonly LimitReading[];
}

/** The namespace counters of one node. */
export class Namespaces {
  /** Reads the status of the application's query caches, which are reported with the namespaces. */
  queryCaches: () => Promise<readonly QueryCacheStatus[]> = async () => [];
  /** Replaces the counters on a node's own thread, where no library call is made. */
  reported: LibraryReadings | undefined;
  readonly #counts = new Map<string, NamespaceCounts>();
  readonly #limits = new Map<string, LimitCounts>();
  #applicationNames = 0;

  /** The counters of an application's namespace, which are those of its name up to the first colon. */
  of(name: string): NamespaceCounts {
    const { size } = this.#counts;
    const counts = this.#find(name, this.#applicationNames < namespacesMax);
    this.#applicationNames += this.#counts.size - size;
    return counts;
  }

  /** Like {@link of}, for the root cache and the adapters, whose labels the application's namespaces can't use up. */
  builtIn(name: string): NamespaceCounts {
    return this.#find(name, this.#counts.size - this.#applicationNames < namespacesMax);
  }

  limit(name: string): LimitCounts {
    return boundedEntry(this.#limits, name, this.#limits.size < namespacesMax, LimitCounts);
  }

  /** The counters of all namespaces that have been read or locked in, and of all limits. */
  read(): LibraryReadings {
    if (this.reported !== undefined) return this.reported;
    const namespaces = Array.from(this.#counts.values(), (counts) => counts.reading()).filter(
      ({ hits, stale, misses, acquiredLocks, missedLocks }) =>
        hits + stale + misses + countOf(acquiredLocks) + countOf(missedLocks) > 0,
    );
    return { namespaces, limits: Array.from(this.#limits.values(), (counts) => ({ ...counts })) };
  }

  #find(name: string, hasRoom: boolean): NamespaceCounts {
    return boundedEntry(this.#counts, name.split(":", 1)[0] || name, hasRoom, NamespaceCounts);
  }
}

function boundedEntry<T>(
  all: Map<string, T>,
  name: string,
  hasRoom: boolean,
  Counts: new (name: string) => T,
): T {
  const known = all.get(name);
  if (known !== undefined) return known;
  // The name may be a slice that would retain a much longer string.
  const label = hasRoom && name.length <= nameCharsMax ? ownString(name) : otherNamespaces;
  if (!all.has(label)) all.set(label, new Counts(label));
  return all.get(label)!;
}

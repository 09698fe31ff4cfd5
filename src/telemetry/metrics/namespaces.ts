/**
 * Counts the library's use of each namespace. The application chooses the names, so only a limited number are
 * tracked individually.
 */
import type { QueryCacheStatus } from "./query-metrics.ts";
import type { NamespaceReading } from "./snapshot.ts";

export class NamespaceCounts implements NamespaceReading {
  readonly namespace: string;
  hits = 0;
  stale = 0;
  misses = 0;
  nearHits = 0;
  loads = 0;
  failedLoads = 0;
  unstored = 0;
  waits = 0;

  constructor(namespace: string) {
    this.namespace = namespace;
  }

  /** Counts a plain read as a hit or a miss, and returns its value. */
  read<V>(value: V | undefined): V | undefined {
    if (value === undefined) this.misses++;
    else this.hits++;
    return value;
  }
}

/** Further namespaces are counted together as {@link otherNamespaces}. */
export const namespacesMax = 64;
const nameCharsMax = 64;
export const otherNamespaces = "*";

/** The namespace counters of one node. */
export class Namespaces {
  /** Reads the status of the application's query caches, which are reported with the namespaces. */
  queryCaches: () => Promise<readonly QueryCacheStatus[]> = async () => [];
  readonly #counts = new Map<string, NamespaceCounts>();

  of(name: string): NamespaceCounts {
    const known = this.#counts.get(name);
    if (known !== undefined) return known;
    const hasRoom = this.#counts.size < namespacesMax && name.length <= nameCharsMax;
    if (!hasRoom && name !== otherNamespaces) return this.of(otherNamespaces);
    const counts = new NamespaceCounts(name);
    this.#counts.set(name, counts);
    return counts;
  }

  /** The counters of all namespaces that have been read. */
  read(): readonly NamespaceReading[] {
    const used = [...this.#counts.values()].filter(({ hits, stale, misses }) => hits + stale + misses > 0);
    return used.map((counts) => ({ ...counts }));
  }
}

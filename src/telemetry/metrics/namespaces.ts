/** Counts what an application does in each namespace of its cache: the names are the application's, so there is a bound on how many are told apart. */

/** Running totals. */
export interface NamespaceReading {
  /** "": the cache itself. {@link others}: those that aren't told apart. */
  readonly namespace: string;
  /** Reads that found a value, that had to do with a stale one, and that found none. */
  readonly hits: number;
  readonly stale: number;
  readonly misses: number;
  /** The hits that the near cache served. */
  readonly nearHits: number;
  /** Calls of factories, and those of them that failed or took too long. */
  readonly loads: number;
  readonly failedLoads: number;
  /** Calls of factories whose values couldn't be stored. */
  readonly unstored: number;
  /** Reads that waited for a value that somebody else made. */
  readonly waits: number;
}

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

  /** Counts a plain read, and gives back what it has found. */
  read<V>(value: V | undefined): V | undefined {
    if (value === undefined) this.misses++;
    else this.hits++;
    return value;
  }
}

/** Whatever comes after them is counted together, as {@link others}. */
export const namespacesMax = 64;
const nameCharsMax = 64;
export const others = "*";

/** Those of one node. */
export class Namespaces {
  readonly #counts = new Map<string, NamespaceCounts>();

  of(name: string): NamespaceCounts {
    const known = this.#counts.get(name);
    if (known !== undefined) return known;
    const hasRoom = this.#counts.size < namespacesMax && name.length <= nameCharsMax;
    if (!hasRoom && name !== others) return this.of(others);
    const counts = new NamespaceCounts(name);
    this.#counts.set(name, counts);
    return counts;
  }

  /** Those in which anything was read. */
  read(): readonly NamespaceReading[] {
    const used = [...this.#counts.values()].filter(({ hits, stale, misses }) => hits + stale + misses > 0);
    return used.map((counts) => ({ ...counts }));
  }
}

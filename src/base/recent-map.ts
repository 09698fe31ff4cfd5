/** A bounded map that keeps at least the `size` most recently used entries, and at most twice as many. */
export class RecentMap<V, K = string> {
  readonly #size: number;
  #newer = new Map<K, V>();
  #older = new Map<K, V>();

  constructor(size: number) {
    this.#size = size;
  }

  get(key: K): V | undefined {
    return this.#newer.get(key) ?? (this.#older.has(key) ? this.set(key, this.#older.get(key)!) : undefined);
  }

  /** Counts as a use of the entry, as `get` does. */
  has(key: K): boolean {
    return this.get(key) !== undefined;
  }

  set(key: K, value: V): V {
    if (this.#newer.size >= this.#size && !this.#newer.has(key)) {
      this.#older = this.#newer;
      this.#newer = new Map();
    }
    this.#older.delete(key);
    this.#newer.set(key, value);
    return value;
  }

  delete(key: K): void {
    this.#newer.delete(key);
    this.#older.delete(key);
  }

  entries(): [K, V][] {
    return [...this.#newer, ...this.#older];
  }

  values(): V[] {
    return [...this.#newer.values(), ...this.#older.values()];
  }
}

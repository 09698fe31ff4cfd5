/** A bounded map that keeps at least the `size` most recently used entries, and at most twice as many. */
export class RecentMap<V> {
  readonly #size: number;
  #newer = new Map<string, V>();
  #older = new Map<string, V>();

  constructor(size: number) {
    this.#size = size;
  }

  get(key: string): V | undefined {
    return this.#newer.get(key) ?? (this.#older.has(key) ? this.set(key, this.#older.get(key)!) : undefined);
  }

  set(key: string, value: V): V {
    if (this.#newer.size >= this.#size && !this.#newer.has(key)) {
      this.#older = this.#newer;
      this.#newer = new Map();
    }
    this.#older.delete(key);
    this.#newer.set(key, value);
    return value;
  }

  values(): V[] {
    return [...this.#newer.values(), ...this.#older.values()];
  }
}

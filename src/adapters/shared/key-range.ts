/**
 * The keys of a Keyv namespace or an unstorage mount. These are key prefixes, so one without a name contains all others.
 * It leaves out those that this process has created on the same cache.
 */
import type { Cache } from "../../library/cache.ts";

const batchKeys = 1_000;

export class KeyRange {
  readonly prefix: string;
  readonly #nested: readonly string[];

  /** Each prefix is empty or ends with a colon. */
  constructor(prefix: string, others: readonly string[]) {
    this.prefix = prefix;
    this.#nested = others.filter((other) => other !== prefix && other.startsWith(prefix));
  }

  /** Whether a key that has the prefix is in this range. */
  has(key: string): boolean {
    return !this.#nested.some((nested) => key.startsWith(nested));
  }

  async clear<V>(cache: Cache<V>): Promise<void> {
    const { prefix } = this;
    // A cache namespace appends the last colon itself.
    if (this.#nested.length === 0)
      return await (prefix ? cache.namespace(prefix.slice(0, -1)) : cache).clear();
    const keys: string[] = [];
    for await (const key of cache.keys({ prefix })) {
      if (this.has(key) && keys.push(key) === batchKeys) await cache.deleteMany(keys.splice(0));
    }
    await cache.deleteMany(keys);
  }
}

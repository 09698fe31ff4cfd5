/** Maps each BCAST prefix to the clients that track it. */
import type { Session } from "../../execution/session.ts";

export class TrackedPrefixes {
  readonly #clients = new Map<string, Set<Session>>();
  /** How many prefixes there are of each length. */
  readonly #lengths = new Map<number, number>();

  get size(): number {
    return this.#clients.size;
  }

  /** Replaces the client's prefixes. */
  set(client: Session, prefixes: readonly string[]): void {
    for (const prefix of client.tracking?.prefixes ?? []) this.#remove(client, prefix);
    for (const prefix of prefixes) {
      const clients = this.#clients.get(prefix) ?? new Set();
      if (clients.size === 0) this.#count(prefix, 1);
      this.#clients.set(prefix, clients.add(client));
    }
  }

  /** Yields the set of clients for each prefix that matches `key`. */
  *of(key: string): Generator<ReadonlySet<Session>> {
    for (const length of this.#lengths.keys()) {
      const clients = length <= key.length ? this.#clients.get(key.slice(0, length)) : undefined;
      if (clients !== undefined) yield clients;
    }
  }

  #remove(client: Session, prefix: string): void {
    const clients = this.#clients.get(prefix);
    if (clients?.delete(client) !== true || clients.size > 0) return;
    this.#clients.delete(prefix);
    this.#count(prefix, -1);
  }

  #count({ length }: string, more: number): void {
    const count = (this.#lengths.get(length) ?? 0) + more;
    if (count === 0) this.#lengths.delete(length);
    else this.#lengths.set(length, count);
  }
}

/**
 * Missing keys that clients WATCH. They have no version, so without this a key that was created and deleted again would
 * look unchanged. Forgetting a key, or a hash collision, can only make EXEC abort.
 */

/** Per generation. A key is remembered for one to two generations. */
const keysMax = 2_048;
const generationMs = 600_000;

export class AbsentKeys {
  isEmpty = true;
  /** By hash: the first LSN that is known not to have written the key. */
  #recent = new Map<number, number>();
  #older = new Map<number, number>();
  #rotatedAtMs = 0;

  /** Stays the same until the key is written. It is negative, unlike the version of an entry. */
  versionOf(hash: number, nextLsn: number): number {
    const sinceLsn = this.#recent.get(hash) ?? this.#older.get(hash) ?? nextLsn;
    if (this.#recent.size >= keysMax) this.#rotate();
    this.#recent.set(hash, sinceLsn);
    this.isEmpty = false;
    return -sinceLsn;
  }

  written(hash: number): void {
    this.#recent.delete(hash);
    this.#older.delete(hash);
  }

  /** `nowMs`: on the monotonic clock. */
  expire(nowMs: number): void {
    if (!this.isEmpty && nowMs - this.#rotatedAtMs < generationMs) return;
    this.#rotatedAtMs = nowMs;
    if (!this.isEmpty) this.#rotate();
  }

  #rotate(): void {
    this.#older = this.#recent;
    this.#recent = new Map();
    this.isEmpty = this.#older.size === 0;
  }
}

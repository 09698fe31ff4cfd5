/**
 * The subscriber counts that this node announces to the others. The size limit also bounds the copy that each
 * of them keeps.
 */

const sizeBytesMax = 32 * 1024 * 1024;
const entryOverheadBytes = 96;

export class Announcements {
  /** By topic key. */
  readonly #counts = new Map<string, number>();
  #sizeBytes = 0;
  /** Topics that did not fit when they got their first subscriber. */
  #omitted = 0;

  /** If so, the other nodes must send every message here. */
  get isOverflowed(): boolean {
    return this.#omitted > 0;
  }

  /** Includes keys that are added during the iteration. */
  keys(): Iterator<string, undefined> {
    return this.#counts.keys();
  }

  countOf(key: string): number {
    return this.#counts.get(key) ?? 0;
  }

  update(key: string, before: number, after: number): void {
    const sizeBytes = entryOverheadBytes + key.length;
    if (before === 0 && this.#sizeBytes + sizeBytes > sizeBytesMax) this.#omitted++;
    else if (before === 0) {
      this.#counts.set(key, after);
      this.#sizeBytes += sizeBytes;
    } else if (after > 0) {
      if (this.#counts.has(key)) this.#counts.set(key, after);
    } else if (this.#counts.delete(key)) this.#sizeBytes -= sizeBytes;
    else this.#omitted--;
  }
}

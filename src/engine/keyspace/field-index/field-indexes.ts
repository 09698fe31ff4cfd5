/** Keeps the most recently used field indexes. No result depends on whether an index is kept, or built again. */
import type { FieldIndex } from "./field-index.ts";

/** For all partitions of a thread together. That is enough for about half a million fields. */
const sizeBytesMax = 16 * 1024 * 1024;
/** The heap overhead of an index. */
const overheadBytes = 1_024;

interface Kept {
  readonly byName: Map<string, FieldIndex>;
  readonly name: string;
  readonly sizeBytes: number;
}

/** Least recently used first. */
const kept = new Map<FieldIndex, Kept>();
let keptBytes = 0;

function forget(index: FieldIndex): void {
  const { byName, name, sizeBytes } = kept.get(index)!;
  byName.delete(name);
  kept.delete(index);
  keptBytes -= sizeBytes;
}

/** The indexes of one partition, by the names of their keys. */
export class FieldIndexes {
  readonly #byName = new Map<string, FieldIndex>();

  /** Undefined unless the index describes this version of the entry. */
  get(name: string, version: number): FieldIndex | undefined {
    const index = this.#byName.get(name);
    if (index?.version !== version) return undefined;
    const used = kept.get(index)!;
    kept.delete(index);
    kept.set(index, used);
    return index;
  }

  set(name: string, index: FieldIndex): void {
    this.delete(name);
    const sizeBytes = overheadBytes + name.length + index.sizeBytes;
    this.#byName.set(name, index);
    kept.set(index, { byName: this.#byName, name, sizeBytes });
    keptBytes += sizeBytes;
    while (keptBytes > sizeBytesMax) forget(kept.keys().next().value!);
  }

  /** Call it when an entry is replaced or rolled back, because all changes of one write have the same version. */
  delete(name: string): void {
    const index = this.#byName.get(name);
    if (index !== undefined) forget(index);
  }

  clear(): void {
    for (const index of this.#byName.values()) forget(index);
  }
}

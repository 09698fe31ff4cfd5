/**
 * Which attic copies were restored into a partition, and by which writes. A restored key gets a new version like any
 * other, so only this log tells a later restore that the key came from an attic and hasn't changed since.
 */

import type { Keyspace } from "../../engine/keyspace/keyspace.ts";
import { restoreLogKey } from "../../engine/operations/types/restore-log.ts";
import type { AtticMetadata } from "./exported-partition.ts";
import { replicationIdOf } from "./origin.ts";

const format = 1;
/** Beyond this limit, the oldest attic copy is dropped from the log. */
const copiesMax = 64;

export interface AtticCopy extends AtticMetadata {
  /** When it was moved to the attic. With its node, this identifies the file. */
  readonly atMs: number;
}

/** How far a copy was restored. It never decreases. */
export const Progress = {
  /** Some keys may not have been written yet. */
  started: 0,
  /** Every key was dealt with, except conflicts that the operator has yet to decide. */
  conflicting: 1,
  /** Every key was dealt with. */
  complete: 2,
} as const;
export type Progress = (typeof Progress)[keyof typeof Progress];

export interface RestoredCopy extends AtticCopy {
  /** The versions of the writes that restored its keys. */
  readonly versions: number[];
  progress: Progress;
}

export class RestoreLog {
  /** The version of the stored log, or 0 if there is none. */
  version = 0;
  /** Ordered by their latest write, with the most recent last. */
  #copies: RestoredCopy[] = [];
  readonly #byVersion = new Map<number, RestoredCopy>();

  constructor(keyspace: Keyspace) {
    const entry = keyspace.peek(restoreLogKey);
    if (entry === undefined) return;
    const stored = JSON.parse(entry.stored.toString("utf8")) as { format: number; copies: RestoredCopy[] };
    if (stored.format === format) this.#copies = stored.copies;
    this.written(entry.version);
    for (const copy of this.#copies) for (const version of copy.versions) this.#byVersion.set(version, copy);
  }

  copiesAt(progress: Progress): RestoredCopy[] {
    return this.#copies.filter((copy) => copy.progress === progress);
  }

  /** The copy that a live entry of that version came from. */
  sourceOf(version: number): AtticCopy | undefined {
    return this.#byVersion.get(version);
  }

  /** The log to store in the same write as keys of `copy`. */
  encode(copy: AtticCopy, progress: Progress): string {
    const own = this.#copies.find((one) => isSameCopy(one, copy)) ?? { ...copy, versions: [], progress };
    if (progress > own.progress) own.progress = progress;
    this.#copies = [...this.#copies.filter((one) => one !== own), own].slice(-copiesMax);
    return JSON.stringify({ format, copies: this.#copies });
  }

  /** The log can't contain the version of the write that stores it, so that is added afterwards. */
  written(version: number): void {
    this.version = version;
    this.#copies.at(-1)?.versions.push(version);
  }
}

export function isSameCopy(a: AtticCopy, b: AtticCopy): boolean {
  return a.node === b.node && a.atMs === b.atMs && replicationIdOf(a.origin) === replicationIdOf(b.origin);
}

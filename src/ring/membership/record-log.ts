/** A log of changes to member records, from which this node sends incremental updates to the nodes that poll it. */

import type { Runtime } from "../../base/runtime.ts";
import type { Change } from "../../coordination/coordination.ts";
import { isRenewalOf } from "./member-record.ts";

/** The maximum number of deletion markers. A node that missed an older deletion detects it by itself. */
const removalsMax = 1_024;

/** `text` is omitted for a renewal, and null for a deletion. */
type RecordUpdate = readonly [key: string, revision: number, text?: string | null];

/** An incremental update: the reply to a poll. */
export interface RecordUpdates {
  /** The source log's name, and the position that this update reaches. */
  readonly log: string;
  readonly position: number;
  /** The store generation that the records belong to. */
  readonly generation: string;
  readonly records: readonly RecordUpdate[];
}

/** A polling node's position in a log. */
export type LogCursor = Pick<RecordUpdates, "log" | "position">;

interface Entry {
  /** Undefined if the record was deleted. */
  readonly value: Uint8Array | undefined;
  readonly revision: number;
  /** Log positions of the record's last change, and of its last change other than a renewal. */
  readonly position: number;
  readonly contentPosition: number;
}

export class RecordLog {
  readonly #runtime: Runtime;
  readonly #entries = new Map<string, Entry>();
  readonly #removed = new Set<string>();
  #name: string;
  #position = 0;
  /** The position of the last change to any record, other than a renewal. */
  #contentPosition = 0;

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
    this.#name = newName(runtime);
  }

  revisionOf(key: string): number {
    return this.#entries.get(key)?.revision ?? 0;
  }

  /** Whether only renewals have happened since that position. */
  hasOnlyRenewalsSince({ log, position }: LogCursor): boolean {
    return log === this.#name && position >= this.#contentPosition;
  }

  /** Whether the record has been written since that position of this log. */
  hasChangedSince(key: string, { position }: LogCursor): boolean {
    return (this.#entries.get(key)?.position ?? 0) > position;
  }

  /** Appends a change. Returns true if it is new and more than a renewal. */
  note({ key, value, revision }: Change): boolean {
    const known = this.#entries.get(key);
    if (known !== undefined && known.revision >= revision) return false;
    const isRenewal =
      known !== undefined &&
      (value === undefined || known.value === undefined
        ? value === known.value
        : isRenewalOf(known.value, value));
    const position = ++this.#position;
    const contentPosition = isRenewal ? known.contentPosition : position;
    this.#contentPosition = Math.max(this.#contentPosition, contentPosition);
    this.#entries.set(key, { value, revision, position, contentPosition });
    if (value !== undefined) this.#removed.delete(key);
    else this.#noteRemoval(key);
    return !isRenewal;
  }

  /** Starts a new log, because the store has lost its records and its revisions restart. */
  lost(): void {
    this.#entries.clear();
    this.#removed.clear();
    this.#name = newName(this.#runtime);
    this.#position = 0;
    this.#contentPosition = 0;
  }

  /** Returns the changes since `position`, or all records if the position belongs to a different log. */
  updatesSince({ log, position }: LogCursor, generation: string): RecordUpdates {
    const known = log === this.#name ? position : 0;
    const records: RecordUpdate[] = [];
    for (const [key, entry] of this.#entries) {
      const { revision, value } = entry;
      const text = value === undefined ? null : Buffer.from(value).toString("utf8");
      if (entry.contentPosition > known) records.push([key, revision, text]);
      else if (entry.position > known) records.push([key, revision]);
    }
    return { log: this.#name, position: this.#position, generation, records };
  }

  /** Converts an update into watch changes. Returns undefined if it renews a record that this node doesn't have. */
  changesIn({ records }: RecordUpdates): Change[] | undefined {
    const changes: Change[] = [];
    for (const [key, revision, text] of records) {
      const known = this.#entries.get(key);
      if (text === undefined && known === undefined) return undefined;
      const received = text === null || text === undefined ? undefined : Buffer.from(text);
      changes.push({ key, revision, value: text === undefined ? known?.value : received });
    }
    return changes;
  }

  #noteRemoval(key: string): void {
    this.#removed.add(key);
    if (this.#removed.size <= removalsMax) return;
    for (const oldest of this.#removed) {
      this.#removed.delete(oldest);
      this.#entries.delete(oldest);
      return;
    }
  }
}

function newName(runtime: Runtime): string {
  return runtime.randomBytes(8).toString("hex");
}

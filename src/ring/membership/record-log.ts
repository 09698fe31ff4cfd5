/** What a node has heard of the members' records, kept so that it can tell others what is new to them. */

import type { Runtime } from "../../base/runtime.ts";
import type { Change } from "../../coordination/coordination.ts";
import { isRenewalOf } from "./member-record.ts";

/** What the removal of a record leaves behind; of an earlier one who missed it finds out by itself. */
const removalsMax = 1_024;

/** A record that was renewed has no third part, one that was removed has null there. */
type RecordNews = readonly [key: string, revision: number, text?: string | null];

/** What one node tells another. */
export interface News {
  /** The log that it is from, and up to where in it. */
  readonly log: string;
  readonly position: number;
  /** The life of the store that it is about. */
  readonly generation: string;
  readonly records: readonly RecordNews[];
}

/** Up to where another node knows a log. */
export type Known = Pick<News, "log" | "position">;

interface Entry {
  /** Undefined: it was removed. */
  readonly value: Uint8Array | undefined;
  readonly revision: number;
  /** In the log's own count: when it changed last, and when that was more than a renewal. */
  readonly position: number;
  readonly contentPosition: number;
}

export class RecordLog {
  readonly #runtime: Runtime;
  readonly #entries = new Map<string, Entry>();
  readonly #removed = new Set<string>();
  #name: string;
  #position = 0;
  /** When anything changed last that was more than a renewal. */
  #contentPosition = 0;

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
    this.#name = newName(runtime);
  }

  revisionOf(key: string): number {
    return this.#entries.get(key)?.revision ?? 0;
  }

  /** Whether nothing but renewals is new to who knows that much. */
  isKnown({ log, position }: Known): boolean {
    return log === this.#name && position >= this.#contentPosition;
  }

  /** Whether that is more than a renewal. */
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

  /** The store has lost the records: its revisions begin anew. */
  lost(): void {
    this.#entries.clear();
    this.#removed.clear();
    this.#name = newName(this.#runtime);
    this.#position = 0;
    this.#contentPosition = 0;
  }

  /** For who knows this log up to that position, or another one. */
  tell({ log, position }: Known, generation: string): News {
    const known = log === this.#name ? position : 0;
    const records: RecordNews[] = [];
    for (const [key, entry] of this.#entries) {
      const { revision, value } = entry;
      const text = value === undefined ? null : Buffer.from(value).toString("utf8");
      if (entry.contentPosition > known) records.push([key, revision, text]);
      else if (entry.position > known) records.push([key, revision]);
    }
    return { log: this.#name, position: this.#position, generation, records };
  }

  /** What a watch would have delivered; undefined if this node doesn't know what it builds on. */
  changesIn({ records }: News): Change[] | undefined {
    const changes: Change[] = [];
    for (const [key, revision, text] of records) {
      const known = this.#entries.get(key);
      if (text === undefined && known === undefined) return undefined;
      const told = text === null || text === undefined ? undefined : Buffer.from(text);
      changes.push({ key, revision, value: text === undefined ? known?.value : told });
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

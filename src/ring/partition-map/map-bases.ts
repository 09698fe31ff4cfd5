/**
 * How a table is kept in the store: as what differs from its base, see `map-wire.ts`. The base itself is under a key of which watches
 * aren't told. So every node that follows is sent only what has changed, and one that comes later, or has missed something, needs two reads.
 *
 * What must hold: the store has the base of the table that it has. So a base is there before a table names it. A key is used again
 * for the table {@link keysMax} epochs later, and by then no table may name the one before: none builds on a base older than {@link ageMax}.
 */

import { messageOf } from "../../base/errors.ts";
import { mutants } from "../../base/mutants.ts";
import { type Runtime, sleep } from "../../base/runtime.ts";
import { type Bucket, quietPrefix } from "../../coordination/coordination.ts";
import { decodeTable, encodeTable, parseTable, sameName, type TableName } from "./map-wire.ts";
import { featureLevelOf, type Table } from "./partition-map.ts";

export const tableKey = "table";
/** From this feature level on every member understands changes; before, each table is written as a whole. */
const changesLevel = 2;
const keysMax = 16;
/** In a row, against others who write there too. */
const keepsMax = 3;
const ageMax = 12;
/**
 * From so many bytes on a change should build on a newer base. That costs the store one whole table, and saves every node what has grown: about as
 * much with any number of nodes, as each has some dozen partitions.
 */
const changeBytes = 1_024;
/** Not all who publish at once make a new base then: one is enough. */
const rebaseChance = 0.3;
/** Tables that others may have made the base of the next ones. */
const recentMax = 8;
/** A store that answers with what is old gets so many chances. */
const fetchesMax = 12;
const fetchDelayMs = 50;
const fetchDelayMsMax = 500;

export class MapBases {
  readonly #bucket: Bucket;
  readonly #partitions: number;
  readonly #runtime: Runtime;
  /** The last ones that were in force here. */
  readonly #recent: Table[] = [];
  readonly #baseOf = new WeakMap<Table, Table>();
  /** By key, of the last base there that this node knows of. */
  readonly #revisions = new Map<string, number>();
  #closed = false;

  constructor({ bucket, partitions, runtime }: { bucket: Bucket; partitions: number; runtime: Runtime }) {
    this.#bucket = bucket;
    this.#partitions = partitions;
    this.#runtime = runtime;
  }

  /** A published table is in force here. */
  follow(table: Table): void {
    this.#recent.push(table);
    // Or each would hold its base, and that the one before, without end.
    if (this.#recent.length > recentMax) this.#baseOf.delete(this.#recent.shift()!);
  }

  /** The store has lost all: its revisions mean others from now on. */
  forget(): void {
    this.#revisions.clear();
  }

  close(): void {
    this.#closed = true;
  }

  /** Bytes that say `next`, which is to follow the published table `present`. */
  async encode(next: Table, present: Table): Promise<Uint8Array> {
    if (featureLevelOf(next) < changesLevel || !this.#recent.includes(present)) return encodeTable(next);
    // A newcomer is sure to find what its first table builds on.
    const isSame = next.members.length <= present.members.length;
    const base = this.#baseOf.get(present);
    const mayStay = base !== undefined && isSame && next.epoch - base.epoch <= ageMax;
    const value = mayStay ? this.#change(next, base) : undefined;
    const isShort = value !== undefined && value.length <= changeBytes;
    if (value !== undefined && (isShort || this.#runtime.random() > rebaseChance)) return value;
    if (await this.#keep(present, mayStay)) return this.#change(next, present);
    return value ?? encodeTable(next);
  }

  #change(next: Table, base: Table): Uint8Array {
    return encodeTable(next, base, this.#revisions.get(keyFor(base)));
  }

  /** A table that is written as a whole, or why it isn't one. */
  decode(value: Uint8Array): Table | string {
    try {
      return this.#check(decodeTable(value));
    } catch (error) {
      return messageOf(error);
    }
  }

  /**
   * The table that the store has in that revision, or why it isn't one. Rows and members that say the same as in the table in force are
   * the very same objects. Undefined: a newer table has taken its place before it could be read.
   */
  read(value: Uint8Array, revision: number): Table | string | Promise<Table | string | undefined> {
    try {
      const found = this.#read(value, revision);
      if (!(found instanceof Promise)) return this.#check(found);
      return found.then((table) => table && this.#check(table)).catch(messageOf);
    } catch (error) {
      return messageOf(error);
    }
  }

  #check(table: Table): Table | string {
    const { length } = table.rows;
    return length === this.#partitions ? table : `it has ${length} partitions`;
  }

  #read(value: Uint8Array, revision: number): Table | Promise<Table | undefined> {
    const { base: name, read } = parseTable(value);
    const known = this.#recent.at(-1);
    const complete = (base?: Table): Table => {
      const table = read(base, known);
      if (base !== undefined) this.#baseOf.set(table, base);
      return table;
    };
    if (name === undefined) return complete();
    if (name.revision !== undefined) this.#revisions.set(keyFor(name), name.revision);
    const base = mutants.anyBase ? known : this.#find(name);
    if (base !== undefined) return complete(base);
    return this.#fetch(name, revision).then((found) => found && complete(found));
  }

  #find(name: TableName): Table | undefined {
    const last = this.#recent.at(-1);
    const base = last && this.#baseOf.get(last);
    return [base, ...this.#recent].find((table) => table !== undefined && sameName(table, name));
  }

  async #fetch(name: TableName, revision: number): Promise<Table | undefined> {
    let delayMs = fetchDelayMs;
    for (let fetches = 0; fetches < fetchesMax && !this.#closed; ) {
      try {
        const entry = await this.#bucket.get(keyFor(name));
        const table = entry && tableOf(entry.value);
        if (table !== undefined && sameName(table, name)) return table;
        const latest = await this.#bucket.get(tableKey);
        if (latest !== undefined && latest.revision > revision) return undefined;
        fetches++;
      } catch {
        // A store that doesn't answer says nothing about what it has.
      }
      await sleep(this.#runtime, delayMs);
      delayMs = Math.min(2 * delayMs, fetchDelayMsMax);
    }
    throw new Error(`its base, partition map ${name.epoch}, is missing from the coordination store`);
  }

  /**
   * Puts the table where those that build on it are read. False: it isn't there. `canWait`: another table will do as well, so nothing is read
   * if somebody else has written there too, which may well be the same.
   */
  async #keep(table: Table, canWait: boolean): Promise<boolean> {
    const key = keyFor(table);
    const value = encodeTable(table);
    try {
      for (let attempts = 0; attempts < keepsMax; attempts++) {
        const known = this.#revisions.get(key) ?? 0;
        const result =
          known === 0 ? await this.#bucket.create(key, value) : await this.#bucket.update(key, value, known);
        this.#revisions.set(key, result.written ? result.revision : 0);
        if (result.written) return true;
        if (canWait) return false;
        const entry = await this.#bucket.get(key);
        this.#revisions.set(key, entry?.revision ?? 0);
        const there = entry && tableOf(entry.value);
        if (there !== undefined && sameName(there, table)) return true;
        if (there !== undefined && there.epoch >= table.epoch) return false;
      }
      return false;
    } catch {
      return mutants.baseIsThere;
    }
  }
}

/** Where the table is kept if others build on it. */
export function keyFor({ epoch }: TableName): string {
  return `${quietPrefix}table-${epoch % keysMax}`;
}

function tableOf(value: Uint8Array): Table | undefined {
  try {
    return decodeTable(value);
  } catch {
    return undefined;
  }
}

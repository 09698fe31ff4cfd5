/**
 * Stores each map as a delta from a base map (see `map-wire.ts`). Bases are kept under keys that watches skip. Watching
 * nodes therefore receive only deltas, and a node that starts later or has missed the base needs two reads.
 *
 * Invariant: the store always has the base of its current map. A base is therefore stored before any map refers to it.
 * Its key is reused {@link keysMax} epochs later, which is safe because no map builds on a base older than
 * {@link ageMax} epochs.
 */

import { backoff } from "../../base/backoff.ts";
import { counted } from "../../base/counted.ts";
import { messageOf } from "../../base/errors.ts";
import { type Runtime, sleep } from "../../base/runtime.ts";
import { type Bucket, quietPrefix } from "../../coordination/coordination.ts";
import { decodeMap, encodeMap, type MapName, parseMap, sameName } from "./map-wire.ts";
import type { PartitionMap } from "./partition-map.ts";

export const mapKey = "table";
const keysMax = 16;
/** The maximum number of attempts to store a base when other nodes write the same key. */
const storeAttemptsMax = 3;
const ageMax = 12;
/**
 * A larger delta should get a newer base. That costs the store one full map and saves every node the accumulated delta.
 * The trade-off is about the same for any cluster size, since each node has a few dozen partitions.
 */
const deltaBytesMax = 1_024;
/** Rebasing is randomized so that concurrent publishers don't all write a new base. */
const rebaseChance = 0.3;
/** The number of recent maps kept, because another node may have made one of them a base. */
const recentMax = 8;
/** The maximum number of stale reads while fetching a base. */
const fetchesMax = 12;
const fetchDelayMs = backoff({ firstMs: 50, maxMs: 500 });

export const baseKeys: readonly string[] = Array.from({ length: keysMax }, (_, epoch) => keyFor({ epoch }));

export class MapBases {
  readonly #bucket: Bucket;
  readonly #partitions: number;
  readonly #runtime: Runtime;
  /** The most recent maps that this node has used. */
  readonly #recent: PartitionMap[] = [];
  readonly #baseOf = new WeakMap<PartitionMap, PartitionMap>();
  /** The last known revision of each base key. */
  readonly #revisions = new Map<string, number>();
  #closed = false;

  constructor({ bucket, partitions, runtime }: { bucket: Bucket; partitions: number; runtime: Runtime }) {
    this.#bucket = bucket;
    this.#partitions = partitions;
    this.#runtime = runtime;
  }

  /** Must be called when this node adopts a published map. */
  follow(map: PartitionMap): void {
    this.#recent.push(map);
    // Unlink the oldest map from its base, or the chain of bases would never be garbage-collected.
    if (this.#recent.length > recentMax) this.#baseOf.delete(this.#recent.shift()!);
  }

  /** Called when the store has lost its data, which invalidates all known revisions. */
  forget(): void {
    this.#revisions.clear();
  }

  close(): void {
    this.#closed = true;
  }

  /** Encodes `next`, the successor of the published map `present`, storing a new base first if necessary. */
  async encode(next: PartitionMap, present: PartitionMap): Promise<Uint8Array> {
    if (!this.#recent.includes(present)) return encodeMap(next);
    // A map that adds members gets a fresh base, so that newcomers are sure to find it.
    const hasNoMoreMembers = next.members.length <= present.members.length;
    const base = this.#baseOf.get(present);
    const mayKeepBase = base !== undefined && hasNoMoreMembers && next.epoch - base.epoch <= ageMax;
    const value = mayKeepBase ? this.#encodeDelta(next, base) : undefined;
    const isShort = value !== undefined && value.length <= deltaBytesMax;
    if (value !== undefined && (isShort || this.#runtime.random() > rebaseChance)) return value;
    if (await this.#storeBase(present, mayKeepBase)) return this.#encodeDelta(next, present);
    return value ?? encodeMap(next);
  }

  #encodeDelta(next: PartitionMap, base: PartitionMap): Uint8Array {
    return encodeMap(next, base, this.#revisions.get(keyFor(base)));
  }

  /** Decodes a full map, or returns the reason why it is invalid. */
  decode(value: Uint8Array): PartitionMap | string {
    try {
      return this.#check(decodeMap(value));
    } catch (error) {
      return messageOf(error);
    }
  }

  /**
   * Decodes the map stored at that revision, fetching its base if necessary, or returns the reason why it is
   * invalid. Unchanged assignments and members are the same objects as in the current map. Resolves with
   * undefined if a newer map replaced it before it could be read.
   */
  read(
    value: Uint8Array,
    revision: number,
  ): PartitionMap | string | Promise<PartitionMap | string | undefined> {
    try {
      const found = this.#read(value, revision);
      if (!(found instanceof Promise)) return this.#check(found);
      return found.then((map) => map && this.#check(map)).catch(messageOf);
    } catch (error) {
      return messageOf(error);
    }
  }

  #check(map: PartitionMap): PartitionMap | string {
    const { length } = map.assignments;
    return length === this.#partitions ? map : `it has ${counted(length, "partition")}`;
  }

  #read(value: Uint8Array, revision: number): PartitionMap | Promise<PartitionMap | undefined> {
    const { base: name, read } = parseMap(value);
    const known = this.#recent.at(-1);
    const complete = (base?: PartitionMap): PartitionMap => {
      const map = read(base, known);
      if (base !== undefined) this.#baseOf.set(map, base);
      return map;
    };
    if (name === undefined) return complete();
    if (name.revision !== undefined) this.#revisions.set(keyFor(name), name.revision);
    const base = this.#find(name);
    if (base !== undefined) return complete(base);
    return this.#fetch(name, revision).then((found) => found && complete(found));
  }

  #find(name: MapName): PartitionMap | undefined {
    const last = this.#recent.at(-1);
    const base = last && this.#baseOf.get(last);
    return [base, ...this.#recent].find((map) => map !== undefined && sameName(map, name));
  }

  async #fetch(name: MapName, revision: number): Promise<PartitionMap | undefined> {
    let retries = 0;
    for (let fetches = 0; fetches < fetchesMax && !this.#closed;) {
      try {
        const entry = await this.#bucket.get(keyFor(name));
        const map = entry && tryDecodeMap(entry.value);
        if (map !== undefined && sameName(map, name)) return map;
        const latest = await this.#bucket.get(mapKey);
        if (latest !== undefined && latest.revision > revision) return undefined;
        fetches++;
      } catch {
        // A failed read doesn't show that the base is missing, so it doesn't count.
      }
      await sleep(this.#runtime, fetchDelayMs(retries++));
    }
    throw new Error(`its base, partition map ${name.epoch}, is missing from the coordination store`);
  }

  /**
   * Stores the map as a base, and returns whether it is known to be there. `canWait` means that the old base is still
   * usable. A conflict then ends the attempt without a read, since the other writer may well have stored the same base.
   */
  async #storeBase(map: PartitionMap, canWait: boolean): Promise<boolean> {
    const key = keyFor(map);
    const value = encodeMap(map);
    try {
      for (let attempts = 0; attempts < storeAttemptsMax; attempts++) {
        const known = this.#revisions.get(key) ?? 0;
        const result =
          known === 0 ? await this.#bucket.create(key, value) : await this.#bucket.update(key, value, known);
        this.#revisions.set(key, result.written ? result.revision : 0);
        if (result.written) return true;
        if (canWait) return false;
        const entry = await this.#bucket.get(key);
        this.#revisions.set(key, entry?.revision ?? 0);
        const stored = entry && tryDecodeMap(entry.value);
        if (stored !== undefined && sameName(stored, map)) return true;
        if (stored !== undefined && stored.epoch >= map.epoch) return false;
      }
      return false;
    } catch {
      return false;
    }
  }
}

/** The key under which the map is stored as a base. */
export function keyFor({ epoch }: Pick<MapName, "epoch">): string {
  return `${quietPrefix}table-${epoch % keysMax}`;
}

function tryDecodeMap(value: Uint8Array): PartitionMap | undefined {
  try {
    return decodeMap(value);
  } catch {
    return undefined;
  }
}

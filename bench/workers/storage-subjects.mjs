/**
 * The stores that the storage benchmark compares. Keys and values are bytes. `set(number, key, value, nowMs)`
 * copies its input, and `get(number, key, nowMs)` returns the value or undefined. `number` is the key's
 * index, which selects a partition without hashing the key.
 */
import { LRUCache } from "lru-cache";
import { seedOf } from "../../build/storage/hash.js";
import { StoreMemory } from "../../build/storage/memory.js";
import { PartitionStore } from "../../build/storage/partition-store.js";

/** A node uses a random seed. A fixed one makes all processes behave identically. */
const seed = seedOf(Buffer.from("storage!"));

/** One store per partition with shared memory, as in a node. */
class Partitions {
  #stores;

  constructor(count) {
    const memory = new StoreMemory();
    this.#stores = Array.from({ length: count }, () => new PartitionStore({ memory, seed }));
  }

  /** A node finds the partition before it calls the store, so that step is kept nearly free here. */
  #storeOf(number) {
    return this.#stores[(Math.imul(number, 0x9e3779b1) >>> 16) % this.#stores.length];
  }

  get(number, key, nowMs) {
    return this.#storeOf(number).get(key, nowMs)?.value;
  }

  set(number, key, value) {
    this.#storeOf(number).set(key, value, 0, number);
  }
}

/** `Map` and lru-cache have strings as keys; this is the fastest way from bytes to one. */
class Strings {
  #map;

  constructor(map) {
    this.#map = map;
  }

  get(_number, key) {
    return this.#map.get(key.toString("latin1"));
  }

  set(_number, key, value) {
    this.#map.set(key.toString("latin1"), Buffer.from(value));
  }
}

/** A no-op store, which measures the benchmark's own overhead. */
class Nothing {
  #value;

  get(number) {
    return number >= 0 ? this.#value : undefined;
  }

  set(_number, _key, value) {
    this.#value = value;
  }
}

/** Factories by name. Each takes the number of entries. */
export const subjects = {
  ringcache: () => new Partitions(64),
  "ringcache-1": () => new Partitions(1),
  "lru-cache": (entries) => new Strings(new LRUCache({ max: entries })),
  map: () => new Strings(new Map()),
  driver: () => new Nothing(),
};

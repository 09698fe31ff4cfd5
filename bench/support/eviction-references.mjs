/**
 * Simple reference implementations of eviction policies: exact LRU, FIFO and S3-FIFO (Yang, Zhang, Qiu, Yue
 * and Rashmi, "FIFO queues are all you need for cache eviction", SOSP'23). `capacity` has the same unit as
 * the sizes. Keys are numbers from 0 to `keyCount` - 1. `get` returns whether the key is cached, and `set` is
 * called only after a miss. Entries larger than the whole cache aren't stored.
 */

/** Keys in insertion order, with removal from any position: a doubly linked list in arrays. */
class Queue {
  #sizes;
  #newer;
  #older;
  #oldest = -1;
  #newest = -1;
  /** The sum of all sizes. */
  total = 0;
  count = 0;

  constructor(keyCount) {
    this.#sizes = new Float64Array(keyCount).fill(-1);
    this.#newer = new Int32Array(keyCount);
    this.#older = new Int32Array(keyCount);
  }

  has(key) {
    return this.#sizes[key] >= 0;
  }

  push(key, size) {
    this.#sizes[key] = size;
    this.#older[key] = this.#newest;
    this.#newer[key] = -1;
    if (this.#newest < 0) this.#oldest = key;
    else this.#newer[this.#newest] = key;
    this.#newest = key;
    this.total += size;
    this.count++;
  }

  /** Returns its size. */
  remove(key) {
    const size = this.#sizes[key];
    const older = this.#older[key];
    const newer = this.#newer[key];
    if (older < 0) this.#oldest = newer;
    else this.#newer[older] = newer;
    if (newer < 0) this.#newest = older;
    else this.#older[newer] = older;
    this.#sizes[key] = -1;
    this.total -= size;
    this.count--;
    return size;
  }

  /** Removes and returns the oldest entry. */
  shift() {
    const key = this.#oldest;
    return { key, size: this.remove(key) };
  }
}

export class Fifo {
  #queue;
  #capacity;

  constructor(capacity, keyCount) {
    this.#capacity = capacity;
    this.#queue = new Queue(keyCount);
  }

  get(key) {
    return this.#queue.has(key);
  }

  set(key, size) {
    if (size > this.#capacity) return;
    while (this.#queue.total + size > this.#capacity) this.#queue.shift();
    this.#queue.push(key, size);
  }
}

export class Lru {
  #queue;
  #capacity;

  constructor(capacity, keyCount) {
    this.#capacity = capacity;
    this.#queue = new Queue(keyCount);
  }

  get(key) {
    if (!this.#queue.has(key)) return false;
    this.#queue.push(key, this.#queue.remove(key));
    return true;
  }

  set(key, size) {
    if (size > this.#capacity) return;
    while (this.#queue.total + size > this.#capacity) this.#queue.shift();
    this.#queue.push(key, size);
  }
}

/**
 * Algorithm 1 of the paper, with its constants: the small queue gets 10%, two hits promote a key to the main
 * queue, and hit counts saturate at 3. The ghost queue is sized for the other 90% from the start, as in the
 * authors' simulator (libCacheSim). A ghost queue that grew with the main queue would remember little at
 * first, and make a weaker baseline.
 */
export class S3Fifo {
  #small;
  #main;
  #ghost;
  #hits;
  #capacity;

  constructor(capacity, keyCount) {
    this.#capacity = capacity;
    this.#small = new Queue(keyCount);
    this.#main = new Queue(keyCount);
    this.#ghost = new Queue(keyCount);
    this.#hits = new Uint8Array(keyCount);
  }

  get(key) {
    if (!this.#small.has(key) && !this.#main.has(key)) return false;
    this.#hits[key] = Math.min(this.#hits[key] + 1, 3);
    return true;
  }

  set(key, size) {
    if (size > this.#capacity) return;
    // As in the paper, evict before checking the ghost queue, even though that may push this key out of it.
    while (this.#small.total + this.#main.total + size > this.#capacity) this.#evict();
    this.#hits[key] = 0;
    if (this.#ghost.has(key)) {
      this.#ghost.remove(key);
      this.#main.push(key, size);
    } else {
      this.#small.push(key, size);
    }
  }

  #evict() {
    const smallIsFull = this.#small.count > 0 && this.#small.total >= this.#capacity * 0.1;
    if (smallIsFull || this.#main.count === 0) this.#evictFromSmall();
    else this.#evictFromMain();
  }

  #evictFromSmall() {
    const { key, size } = this.#small.shift();
    if (this.#hits[key] > 1) {
      this.#main.push(key, size);
      this.#hits[key] = 0;
      return;
    }
    this.#ghost.push(key, size);
    while (this.#ghost.total > this.#capacity * 0.9) this.#ghost.shift();
  }

  #evictFromMain() {
    const { key, size } = this.#main.shift();
    if (this.#hits[key] === 0) return;
    this.#main.push(key, size);
    this.#hits[key]--;
  }
}

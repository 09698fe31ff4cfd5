/** One node's handle of a bucket of a {@link SimStore}. */

import { RingcacheError } from "../../../src/base/errors.ts";
import type {
  Bucket,
  Change,
  Entry,
  Watch,
  WatchHandlers,
  WriteResult,
} from "../../../src/coordination/coordination.ts";
import { requireRevision } from "../../../src/coordination/names.ts";
import type { SimCoordination } from "./sim-coordination.ts";
import type { SimBucketState, StoreListener } from "./sim-store.ts";
import { SimWatch } from "./sim-watch.ts";

/** How long a node takes at most to find out that the bucket has lost its data. */
const noticeMsMax = 500;

export class SimBucket implements Bucket, StoreListener {
  readonly #client: SimCoordination;
  readonly #state: SimBucketState;
  readonly #watches = new Set<SimWatch>();
  /** The reject function of each pending call. */
  readonly #calls = new Set<(error: RingcacheError) => void>();
  /** The bucket generation known to this node. */
  #generation: number;
  #noticing = false;

  constructor(client: SimCoordination, state: SimBucketState) {
    this.#client = client;
    this.#state = state;
    this.#generation = state.generation;
    state.listeners.add(this);
  }

  get generation(): string {
    return this.#hasUnnoticedWipe ? "" : String(this.#generation);
  }

  get name(): string {
    return this.#state.name;
  }

  async get(key: string): Promise<Entry | undefined> {
    this.#client.checkKey(key);
    const { store } = this.#client;
    return this.#request(`get ${key}`, () => {
      const { stale, staleMsMax } = store.faults;
      const ageMs = store.random.chance(stale) ? store.random.between(0, staleMsMax) : 0;
      const stored = this.#state.at(key, store.sim.nowMs - ageMs);
      if (stored?.value === undefined) return undefined;
      return { key, value: stored.value.slice(), revision: stored.revision };
    });
  }

  async create(key: string, value: Uint8Array): Promise<WriteResult> {
    this.#client.checkKey(key);
    const copy = value.slice();
    return this.#request(`create ${key}`, () => this.#state.create(key, copy));
  }

  async update(key: string, value: Uint8Array, revision: number): Promise<WriteResult> {
    this.#client.checkKey(key);
    requireRevision(revision);
    const copy = value.slice();
    return this.#request(`update ${key} ${revision}`, () => this.#state.replace(key, copy, revision));
  }

  async remove(key: string, revision: number): Promise<WriteResult> {
    this.#client.checkKey(key);
    requireRevision(revision);
    return this.#request(`remove ${key} ${revision}`, () => this.#state.replace(key, undefined, revision));
  }

  async forget(key: string, revision: number): Promise<void> {
    this.#client.checkKey(key);
    requireRevision(revision);
    return this.#request(`forget ${key} ${revision}`, () => this.#state.forget(key, revision));
  }

  watch(handlers: WatchHandlers): Watch {
    const watch = new SimWatch(this.#client, this.#state, handlers, () => {
      this.#watches.delete(watch);
      this.#client.removeWatch(watch);
    });
    this.#watches.add(watch);
    this.#client.addWatch(watch);
    if (this.#hasUnnoticedWipe) watch.suspend();
    return watch;
  }

  push(change: Change): void {
    for (const watch of this.#watches) watch.push(change);
  }

  wiped(): void {
    for (const watch of this.#watches) watch.suspend();
    this.checkForWipe();
  }

  /** Detects a wipe after a random delay, provided that the store is reachable. */
  checkForWipe(): void {
    if (this.#noticing || !this.#hasUnnoticedWipe) return;
    this.#noticing = true;
    const { node, store } = this.#client;
    node.after(store.random.between(0, noticeMsMax), () => {
      this.#noticing = false;
      if (this.#hasUnnoticedWipe && this.#client.canReachStore) this.#lost();
    });
  }

  release(): void {
    this.#state.listeners.delete(this);
  }

  get #hasUnnoticedWipe(): boolean {
    return this.#generation !== this.#state.generation;
  }

  #lost(): void {
    const { node, store } = this.#client;
    store.sim.trace(node.host, `detects that bucket ${this.name} has lost its data`);
    for (const fail of [...this.#calls]) fail(lostError(this.name));
    this.#generation = this.#state.generation;
    for (const watch of [...this.#watches]) watch.lost();
  }

  /** Binds a call to the current generation. It fails if the store or the client has moved to a new one. */
  #request<T>(what: string, execute: () => T): Promise<T> {
    if (this.#hasUnnoticedWipe) return Promise.reject(lostError(this.name));
    const generation = this.#generation;
    return new Promise<T>((resolve, reject) => {
      const fail = (error: RingcacheError): void => {
        if (this.#calls.delete(fail)) reject(error);
      };
      this.#calls.add(fail);
      const answer = this.#client.request(what, () => {
        if (generation !== this.#state.generation) throw lostError(this.name);
        return execute();
      });
      answer.then((result) => {
        if (this.#calls.delete(fail)) resolve(result);
      }, fail);
    });
  }
}

function lostError(name: string): RingcacheError {
  return new RingcacheError("COORDINATION_TIMEOUT", `The bucket ${name} has lost its data.`, {
    outcome: "unknown",
  });
}

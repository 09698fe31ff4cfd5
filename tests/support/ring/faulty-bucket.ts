/** A bucket wrapper that injects the read and write faults that NATS can produce. */

import { RingcacheError } from "../../../src/base/errors.ts";
import {
  type Bucket,
  type Entry,
  quietPrefix,
  type Watch,
  type WatchHandlers,
  type WriteResult,
} from "../../../src/coordination/coordination.ts";

export type Fault =
  /** The write executes and is acknowledged. */
  | "none"
  /** The write reports a conflict, although nothing else was written. */
  | "conflict"
  /** The write executes, but times out. */
  | "stored-unanswered"
  /** The write times out without executing. */
  | "lost"
  /** The write times out, and executes when {@link FaultyBucket.deliverLate} is called. */
  | "late"
  /** The write stays pending until {@link FaultyBucket.release} is called. */
  | "held";

export class FaultyBucket implements Bucket {
  /** Each write consumes the next fault. Writes succeed when none are left. */
  readonly faults: Fault[] = [];
  /** Each get returns the next of these instead of the stored entry. */
  readonly staleGets: (Entry | undefined)[] = [];
  /** As if this node were cut off: neither reads nor writes get an answer or take effect. */
  cutOff = false;
  /**
   * While true, watches deliver nothing. Afterwards they deliver any data loss first, then the last change of
   * each key. All calls time out while a data loss is undelivered.
   */
  #deaf = false;
  writes = 0;
  /** Exempts the bases of partition maps from {@link faults} and {@link writes}. */
  sparesBases = false;
  readonly #bucket: Bucket;
  #late: (() => Promise<WriteResult>)[] = [];
  #held: (() => void)[] = [];
  #unreportedLosses: (() => void)[] = [];
  /** Undelivered changes by watch and key. */
  readonly #missed = new Map<WatchHandlers, Map<string, () => void>>();

  constructor(bucket: Bucket) {
    this.#bucket = bucket;
  }

  get name(): string {
    return this.#bucket.name;
  }

  get generation(): string {
    return this.#unreportedLosses.length > 0 ? "" : this.#bucket.generation;
  }

  get deaf(): boolean {
    return this.#deaf;
  }

  set deaf(deaf: boolean) {
    this.#deaf = deaf;
    if (deaf) return;
    for (const deliver of this.#unreportedLosses.splice(0)) deliver();
    // Defer delivery, because a data loss that is about to be reported discards the missed changes.
    setImmediate(() => {
      if (this.#deaf) return;
      const missed = [...this.#missed.values()].flatMap((changes) => [...changes.values()]);
      this.#missed.clear();
      for (const deliver of missed) deliver();
    });
  }

  async get(key: string): Promise<Entry | undefined> {
    if (this.cutOff || this.#unreportedLosses.length > 0) throw noAnswer();
    return this.staleGets.length > 0 ? this.staleGets.shift() : this.#bucket.get(key);
  }

  create(key: string, value: Uint8Array): Promise<WriteResult> {
    return this.#write(key, () => this.#bucket.create(key, value));
  }

  update(key: string, value: Uint8Array, revision: number): Promise<WriteResult> {
    return this.#write(key, () => this.#bucket.update(key, value, revision));
  }

  remove(key: string, revision: number): Promise<WriteResult> {
    return this.#write(key, () => this.#bucket.remove(key, revision));
  }

  forget(key: string, revision: number): Promise<void> {
    return this.#bucket.forget(key, revision);
  }

  watch(handlers: WatchHandlers): Watch {
    return this.#bucket.watch({
      ...handlers,
      change: (change) => {
        if (!this.deaf) {
          handlers.change(change);
          return;
        }
        const missed = this.#missed.get(handlers) ?? new Map<string, () => void>();
        this.#missed.set(handlers, missed);
        missed.delete(change.key);
        missed.set(change.key, () => handlers.change(change));
      },
      lost: () => {
        // Pending writes and changes belong to the previous generation.
        this.#late = [];
        this.#missed.delete(handlers);
        if (this.deaf) this.#unreportedLosses.push(() => handlers.lost());
        else handlers.lost();
      },
    });
  }

  async deliverLate(): Promise<WriteResult[]> {
    const late = this.#late;
    this.#late = [];
    const results: WriteResult[] = [];
    for (const run of late) results.push(await run());
    return results;
  }

  release(): void {
    const held = this.#held;
    this.#held = [];
    for (const go of held) go();
  }

  async #write(key: string, run: () => Promise<WriteResult>): Promise<WriteResult> {
    if (this.sparesBases && key.startsWith(quietPrefix)) {
      if (this.cutOff) throw noAnswer();
      return run();
    }
    this.writes++;
    if (this.cutOff || this.#unreportedLosses.length > 0) throw noAnswer();
    switch (this.faults.shift() ?? "none") {
      case "conflict":
        return { written: false };
      case "lost":
        throw noAnswer();
      case "stored-unanswered":
        await run();
        throw noAnswer();
      case "late":
        this.#late.push(run);
        throw noAnswer();
      case "held":
        return this.#hold(run);
      default:
        return run();
    }
  }

  async #hold(run: () => Promise<WriteResult>): Promise<WriteResult> {
    const { generation } = this;
    await new Promise<void>((resolve) => this.#held.push(resolve));
    // The write was meant for the previous generation.
    if (generation !== this.generation) throw noAnswer();
    return run();
  }
}

function noAnswer(): RingcacheError {
  return new RingcacheError("COORDINATION_TIMEOUT", "no answer");
}

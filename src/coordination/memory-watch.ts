/** A watch on a bucket that is stored or mirrored in memory. It queues changes and delivers them in a later tick. */
import type { Runtime } from "../base/runtime.ts";
import type { Change, Watch, WatchHandlers } from "./coordination.ts";

export class MemoryWatch implements Watch {
  readonly #runtime: Runtime;
  readonly #handlers: WatchHandlers;
  readonly #onEnd: (watch: MemoryWatch) => void;
  /** The latest undelivered change of each key: bounded by the number of keys. */
  #pending = new Map<string, Change>();
  #scheduled = false;
  #current = false;
  #stopped = false;
  #paused = false;
  #isHeld = false;
  /** The bucket has lost its data, and {@link lost} has not been called yet. */
  #suspended = false;

  constructor(
    runtime: Runtime,
    handlers: WatchHandlers,
    initial: Change[],
    onEnd: (watch: MemoryWatch) => void,
  ) {
    this.#runtime = runtime;
    this.#handlers = handlers;
    this.#onEnd = onEnd;
    for (const change of initial) this.#pending.set(change.key, change);
    this.#schedule();
  }

  push(change: Change): void {
    // Reinserting the key keeps delivery in revision order across all keys.
    this.#pending.delete(change.key);
    this.#pending.set(change.key, change);
    this.#schedule();
  }

  /** Delivers nothing until `ready` resolves. */
  holdUntil(ready: Promise<void>): void {
    this.#isHeld = true;
    void ready.then(() => {
      this.#isHeld = false;
      this.#schedule();
    });
  }

  get isPaused(): boolean {
    return this.#paused;
  }

  suspend(): void {
    this.#pending.clear();
    this.#suspended = true;
  }

  lost(): void {
    if (!this.#suspended || this.#stopped) return;
    this.#suspended = false;
    this.#handlers.lost();
    this.#schedule();
  }

  pause(): void {
    this.#paused = true;
  }

  resume(): void {
    this.#paused = false;
    this.#schedule();
  }

  stop(): void {
    if (this.#stopped) return;
    this.#stopped = true;
    this.#pending.clear();
    this.#onEnd(this);
  }

  end(error: Error): void {
    if (this.#stopped) return;
    this.#onEnd(this);
    this.#runtime.soon(() => {
      if (this.#stopped) return;
      this.stop();
      this.#handlers.ended?.(error);
    });
  }

  #schedule(): void {
    if (this.#scheduled || this.#stopped) return;
    this.#scheduled = true;
    this.#runtime.soon(() => this.#deliver());
  }

  #deliver(): void {
    this.#scheduled = false;
    if (this.#suspended || this.#paused || this.#isHeld) return;
    const changes = this.#pending;
    this.#pending = new Map();
    for (const change of changes.values()) {
      // A bucket call made by a handler may have detected a data loss.
      if (this.#stopped || this.#suspended) return;
      this.#handlers.change({ ...change, value: change.value?.slice() });
    }
    if (this.#current || this.#stopped || this.#suspended) return;
    this.#current = true;
    this.#handlers.current?.();
  }
}

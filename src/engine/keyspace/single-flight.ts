/**
 * Single-flight loads, which prevent cache stampedes: while one caller loads a key's value, all other callers
 * in the cluster wait for it or take the stale value. This state exists only in the memory of the partition's
 * owner, so callers retry after an ownership change. A loaded value is stored only if no write or
 * invalidation has superseded it since the load began.
 */

import type { Result } from "../results/result.ts";
import type { RemovalWindow } from "./removal-windows.ts";

/** Limits per partition. */
export const loadsMax = 16_384;
export const waitersMax = 16_384;
/**
 * Beyond this many invalidated tags, they are no longer tracked individually, and all earlier loads with tags
 * count as invalidated.
 */
export const invalidatedMax = 4_096;

export interface Waiter {
  /** Whether it started waiting after {@link Load.isLate} was set. */
  readonly isLate: boolean;
  /** On the monotonic clock. */
  readonly untilMs: number;
  /** Called once, with the load's result or an instruction such as to retry. */
  notify(result: Result): void;
}

export interface Load {
  /** Increases with each load. */
  readonly id: number;
  readonly name: string;
  /** The incarnation that loads the value, and its ID for this call. */
  readonly holder: string;
  readonly call: number;
  readonly untilMs: number;
  /** The key was written after the load began, so the value is only returned to existing waiters and not stored. */
  isVoid: boolean;
  /**
   * A tag was invalidated after the load began. The value's tags aren't known yet; if they include that tag,
   * callers that arrived since must retry.
   */
  isLate: boolean;
  /** The removal windows that were open when the load began. */
  readonly windows: readonly RemovalWindow[];
  waiters: Waiter[];
}

export class SingleFlight {
  /** The monotonic time of the last call to {@link expire}. */
  nowMs = 0;
  #ids = 0;
  #waiting = 0;
  readonly #byId = new Map<number, Load>();
  /** The loads that aren't void, oldest first, by their keys as Latin-1. Only forced loads give a key more than one. */
  readonly #current = new Map<string, Load[]>();
  /**
   * Backoff after a failed load: these keys aren't loaded again before the given time, as long as they have a
   * stale value.
   */
  readonly #backoffUntil = new Map<string, number>();
  /** By tag, the ID of the last load before its last invalidation. Kept while such a load may still complete. */
  readonly #invalidated = new Map<string, number>();
  /** Callers waiting for a key to be removed, by key name. */
  readonly #watched = new Map<string, Waiter[]>();
  #freed: Waiter[] = none;
  /** Values with tags are stored only if their load has a higher ID. */
  #floor = 0;

  /** Whether there are no loads, no waiters and no recent load failures. */
  get isEmpty(): boolean {
    return this.#byId.size === 0 && this.#backoffUntil.size === 0 && this.#watched.size === 0;
  }

  /** Takes the waiters whose key was removed and that must be notified. Each is returned only once. */
  get freed(): readonly Waiter[] {
    const freed = this.#freed;
    if (freed.length > 0) this.#freed = none;
    return freed;
  }

  /** The key's newest load. */
  of(name: string): Load | undefined {
    return this.#current.get(name)?.at(-1);
  }

  /** The load that was granted to this call, if it is still valid. */
  grantedTo(name: string, holder: string, call: number): Load | undefined {
    return this.#current.get(name)?.find((load) => load.holder === holder && load.call === call);
  }

  isBackingOff(name: string): boolean {
    return (this.#backoffUntil.get(name) ?? 0) > this.nowMs;
  }

  /** Starts a load, or returns undefined if there are too many. */
  begin(
    name: string,
    holder: string,
    call: number,
    lifeMs: number,
    windows: Load["windows"] = [],
  ): Load | undefined {
    if (this.#byId.size >= loadsMax) return undefined;
    if (this.#byId.size === 0) this.#invalidated.clear();
    const untilMs = this.nowMs + lifeMs;
    const load: Load = {
      id: ++this.#ids,
      name,
      holder,
      call,
      untilMs,
      isVoid: false,
      isLate: false,
      windows,
      waiters: [],
    };
    this.#byId.set(load.id, load);
    this.#setCurrent(name, [...(this.#current.get(name) ?? []), load]);
    return load;
  }

  /** Whether the limit on waiters has been reached. */
  get isFull(): boolean {
    return this.#waiting >= waitersMax;
  }

  wait(load: Load, waiter: Waiter): void {
    this.#waiting++;
    load.waiters.push(waiter);
  }

  /** Waits until the key's entry is removed. */
  watch(name: string, waiter: Waiter): void {
    this.#waiting++;
    this.#watched.set(name, [...(this.#watched.get(name) ?? none), waiter]);
  }

  /** Ends a load and returns it, or undefined if it is unknown or has already ended. */
  end(id: number): Load | undefined {
    const load = this.#byId.get(id);
    if (load === undefined) return undefined;
    this.#byId.delete(id);
    this.#setCurrent(load.name, this.#current.get(load.name)?.filter((other) => other !== load) ?? []);
    this.#waiting -= load.waiters.length;
    return load;
  }

  /** Whether the loaded value may be stored. */
  mayStore(load: Load, tags: readonly Buffer[]): boolean {
    return !load.isVoid && !this.isOutdated(load, tags);
  }

  /** Whether one of these tags was invalidated after the load began. */
  isOutdated({ id }: Load, tags: readonly Buffer[]): boolean {
    if (tags.length === 0) return false;
    if (id <= this.#floor) return true;
    return tags.some((tag) => id <= (this.#invalidated.get(tag.toString("latin1")) ?? 0));
  }

  /** Call when the key is written. Voids its loads and clears its backoff. */
  keyWritten(name: string): void {
    for (const load of this.#current.get(name) ?? []) load.isVoid = true;
    this.#current.delete(name);
    this.#backoffUntil.delete(name);
  }

  /**
   * Executes a write of the key that voids only the loads up to `lastId`. Later ones bring a newer value than the result
   * of that load. With 0 it voids none, for a write that keeps the value.
   */
  voidingUpTo<T>(name: string, lastId: number, write: () => T): T {
    const all = this.#current.get(name) ?? [];
    const later = all.filter((load) => load.id > lastId);
    this.#setCurrent(name, all.slice(0, all.length - later.length));
    try {
      this.keyWritten(name);
      return write();
    } finally {
      this.#setCurrent(name, later);
    }
  }

  /**
   * Like {@link keyWritten}, for a removed key. Wakes only one of the callers waiting for the removal, because
   * only one can claim the key.
   */
  removed(name: string): void {
    this.keyWritten(name);
    const [first, ...others] = this.#watched.get(name) ?? none;
    if (first === undefined) return;
    if (others.length === 0) this.#watched.delete(name);
    else this.#watched.set(name, others);
    this.#waiting--;
    this.#freed = [...this.#freed, first];
  }

  /** Call when all keys with this prefix are cleared. */
  cleared(prefix: string): void {
    for (const name of [...this.#current.keys(), ...this.#backoffUntil.keys(), ...this.#watched.keys()]) {
      if (name.startsWith(prefix)) this.removed(name);
    }
  }

  /** Call when the tag is invalidated, even if no entry has it. */
  invalidated(tag: Buffer): void {
    if (this.#byId.size === 0) return;
    for (const load of this.#byId.values()) load.isLate = true;
    if (this.#invalidated.size >= invalidatedMax) {
      this.#invalidated.clear();
      this.#floor = this.#ids;
    }
    this.#invalidated.set(tag.toString("latin1"), this.#ids);
  }

  failed(name: string, backoffMs: number): void {
    if (backoffMs > 0 && this.#backoffUntil.size < loadsMax)
      this.#backoffUntil.set(name, this.nowMs + backoffMs);
  }

  /**
   * Ends the loads that have timed out. Returns their waiters and those that timed out themselves; all of
   * them must retry.
   */
  expire(nowMs: number): Waiter[] {
    this.nowMs = nowMs;
    if (this.isEmpty) return none;
    for (const [name, untilMs] of this.#backoffUntil) if (untilMs <= nowMs) this.#backoffUntil.delete(name);
    const late = [...this.#watched].flatMap(([name, waiters]) =>
      this.#takeTimedOutWatchers(name, waiters, nowMs),
    );
    return [...this.#byId.values()]
      .flatMap((load) =>
        load.untilMs <= nowMs ? this.end(load.id)!.waiters : this.#takeTimedOutWaiters(load, nowMs),
      )
      .concat(late);
  }

  /** Call when this node loses the partition. Returns all waiters, which must retry on the new owner. */
  close(): Waiter[] {
    const watchers = [...this.#watched.values()].flat();
    this.#watched.clear();
    this.#waiting -= watchers.length;
    return [...this.endOrphaned(() => false), ...watchers];
  }

  /** Ends the loads of nodes that have left the cluster, and returns their waiters. */
  endOrphaned(isMember: (incarnation: string) => boolean): Waiter[] {
    if (this.#byId.size === 0) return none;
    const gone = [...this.#byId.values()].filter(({ holder }) => !isMember(holder));
    return gone.flatMap(({ id }) => this.end(id)!.waiters);
  }

  #setCurrent(name: string, loads: Load[]): void {
    if (loads.length === 0) this.#current.delete(name);
    else this.#current.set(name, loads);
  }

  #takeTimedOutWatchers(name: string, waiters: readonly Waiter[], nowMs: number): Waiter[] {
    const late = waiters.filter(({ untilMs }) => untilMs <= nowMs);
    if (late.length === waiters.length) this.#watched.delete(name);
    else if (late.length > 0)
      this.#watched.set(
        name,
        waiters.filter(({ untilMs }) => untilMs > nowMs),
      );
    this.#waiting -= late.length;
    return late;
  }

  #takeTimedOutWaiters(load: Load, nowMs: number): Waiter[] {
    const late = load.waiters.filter(({ untilMs }) => untilMs <= nowMs);
    if (late.length === 0) return none;
    load.waiters = load.waiters.filter(({ untilMs }) => untilMs > nowMs);
    this.#waiting -= late.length;
    return late;
  }
}

const none: Waiter[] = [];

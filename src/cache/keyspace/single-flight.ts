/**
 * Who is loading what: while one caller makes the value of a key, all others in the cluster wait for it or take the stale one. All of it is in the memory of the partition's
 * owner only: with another owner everybody asks anew. A value counts only if nothing has overtaken it since its maker was told to make it.
 */
import { mutants } from "../../base/mutants.ts";
import type { Result } from "./result.ts";

/** Of one partition. */
export const flightsMax = 16_384;
export const waitersMax = 16_384;
/** Past so many invalidated tags none is told from another any more. */
export const invalidatedMax = 4_096;

export interface Waiter {
  /** It began to wait after {@link Flight.isLate}. */
  readonly isLate: boolean;
  /** On the monotonic clock. */
  readonly untilMs: number;
  /** Called once, with what the flight has brought, or what else there is to do. */
  told(result: Result): void;
}

export interface Flight {
  readonly id: number;
  readonly name: string;
  /** The incarnation that makes the value, and its number for this call. */
  readonly holder: string;
  readonly call: number;
  /** The last write before it began. */
  readonly from: number;
  readonly untilMs: number;
  /** Its key was written to since: the value is for those only who wait already. */
  isVoid: boolean;
  /** A tag was invalidated since. Nobody knows yet whether it is one of the value's: if so, who has asked since must ask again. */
  isLate: boolean;
  waiters: Waiter[];
}

export class SingleFlight {
  /** On the monotonic clock, when {@link expire} was called last. */
  nowMs = 0;
  #ids = 0;
  #waiting = 0;
  readonly #byId = new Map<number, Flight>();
  /** The loads that aren't void, oldest first, by their keys as Latin-1. Only forced loads give a key more than one. */
  readonly #current = new Map<string, Flight[]>();
  /** Nobody tries to load these before that time, as long as there is a stale value. */
  readonly #resting = new Map<string, number>();
  /** The last invalidations of tags, while somebody may bring a value that was made before. */
  readonly #invalidated = new Map<string, number>();
  /** Who waits until a key's entry is removed, by its name. */
  readonly #watched = new Map<string, Waiter[]>();
  #freed: Waiter[] = none;
  /** Values with tags count only if they were begun after this write. */
  #floor = 0;

  /** Nobody loads anything or waits, and nobody has failed to load lately. */
  get isEmpty(): boolean {
    return this.#byId.size === 0 && this.#resting.size === 0 && this.#watched.size === 0;
  }

  /** Those who waited for an entry's end, and are to be told of it: each is named once. */
  get freed(): readonly Waiter[] {
    const freed = this.#freed;
    if (freed.length > 0) this.#freed = none;
    return freed;
  }

  /** The key's newest load. */
  of(name: string): Flight | undefined {
    return this.#current.get(name)?.at(-1);
  }

  /** The load that was granted to this call, if it is still valid. */
  grantedTo(name: string, holder: string, call: number): Flight | undefined {
    return this.#current.get(name)?.find((flight) => flight.holder === holder && flight.call === call);
  }

  isResting(name: string): boolean {
    return (this.#resting.get(name) ?? 0) > this.nowMs;
  }

  /** Undefined: there are too many. `lsn`: the last write. */
  begin(name: string, holder: string, call: number, lifeMs: number, lsn: number): Flight | undefined {
    if (this.#byId.size >= flightsMax) return undefined;
    if (this.#byId.size === 0) this.#invalidated.clear();
    const untilMs = this.nowMs + lifeMs;
    const flight: Flight = {
      id: ++this.#ids,
      name,
      holder,
      call,
      from: lsn,
      untilMs,
      isVoid: false,
      isLate: false,
      waiters: [],
    };
    this.#byId.set(flight.id, flight);
    this.#setCurrent(name, [...(this.#current.get(name) ?? []), flight]);
    return flight;
  }

  /** Too many wait already. */
  get isFull(): boolean {
    return this.#waiting >= waitersMax;
  }

  wait(flight: Flight, waiter: Waiter): void {
    this.#waiting++;
    flight.waiters.push(waiter);
  }

  /** Waits until the key's entry is removed. */
  watch(name: string, waiter: Waiter): void {
    this.#waiting++;
    this.#watched.set(name, [...(this.#watched.get(name) ?? none), waiter]);
  }

  /** Its maker is done: the flight is over. Undefined: there is none, or not any more. */
  end(id: number): Flight | undefined {
    const flight = this.#byId.get(id);
    if (flight === undefined) return undefined;
    this.#byId.delete(id);
    this.#setCurrent(flight.name, this.#current.get(flight.name)?.filter((other) => other !== flight) ?? []);
    this.#waiting -= flight.waiters.length;
    return flight;
  }

  /** Whether what was made in that flight may be stored. */
  counts(flight: Flight, tags: readonly Buffer[]): boolean {
    return (!flight.isVoid || mutants.ignoreOvertaken) && !this.isOutdated(flight, tags);
  }

  /** Whether an invalidation of one of these tags has overtaken the flight. */
  isOutdated({ from }: Flight, tags: readonly Buffer[]): boolean {
    if (tags.length === 0 || mutants.ignoreInvalidated) return false;
    if (from < this.#floor && !mutants.ignoreFloor) return true;
    return tags.some((tag) => from < (this.#invalidated.get(tag.toString("latin1")) ?? 0));
  }

  /** The key was written to. */
  overtaken(name: string): void {
    for (const flight of this.#current.get(name) ?? []) flight.isVoid = true;
    this.#current.delete(name);
    this.#resting.delete(name);
  }

  /**
   * Executes a write of the key that voids only the loads up to `lastId`. Later ones bring a newer value than the result
   * of that load. With 0 it voids none, for a write that keeps the value.
   */
  voidingUpTo<T>(name: string, lastId: number, write: () => T): T {
    const all = this.#current.get(name) ?? [];
    const later = all.filter((flight) => flight.id > lastId);
    this.#setCurrent(name, all.slice(0, all.length - later.length));
    try {
      this.overtaken(name);
      return write();
    } finally {
      this.#setCurrent(name, later);
    }
  }

  /** As {@link overtaken}, and there is no entry any more. One of those who wait for that is told: what it may do next, only one can. */
  removed(name: string): void {
    this.overtaken(name);
    const [first, ...others] = this.#watched.get(name) ?? none;
    if (first === undefined) return;
    if (others.length === 0) this.#watched.delete(name);
    else this.#watched.set(name, others);
    this.#waiting--;
    this.#freed = [...this.#freed, first];
  }

  /** All keys that begin like that were cleared. */
  cleared(prefix: string): void {
    for (const name of [...this.#current.keys(), ...this.#resting.keys(), ...this.#watched.keys()]) {
      if (name.startsWith(prefix)) this.removed(name);
    }
  }

  /** By write `lsn`. */
  invalidated(tag: string, lsn: number): void {
    if (this.#byId.size === 0) return;
    for (const flight of this.#byId.values()) flight.isLate = true;
    if (this.#invalidated.size >= invalidatedMax) {
      this.#invalidated.clear();
      this.#floor = lsn;
    }
    this.#invalidated.set(tag, lsn);
  }

  failed(name: string, restMs: number): void {
    if (restMs > 0 && this.#resting.size < flightsMax) this.#resting.set(name, this.nowMs + restMs);
  }

  /** Ends what has taken too long, and gives back who has waited long enough or has nobody to wait for any more: each asks anew. */
  expire(nowMs: number): Waiter[] {
    this.nowMs = nowMs;
    if (this.isEmpty) return none;
    for (const [name, untilMs] of this.#resting) if (untilMs <= nowMs) this.#resting.delete(name);
    const late = [...this.#watched].flatMap(([name, waiters]) => this.#lateWatchers(name, waiters, nowMs));
    return [...this.#byId.values()]
      .flatMap((flight) =>
        flight.untilMs <= nowMs ? this.end(flight.id)!.waiters : this.#late(flight, nowMs),
      )
      .concat(late);
  }

  /** This node owns the partition no more: whoever waits has to ask another one. */
  close(): Waiter[] {
    const watchers = [...this.#watched.values()].flat();
    this.#watched.clear();
    this.#waiting -= watchers.length;
    return [...this.review(() => false), ...watchers];
  }

  /** Ends the flights of those who are gone; returns who waited for them. */
  review(isMember: (incarnation: string) => boolean): Waiter[] {
    if (this.#byId.size === 0) return none;
    const gone = [...this.#byId.values()].filter(({ holder }) => !isMember(holder));
    return gone.flatMap(({ id }) => this.end(id)!.waiters);
  }

  #setCurrent(name: string, flights: Flight[]): void {
    if (flights.length === 0) this.#current.delete(name);
    else this.#current.set(name, flights);
  }

  #lateWatchers(name: string, waiters: readonly Waiter[], nowMs: number): Waiter[] {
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

  #late(flight: Flight, nowMs: number): Waiter[] {
    const late = flight.waiters.filter(({ untilMs }) => untilMs <= nowMs);
    if (late.length === 0) return none;
    flight.waiters = flight.waiters.filter(({ untilMs }) => untilMs > nowMs);
    this.#waiting -= late.length;
    return late;
  }
}

const none: Waiter[] = [];

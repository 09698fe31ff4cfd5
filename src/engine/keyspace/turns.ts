import { invariant } from "../../base/invariant.ts";
import type { LoadTuple } from "../results/tuples.ts";
import { type Waiter, waitersMax } from "./single-flight.ts";

export interface TurnRequest {
  readonly name: string;
  /** The place in the queue, which also identifies the turn. */
  readonly ticket: number;
  readonly lifeMs: number;
  /** The result for the caller. It is called between requests, and reads the entry if the turn was granted. */
  resultOf(isGranted: boolean): LoadTuple;
}

export interface TurnWaiter extends Waiter {
  readonly request: TurnRequest;
}

interface Turn {
  request: TurnRequest;
  /** Set at the first check after the grant, so that a blocked event loop doesn't use up the turn. */
  untilMs: number | undefined;
  /** By ticket. */
  queue: TurnWaiter[];
}

/** A turn with at least this life can't be overtaken. Callers ask for one only after several turns have failed. */
export const exclusiveLifeMs = 3_200;

/** Tickets begin at 1. */
export const noTicket = 0;

const none: TurnWaiter[] = [];

export class Turns {
  readonly #byName = new Map<string, Turn>();
  #tickets = 0;
  #waiting = 0;
  #granted = none;

  get isEmpty(): boolean {
    return this.#byName.size === 0;
  }

  get isFull(): boolean {
    return this.#waiting + this.#byName.size >= waitersMax;
  }

  /** A new ticket, unless the caller keeps the place of an earlier request. */
  ticket(earlier: number): number {
    return earlier > 0 && earlier <= this.#tickets ? earlier : ++this.#tickets;
  }

  /** The ticket that has the key's turn, or {@link noTicket}. */
  holderOf(name: string): number {
    return this.#byName.get(name)?.request.ticket ?? noTicket;
  }

  /** The key must have a turn. */
  isExclusive(name: string): boolean {
    return this.#byName.get(name)!.request.lifeMs >= exclusiveLifeMs;
  }

  /** Grants the turn unless another caller has it. */
  take(request: TurnRequest): boolean {
    if (this.#byName.has(request.name)) return false;
    this.#byName.set(request.name, { request, untilMs: undefined, queue: [] });
    return true;
  }

  /** Queues a request that {@link take} has refused. */
  wait(waiter: TurnWaiter): void {
    const { name, ticket } = waiter.request;
    const { queue } = this.#byName.get(name)!;
    queue.splice(queue.findLastIndex(({ request }) => request.ticket < ticket) + 1, 0, waiter);
    this.#waiting++;
  }

  /** Ends the key's turn, and grants the next one. */
  pass(name: string): void {
    const turn = this.#byName.get(name);
    invariant(turn !== undefined, "a turn that no caller holds was passed on");
    const next = turn.queue.shift();
    if (next === undefined) {
      this.#byName.delete(name);
      return;
    }
    this.#waiting--;
    turn.request = next.request;
    turn.untilMs = undefined;
    this.#granted = [...this.#granted, next];
  }

  /** Takes the waiters that have been granted their turn and must be notified. */
  takeGranted(): readonly TurnWaiter[] {
    const granted = this.#granted;
    this.#granted = none;
    return granted;
  }

  /** Passes on the turns that have run out, and returns the waiters that have timed out. `nowMs` is monotonic. */
  expire(nowMs: number): TurnWaiter[] {
    const late: TurnWaiter[] = [];
    for (const [name, turn] of this.#byName) {
      for (const waiter of turn.queue) if (waiter.untilMs <= nowMs) late.push(waiter);
      turn.queue = turn.queue.filter(({ untilMs }) => untilMs > nowMs);
      turn.untilMs ??= nowMs + turn.request.lifeMs;
      if (turn.untilMs <= nowMs) this.pass(name);
    }
    this.#waiting -= late.length;
    return late;
  }

  /** Call when this node loses the partition. Returns all waiters, which must ask the new owner. */
  close(): TurnWaiter[] {
    const waiters = [...this.#byName.values()].flatMap(({ queue }) => queue);
    this.#byName.clear();
    this.#waiting = 0;
    return waiters;
  }
}

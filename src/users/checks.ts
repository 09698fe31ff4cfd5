/**
 * Limits concurrent password checks: each occupies a pool thread for about 100 ms, and disk I/O needs threads
 * too. Every address's first attempt runs before any second attempt, and so on. An attacker who guesses from
 * many addresses therefore can't lock out a client with the right password at another address.
 */
import { RingcacheError } from "../base/errors.ts";
import type { Attempt } from "./failures.ts";

const checksMax = 2;
const waitingMax = 100;

interface Requester {
  readonly attempt: Pick<Attempt, "nth">;
  /** Whether the client has disconnected. */
  isGone(): boolean;
}

interface Waiting extends Requester {
  next(): void;
  refused(error: RingcacheError): void;
}

export class Checks {
  #inFlight = 0;
  #waiting: Waiting[] = [];

  /** Throws the errors of `check`, OVERLOADED, or CLOSED if the client has disconnected. */
  async run(requester: Requester, check: () => Promise<boolean>): Promise<boolean> {
    if (this.#inFlight >= checksMax) {
      await new Promise<void>((next, refused) => this.#wait({ ...requester, next, refused }));
    } else this.#inFlight++;
    try {
      // An attacker may disconnect without waiting, and those checks must not delay other clients.
      if (requester.isGone()) throw gone();
      return await check();
    } finally {
      // Hand the slot to the next waiter.
      const next = this.#inOrder().shift();
      if (next === undefined) this.#inFlight--;
      else next.next();
    }
  }

  #wait(one: Waiting): void {
    this.#waiting.push(one);
    if (this.#waiting.length <= waitingMax || this.#inOrder().length <= waitingMax) return;
    const error = "Too many concurrent logins; try again.";
    this.#waiting.pop()!.refused(new RingcacheError("OVERLOADED", error));
  }

  /** Rejects disconnected waiters, and returns the rest in priority order. */
  #inOrder(): Waiting[] {
    for (const one of this.#waiting) if (one.isGone()) one.refused(gone());
    this.#waiting = this.#waiting.filter((one) => !one.isGone());
    return this.#waiting.sort((a, b) => a.attempt.nth - b.attempt.nth);
  }
}

function gone(): RingcacheError {
  return new RingcacheError("CLOSED", "The client disconnected.");
}

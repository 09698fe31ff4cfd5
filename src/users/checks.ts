/**
 * Has passwords checked, a few at the same time: each takes a thread for a tenth of a second, and disks need some, too. The first attempts of
 * addresses come before the second ones, and so on. So whoever guesses from many addresses keeps nobody out who comes from another one with the right password.
 */
import { RingcacheError } from "../base/errors.ts";
import type { Attempt } from "./failures.ts";

const checksMax = 2;
const waitingMax = 100;

interface Asker {
  readonly attempt: Pick<Attempt, "nth">;
  /** Nobody waits for the answer any more. */
  isGone(): boolean;
}

interface Waiting extends Asker {
  next(): void;
  refused(error: RingcacheError): void;
}

export class Checks {
  #underWay = 0;
  #waiting: Waiting[] = [];

  /** Throws what `check` throws, OVERLOADED, and CLOSED if the asker has gone. */
  async run(asker: Asker, check: () => Promise<boolean>): Promise<boolean> {
    if (this.#underWay >= checksMax) {
      await new Promise<void>((next, refused) => this.#wait({ ...asker, next, refused }));
    } else this.#underWay++;
    try {
      // Who guesses may not wait for the answers, and is to keep nobody else from theirs.
      if (asker.isGone()) throw gone();
      return await check();
    } finally {
      // Whoever comes next takes the place over.
      const next = this.#inOrder().shift();
      if (next === undefined) this.#underWay--;
      else next.next();
    }
  }

  #wait(one: Waiting): void {
    this.#waiting.push(one);
    if (this.#waiting.length <= waitingMax || this.#inOrder().length <= waitingMax) return;
    const error = "Too many concurrent logins; try again.";
    this.#waiting.pop()!.refused(new RingcacheError("OVERLOADED", error));
  }

  /** Those who still wait. */
  #inOrder(): Waiting[] {
    for (const one of this.#waiting) if (one.isGone()) one.refused(gone());
    this.#waiting = this.#waiting.filter((one) => !one.isGone());
    return this.#waiting.sort((a, b) => a.attempt.nth - b.attempt.nth);
  }
}

function gone(): RingcacheError {
  return new RingcacheError("CLOSED", "The client disconnected.");
}

/**
 * Slows down whoever guesses passwords. Of an address a few attempts are looked at side by side, fewer with each that has failed, and in the end one at a time, a second after the
 * last failure. So many at once gain nothing, and who gives the right password waits for others of the same address, but isn't taken for one who guesses. Of those who wait
 * for too long, the ones go first who try a name that others try, too.
 */
import { isIPv6 } from "node:net";
import { RingcacheError } from "../base/errors.ts";
import type { Runtime } from "../base/runtime.ts";

const freeFailures = 5;
const pauseMs = 1_000;
/** So long after its last failure an address begins anew. */
const forgottenMs = 60_000;
/** Attempts of one address that wait for others; and while each takes a second. */
const waitingMax = 1_000;
const slowedMax = 10;
const addressesMax = 10_000;

interface Attempts {
  /** In the last minute. */
  failures: number;
  /** 0: never, as far as is known. */
  failedAtMs: number;
  /** Since a password was right. */
  tries: number;
  underWay: number;
  waiting: Waiting[];
}

interface Waiting {
  readonly name: string;
  next(): void;
  refused(error: RingcacheError): void;
}

/** One that may be looked at now. */
export interface Attempt {
  /** It is the address's first since a password was right, or its second, and so on. */
  readonly nth: number;
  /** `isRight` undefined: its password wasn't looked at. */
  ended(isRight: boolean | undefined): void;
}

export class Failures {
  readonly #runtime: Runtime;
  /** In the order of their last attempt. */
  readonly #byAddress = new Map<string, Attempts>();

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  /** Resolves when it is the turn of that attempt. Throws TOO_MANY_FAILURES. */
  async attempt(address: string, name: string): Promise<Attempt> {
    const attempts = this.#attemptsOf(networkOf(address));
    const nth = ++attempts.tries;
    if (attempts.underWay >= atOnce(attempts)) {
      // Whoever ends hands its place on.
      await new Promise<void>((next, refused) => {
        attempts.waiting.push({ name, next, refused });
        refuseSome(attempts);
      });
    } else attempts.underWay++;
    const waitMs = attempts.failedAtMs + pauseMs - this.#runtime.monotonicMs();
    if (isSlowed(attempts) && waitMs > 0) {
      await new Promise<void>((resolve) => void this.#runtime.after(waitMs, resolve));
    }
    return { nth, ended: (isRight) => this.#ended(attempts, isRight) };
  }

  #ended(attempts: Attempts, isRight: boolean | undefined): void {
    if (isRight) attempts.tries = 0;
    if (isRight === false) {
      attempts.failures++;
      attempts.failedAtMs = this.#runtime.monotonicMs();
    }
    attempts.underWay--;
    while (attempts.underWay < atOnce(attempts) && attempts.waiting.length > 0) {
      attempts.underWay++;
      attempts.waiting.shift()!.next();
    }
    refuseSome(attempts);
  }

  #attemptsOf(network: string): Attempts {
    const nowMs = this.#runtime.monotonicMs();
    const attempts = this.#byAddress.get(network) ?? {
      failures: 0,
      failedAtMs: 0,
      tries: 0,
      underWay: 0,
      waiting: [],
    };
    if (attempts.underWay === 0 && nowMs - attempts.failedAtMs > forgottenMs) attempts.failures = 0;
    this.#byAddress.delete(network);
    this.#byAddress.set(network, attempts);
    if (this.#byAddress.size > addressesMax) this.#byAddress.delete(this.#byAddress.keys().next().value!);
    return attempts;
  }
}

/** Those for whom there is no room. */
function refuseSome(attempts: Attempts): void {
  const room = roomFor(attempts);
  if (attempts.waiting.length <= room) return;
  attempts.waiting = fairly(attempts.waiting);
  for (const { refused } of attempts.waiting.splice(room)) refused(tooMany());
}

/** The first of each name, then the second, and so on: whoever tries one name often keeps no other out. */
function fairly(waiting: readonly Waiting[]): Waiting[] {
  const counts = new Map<string, number>();
  const turns = waiting.map((one) => {
    const turn = (counts.get(one.name) ?? 0) + 1;
    counts.set(one.name, turn);
    return { one, turn };
  });
  return turns.sort((a, b) => a.turn - b.turn).map(({ one }) => one);
}

function atOnce({ failures }: Attempts): number {
  return Math.max(freeFailures - failures, 1);
}

function isSlowed({ failures }: Attempts): boolean {
  return failures >= freeFailures;
}

function roomFor(attempts: Attempts): number {
  return isSlowed(attempts) ? slowedMax : waitingMax;
}

function tooMany(): RingcacheError {
  return new RingcacheError(
    "TOO_MANY_FAILURES",
    "Too many failed logins from this address; try again in a minute.",
  );
}

/** Of IPv6 the first 64 bits: a single machine has all the others to choose from. */
function networkOf(address: string): string {
  const plain = address.split("%")[0]!;
  if (!isIPv6(plain)) return plain;
  const [head = "", tail] = plain.split("::");
  const groups = head === "" ? [] : head.split(":");
  const missing = tail === undefined ? 0 : 8 - groups.length - (tail === "" ? 0 : tail.split(":").length);
  return [...groups, ...Array<string>(missing).fill("0"), ...(tail ?? "").split(":")].slice(0, 4).join(":");
}

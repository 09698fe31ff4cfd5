/**
 * Throttles password guessing per address. A few attempts are checked concurrently, one fewer after each
 * failure, and finally one at a time, a second after the last failure. Parallel guessing therefore gains
 * nothing. A client with the right password queues behind others at its address, but doesn't count as a
 * failure. When the queue overflows, repeated attempts for the same user name are rejected first.
 */

import { isIPv6 } from "node:net";
import { RingcacheError } from "../base/errors.ts";
import { RecentMap } from "../base/recent-map.ts";
import type { Runtime } from "../base/runtime.ts";

const freeFailures = 5;
const pauseMs = 1_000;
/** An address's failure count resets this long after its last failure. */
const forgottenMs = 60_000;
/** Limits on queued attempts per address: normally, and while it is throttled to one per second. */
const waitingMax = 1_000;
const slowedMax = 10;
const addressesKept = 10_000;

interface Attempts {
  /** Reset after a minute without failures. */
  failures: number;
  /** 0 if no failure is known. */
  failedAtMs: number;
  /** Attempts since the last correct password. */
  tries: number;
  inFlight: number;
  waiting: Waiting[];
}

interface Waiting {
  readonly name: string;
  next(): void;
  refused(error: RingcacheError): void;
}

/** An attempt whose password may be checked now. */
export interface Attempt {
  /** Its ordinal among the address's attempts since the last correct password, starting at 1. */
  readonly nth: number;
  /** `isRight` is undefined if the password wasn't checked. */
  ended(isRight: boolean | undefined): void;
}

export class Failures {
  readonly #runtime: Runtime;
  readonly #byAddress = new RecentMap<Attempts>(addressesKept);

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  /** Resolves when the attempt may proceed. Throws TOO_MANY_FAILURES. */
  async attempt(address: string, name: string): Promise<Attempt> {
    const attempts = this.#attemptsOf(networkOf(address));
    const nth = ++attempts.tries;
    if (attempts.inFlight >= concurrencyOf(attempts)) {
      // A finishing attempt hands its slot to this one.
      await new Promise<void>((next, refused) => {
        attempts.waiting.push({ name, next, refused });
        refuseSome(attempts);
      });
    } else attempts.inFlight++;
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
    attempts.inFlight--;
    while (attempts.inFlight < concurrencyOf(attempts) && attempts.waiting.length > 0) {
      attempts.inFlight++;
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
      inFlight: 0,
      waiting: [],
    };
    if (attempts.inFlight === 0 && nowMs - attempts.failedAtMs > forgottenMs) attempts.failures = 0;
    return this.#byAddress.set(network, attempts);
  }
}

/** Rejects the waiters that exceed the queue limit. */
function refuseSome(attempts: Attempts): void {
  const room = roomFor(attempts);
  if (attempts.waiting.length <= room) return;
  attempts.waiting = fairly(attempts.waiting);
  for (const { refused } of attempts.waiting.splice(room)) refused(tooMany());
}

/** Orders waiters round-robin by user name, so that many attempts for one name can't starve the others. */
function fairly(waiting: readonly Waiting[]): Waiting[] {
  const counts = new Map<string, number>();
  const turns = waiting.map((one) => {
    const turn = (counts.get(one.name) ?? 0) + 1;
    counts.set(one.name, turn);
    return { one, turn };
  });
  return turns.sort((a, b) => a.turn - b.turn).map(({ one }) => one);
}

function concurrencyOf({ failures }: Attempts): number {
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

/** IPv6 addresses are grouped by their /64 prefix, because one machine can use any address in it. */
function networkOf(address: string): string {
  const plain = address.split("%")[0]!;
  if (!isIPv6(plain)) return plain;
  const [head = "", tail] = plain.split("::");
  const groups = head === "" ? [] : head.split(":");
  const missing = tail === undefined ? 0 : 8 - groups.length - (tail === "" ? 0 : tail.split(":").length);
  return [...groups, ...Array<string>(missing).fill("0"), ...(tail ?? "").split(":")].slice(0, 4).join(":");
}

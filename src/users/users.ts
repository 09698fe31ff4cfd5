/** The users of this process's Redis and HTTP servers, and their authentication. */

import { createHmac, randomBytes } from "node:crypto";
import { RingcacheError } from "../base/errors.ts";
import { RecentMap } from "../base/recent-map.ts";
import type { Runtime } from "../base/runtime.ts";
import type { Log } from "../telemetry/log.ts";
import { LogThrottle } from "../telemetry/log-throttle.ts";
import { Checks } from "./checks.ts";
import { Failures } from "./failures.ts";
import { hashOf, matchesHash } from "./password.ts";
import { SignOuts } from "./sign-outs.ts";
import type { User } from "./user.ts";

/** The size of the cache of verified credentials, which saves requests from waiting for scrypt. */
const credentialsKept = 10_000;
const linesPerMinute = 10;

export interface Credentials {
  readonly name: string;
  readonly password: Buffer;
}

/** The origin of a login attempt. */
export interface LoginOrigin {
  readonly api: "http" | "redis";
  readonly address: string;
  /** Whether the client has disconnected. */
  isGone?(): boolean;
}

interface Check {
  readonly result: Promise<User>;
  /** The clients waiting for the result. */
  readonly waiters: LoginOrigin[];
}

export class Users {
  readonly signOuts: SignOuts;
  readonly #runtime: Runtime;
  readonly #log: Log;
  readonly #failures: Failures;
  #users: ReadonlyMap<string, User>;
  /** Verified credentials, keyed by {@link #nameOf}. */
  readonly #remembered = new RecentMap<User>(credentialsKept);
  readonly #inFlight = new Map<string, Check>();
  /** The HMAC key for cached credentials, so that passwords don't stay in this process's memory. */
  readonly #secret = randomBytes(32);
  readonly #checks = new Checks();
  /** A dummy hash that is checked for unknown users. */
  #dummyHash: Promise<string> | undefined;
  readonly #listeners = new Set<() => void>();
  readonly #logThrottle = new LogThrottle(60_000, linesPerMinute);

  constructor(users: readonly User[], runtime: Runtime, log: Log) {
    this.#users = byName(users);
    this.#runtime = runtime;
    this.#log = log;
    this.#failures = new Failures(runtime);
    this.signOuts = new SignOuts(runtime, log);
  }

  get all(): Iterable<User> {
    return this.#users.values();
  }

  find(name: string): User | undefined {
    return this.#users.get(name);
  }

  /** Replaces all users. Changed users are signed out everywhere. */
  replace(users: readonly User[]): void {
    const before = this.#users;
    // An unchanged user keeps its object, and so its compiled patterns.
    const kept = users.map((user) => {
      const known = before.get(user.name);
      return known?.version === user.version ? known : user;
    });
    this.#users = byName(kept);
    for (const [name, user] of this.#remembered.entries()) if (!this.has(user)) this.#remembered.delete(name);
    const names = new Set([...before.keys(), ...this.#users.keys()]);
    for (const user of names) {
      const [old, now] = [before.get(user), this.#users.get(user)];
      if (old?.version === now?.version) continue;
      const change = old === undefined ? "added" : now === undefined ? "removed" : "changed";
      this.#log.info({ event: "user-changed", user, change }, `the user ${user} was ${change}`);
    }
    for (const listener of this.#listeners) listener();
  }

  /** Calls `listener` after each {@link replace}. Returns a function that unsubscribes. */
  onChange(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  /** Whether the user still exists unchanged. */
  has(user: User): boolean {
    return this.#users.get(user.name)?.version === user.version;
  }

  /** Returns the user if these credentials were verified before. */
  remembered(credentials: Credentials): User | undefined {
    return this.#remembered.get(this.#nameOf(credentials));
  }

  /** Throws UNAUTHORIZED, TOO_MANY_FAILURES and OVERLOADED. */
  async signIn(credentials: Credentials, from: LoginOrigin): Promise<User> {
    const name = this.#nameOf(credentials);
    const remembered = this.#remembered.get(name);
    if (remembered !== undefined) return remembered;
    // Identical attempts share one check, because applications open many connections at once.
    const inFlight = this.#inFlight.get(name);
    if (inFlight !== undefined) {
      inFlight.waiters.push(from);
      return await inFlight.result;
    }
    const waiters = [from];
    const isGone = (): boolean => waiters.every((one) => one.isGone?.() === true);
    const result = this.#check(credentials, from, isGone, name);
    this.#inFlight.set(name, { result, waiters });
    try {
      return await result;
    } finally {
      this.#inFlight.delete(name);
    }
  }

  async #check(
    { name, password }: Credentials,
    from: LoginOrigin,
    isGone: () => boolean,
    remembered: string,
  ): Promise<User> {
    const attempt = await this.#failures.attempt(from.address, name);
    const user = this.#users.get(name);
    let isRight: boolean | undefined;
    try {
      isRight = await this.#checks.run({ attempt, isGone }, () => this.#isPassword(user, password));
    } finally {
      // An attempt whose password wasn't checked doesn't count as a failure.
      attempt.ended(isRight);
    }
    // The user may have changed during the check.
    if (user === undefined || !isRight || !this.has(user)) {
      if (!isRight) this.#logFailure(from, user);
      throw wrongPassword();
    }
    this.#remembered.set(remembered, user);
    return user;
  }

  async #isPassword(user: User | undefined, password: Buffer): Promise<boolean> {
    if (user !== undefined) return await user.isPassword(password);
    // Take the same time for unknown users, so that timing doesn't reveal which names exist.
    this.#dummyHash ??= hashOf(randomBytes(16));
    await matchesHash(password, await this.#dummyHash);
    return false;
  }

  /** Logs a failed login. An unknown user name is omitted, because it might be a password. */
  #logFailure({ api, address }: LoginOrigin, user: User | undefined): void {
    const failures = this.#logThrottle.admit(this.#runtime.monotonicMs());
    if (failures === 0) return;
    const who = user === undefined ? "an unknown user" : `the user ${user.name}`;
    this.#log.warn(
      { event: "auth-failed", door: api, address, user: user?.name ?? "", unlogged: failures - 1 },
      `authentication failed for ${who} from ${address}`,
    );
  }

  #nameOf({ name, password }: Credentials): string {
    return createHmac("sha256", this.#secret).update(`${name}\0`).update(password).digest("base64");
  }
}

function wrongPassword(): RingcacheError {
  return new RingcacheError("UNAUTHORIZED", "Invalid user name or password.");
}

function byName(users: readonly User[]): ReadonlyMap<string, User> {
  return new Map(users.map((user) => [user.name, user]));
}

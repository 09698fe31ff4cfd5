/**
 * Finds the sessions of one user by a tag, so that one invalidation ends them all.
 *
 * A session that was stored without `userOf`, as by the application's previous release, has no tag. A logout therefore
 * also leaves a record, which such a session must pass at its next read.
 *
 * The record also stops a request that carries its user into a regenerated session, which an invalidation may miss. A logout
 * invalidates the tag before and after it writes the record. So the request either finds its old session gone, or finds a new
 * record after it has saved the new session, or loses that session to the second invalidation. `clear` does
 * the same with one record for all users.
 */
import { AsyncLocalStorage } from "node:async_hooks";
import { RingcacheError } from "../../base/errors.ts";
import { described } from "../../config/options.ts";
import type { Cache } from "../../library/cache.ts";
import { digestOf } from "../../library/encoding/argument-digest.ts";
import type { Entry } from "../../library/entries.ts";
import type { CallOptions } from "../../library/options/calls.ts";
import type { SessionBackend } from "../../library/session-backend.ts";
import type { SessionData } from "./data.ts";

const tagPrefix = "session-user";
/** The key of the record that `clear` leaves. */
const everyone = "everyone";
/** Browsers keep no cookie for longer (RFC 6265bis). */
const logoutTtlMs = 400 * 24 * 3_600_000;
const logoutOptions = { ttl: `${logoutTtlMs}ms` } as const;
/** Keeps the deadlines of a logout's steps from adding up in an outage. */
const afterFailure = { timeout: "400ms" } as const;
/** Allows for a step of a clock when the time of a logout is derived from its record's expiry. */
const clockErrorMsMax = 60_000;

/** The logged-in session with which a request began. */
export interface Login {
  readonly id: string;
  /** The user's tag. */
  readonly tag: string;
  /** When the request began to load the session, in Unix milliseconds. */
  readonly atMs: number;
  /**
   * Set once the request leaves that session. Resolves with the versions of the logout records at that time, by key, or
   * with false if a logout had already ended the session.
   */
  lastLogout?: Promise<Map<string, string> | false>;
}

type Removal = (call: CallOptions) => Promise<unknown>;

export class SessionUsers {
  readonly #userOf: (session: SessionData) => unknown;
  readonly #sessions: SessionBackend;
  /** The records, by tag. */
  readonly logouts: Cache<string>;
  /** The login of the request whose code is running. A request may outlive its own logout, but no other. */
  readonly current: AsyncLocalStorage<Login | undefined> = new AsyncLocalStorage();

  constructor(userOf: (session: SessionData) => unknown, sessions: SessionBackend, logouts: Cache<string>) {
    this.#userOf = userOf;
    this.#sessions = sessions;
    this.logouts = logouts;
  }

  /** Undefined for an anonymous session. Throws KEY_INVALID, and what `userOf` throws. */
  tagOf(session: SessionData): string | undefined {
    const user = this.#userOf(session) ?? "";
    return user === "" ? undefined : this.#tagOfUser(user);
  }

  /** The login of a session that has been loaded. A request that reloads its session keeps its login. */
  loginOf(id: string, tag: string, atMs: number): Login {
    const login = this.current.getStore();
    return login?.id === id && login.tag === tag && login.lastLogout === undefined
      ? login
      : { id, tag, atMs };
  }

  /** Await it before the request itself ends its session, which afterwards looks like one that a logout has ended. Never rejects. */
  async leave(login: Login): Promise<void> {
    login.lastLogout ??= this.#lastLogoutOf(login);
    await login.lastLogout.catch(() => {});
  }

  /** Whether the user hasn't been logged out since the request began, other than by the request itself. */
  async isValid(login: Login): Promise<boolean> {
    await this.leave(login);
    const known = await login.lastLogout!;
    if (known === false) return false;
    const records = await this.#recordsOf(login);
    return records.every(([key, { version }]) => known.get(key) === version);
  }

  async logOut(user: unknown): Promise<void> {
    const tag = this.#tagOfUser(user);
    await this.#end(tag, (call) => this.logouts.invalidateTag(tag, call));
  }

  /** `clear` removes all sessions, so the users' own records are no longer needed. */
  async logOutAll(clear: Removal): Promise<void> {
    const clearWithRecords = async (call: CallOptions): Promise<void> => {
      await clear(call);
      await this.logouts.namespace(tagPrefix).clear({ ...call, all: true });
    };
    await this.#end(everyone, clearWithRecords, clear);
  }

  /** Writes the record with this key between two removals of its sessions. */
  async #end(key: string, before: Removal, after = before): Promise<void> {
    const current = this.current.getStore();
    const own = key === everyone || current?.tag === key ? current : undefined;
    if (own !== undefined) await this.leave(own);
    const errors: unknown[] = [];
    // The later steps protect the sessions of the available partitions, even if the others have failed the call.
    for (const step of [before, (call: CallOptions) => this.#record(key, own, call), after])
      await step(errors.length === 0 ? {} : afterFailure).catch((error) => errors.push(error));
    if (errors.length > 0) throw errors[0];
  }

  /** The caller's `own` login stays valid, unless there has been another logout. */
  async #record(key: string, own: Login | undefined, call: CallOptions): Promise<void> {
    const known = own !== undefined && (await own.lastLogout!.catch(() => false as const));
    if (known !== false) {
      const version = known.get(key);
      const condition = version === undefined ? "absent" : { version };
      const written = await this.logouts.set(key, "", { ...logoutOptions, ...call, if: condition });
      if (written.stored) return void known.set(key, written.version!);
    }
    await this.logouts.set(key, "", { ...logoutOptions, ...call });
  }

  async #recordsOf({ tag }: Login): Promise<[key: string, record: Entry<string>][]> {
    const keys = [tag, everyone];
    const records = await Promise.all(keys.map((key) => this.logouts.entry(key)));
    return records.flatMap((record, i) => (record === undefined ? [] : [[keys[i]!, record]]));
  }

  /** Reads the records before the session: if the session is still there, they are from earlier logouts. */
  async #lastLogoutOf(login: Login): Promise<Map<string, string> | false> {
    const records = await this.#recordsOf(login);
    // An old record doesn't explain a missing session, which a parallel request may have regenerated.
    const isRecent = records.some(
      ([, { expiresAt }]) => expiresAt! - logoutTtlMs >= login.atMs - clockErrorMsMax,
    );
    if (isRecent && (await this.#sessions.read(login.id))?.tags.includes(login.tag) !== true) return false;
    return new Map(records.map(([key, { version }]) => [key, version]));
  }

  /**
   * An ID counts as its text, because a session is stored as JSON, and routes give numbers as strings. Tags are global, so
   * the prefix of the sessions' keys keeps two stores apart.
   */
  #tagOfUser(user: unknown): string {
    const id: unknown = Object(user).toJSON?.() ?? user;
    if ((typeof id === "string" && id !== "") || Number.isFinite(id) || typeof id === "bigint")
      return `${tagPrefix}:${digestOf(`${this.#sessions.prefix}\0${id}`)}`;
    const given = typeof user === "object" && user !== null ? "an object" : described(user);
    throw new RingcacheError(
      "KEY_INVALID",
      `a session's user must be an ID, as a string or a number, not ${given}`,
    );
  }
}

/**
 * Finds the sessions of one user by a tag, so that one invalidation ends them all.
 *
 * A session that was stored without `userOf`, as by the application's previous release, has no tag. A logout therefore
 * also leaves a record, which such a session must pass at its next read.
 */
import { RingcacheError } from "../../base/errors.ts";
import { described } from "../../config/options.ts";
import type { Cache } from "../../library/cache.ts";
import { digestOf } from "../../library/encoding/argument-digest.ts";
import type { SessionData } from "./data.ts";

/** Browsers keep no cookie for longer (RFC 6265bis). */
const logoutTtl = "400d";

export class SessionUsers {
  readonly #userOf: (session: SessionData) => unknown;
  readonly #prefix: string;
  /** By tag. */
  readonly logouts: Cache<string>;

  /** `prefix` is that of the sessions' keys. Tags are global, so it keeps two stores apart. */
  constructor(userOf: (session: SessionData) => unknown, prefix: string, logouts: Cache<string>) {
    this.#userOf = userOf;
    this.#prefix = prefix;
    this.logouts = logouts;
  }

  /** Undefined for an anonymous session. Throws KEY_INVALID, and what `userOf` throws. */
  tagOf(session: SessionData): string | undefined {
    const user = this.#userOf(session) ?? "";
    return user === "" ? undefined : this.#tagOfUser(user);
  }

  /** The record comes first, so that a session that gets its tag meanwhile meets one of the two. */
  async logOut(user: unknown): Promise<void> {
    const tag = this.#tagOfUser(user);
    try {
      await this.logouts.set(tag, "", { ttl: logoutTtl });
    } finally {
      await this.logouts.invalidateTag(tag);
    }
  }

  /** An ID counts as its text, because a session is stored as JSON, and routes give numbers as strings. */
  #tagOfUser(user: unknown): string {
    const id: unknown = Object(user).toJSON?.() ?? user;
    if ((typeof id === "string" && id !== "") || Number.isFinite(id) || typeof id === "bigint")
      return `session-user:${digestOf(`${this.#prefix}\0${id}`)}`;
    const given = typeof user === "object" && user !== null ? "an object" : described(user);
    throw new RingcacheError(
      "KEY_INVALID",
      `a session's user must be an ID, as a string or a number, not ${given}`,
    );
  }
}

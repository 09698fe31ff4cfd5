/** A snapshot of a session's entry. It shares no object with the request, which may mutate its session. */
import { Codec } from "../../library/encoding/codec.ts";
import type { EntryRecord } from "../../library/encoding/entry-record.ts";
import {
  generationOf,
  haveSameMaxAge,
  isEmpty,
  type Lifetime,
  lifetimeOf,
  type SessionData,
} from "./data.ts";

const codec = new Codec<SessionData>({ serializer: "json" });

/** Decodes a session's entry into a new object on every call. Throws VALUE_UNDECODABLE. */
export function decodeSession({ encoded }: EntryRecord, id: string): SessionData {
  return codec.decodeRetained(encoded, id);
}

export class StoredSession {
  readonly record: EntryRecord;
  readonly lifetime: Lifetime;
  readonly generation: string | undefined;
  readonly isEmpty: boolean;
  /** The stored values of the cookie's fields that the libraries recompute for each request. */
  readonly #times: object;

  /** `data` is the record's value. */
  constructor(record: EntryRecord, data: SessionData) {
    const { expires, originalMaxAge } = data.cookie ?? {};
    this.record = record;
    this.lifetime = lifetimeOf(data);
    this.generation = generationOf(data);
    this.isEmpty = isEmpty(data);
    this.#times = { expires, originalMaxAge, originalExpires: undefined };
  }

  /** Whether the entry has this data, generation and cookie settings. An expiry that derives from `maxAge` may differ. */
  matches(data: SessionData): boolean {
    if (!this.#hasSettingsOf(lifetimeOf(data))) return false;
    const { cookie } = data;
    try {
      const comparable = cookie && { ...(cookie.toJSON?.("cookie") ?? cookie), ...this.#times };
      return JSON.stringify({ ...data, cookie: comparable }) === this.record.encoded.toString();
    } catch {
      // The write reports why the data can't be serialized.
      return false;
    }
  }

  #hasSettingsOf(other: Lifetime): boolean {
    const own = this.lifetime;
    const areSliding = Math.min(own.maxAgeMs, own.expiresAtMs, other.maxAgeMs, other.expiresAtMs) > 0;
    if (areSliding) return haveSameMaxAge(own, other);
    return own.maxAgeMs === other.maxAgeMs && own.expiresAtMs === other.expiresAtMs;
  }
}

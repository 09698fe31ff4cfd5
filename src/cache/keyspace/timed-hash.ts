/**
 * How a hash lies in the value of its entry if some of its fields expire: first the expiry of its key; then, of each field, its own expiry and what `packed.ts` says
 * of a hash. An expiry is a u48, milliseconds since 1970; 0: none.
 *
 * The entry ends when its key does, or the last of its fields if all expire. So it is gone for every count and scan, too, and the sweeper frees it. Who only reads
 * gets the hash as any other, without the fields that have expired.
 */
import { Type, timeBytes, timedHash } from "../../storage/extension.ts";
import { Span, spanOf } from "../../storage/span.ts";
import { Edit, flagged, type Members, TimedMembers } from "./packed.ts";

const nothing = new Span();
/** One for all: each is used in one turn. */
const plain = new Edit();
const timed = new Edit();

/** Through all fields, also those that have expired. */
export function fieldsOf({ bytes, from, to }: Span): TimedMembers {
  return new TimedMembers(new Span().of(bytes, from + timeBytes, to));
}

/** What there is at that time, as an ordinary hash. */
export function liveFieldsOf(value: Span, nowMs: number): Span {
  const all = fieldsOf(value);
  plain.of(nothing);
  while (all.next()) if (!all.isOver(nowMs)) plain.put(all.bytes, all.nameAt, all.end);
  return spanOf(Buffer.from(plain.bytes.subarray(0, plain.size)));
}

/** What to store, as `Keyspace.setFlagged` takes it. */
export interface Stored {
  readonly value: Buffer;
  readonly endsAtMs: number;
}

/** Puts such a hash together, field by field; one at a time. */
export class TimedHash {
  readonly #keyExpiresAtMs: number;
  readonly #edit = timed.of(nothing);
  #count = 0;
  #timed = 0;
  #lastMs = 0;

  constructor(keyExpiresAtMs: number) {
    this.#keyExpiresAtMs = keyExpiresAtMs;
    this.#edit.putTime(keyExpiresAtMs);
  }

  get count(): number {
    return this.#count;
  }

  get sizeBytes(): number {
    return this.#edit.size;
  }

  /** A field of another hash. */
  keep({ bytes, nameAt, end }: Members, expiresAtMs: number): void {
    this.#begin(expiresAtMs);
    this.#edit.put(bytes, nameAt, end);
  }

  add(name: Span, value: Span, expiresAtMs: number): void {
    this.#begin(expiresAtMs);
    this.#edit.putText(name);
    this.#edit.putText(value);
  }

  #begin(expiresAtMs: number): void {
    this.#count++;
    if (expiresAtMs > 0) this.#timed++;
    this.#lastMs = Math.max(this.#lastMs, expiresAtMs);
    this.#edit.putTime(expiresAtMs);
  }

  /** An ordinary one if no field expires. */
  stored(): Stored {
    const { bytes, size } = this.#edit;
    const value = bytes.subarray(0, size);
    const keyMs = this.#keyExpiresAtMs;
    if (this.#timed === 0) {
      const fields = liveFieldsOf(spanOf(value), 0).buffer;
      return { value: flagged(Type.hash, fields), endsAtMs: keyMs };
    }
    return {
      value: flagged(timedHash, value),
      endsAtMs: this.#timed < this.#count ? keyMs : soonerOf(keyMs, this.#lastMs),
    };
  }
}

function soonerOf(keyMs: number, lastMs: number): number {
  return keyMs === 0 ? lastMs : Math.min(keyMs, lastMs);
}

/** The same hash with another expiry of its key. */
export function withKeyExpiry(value: Span, keyExpiresAtMs: number): Stored {
  const hash = new TimedHash(keyExpiresAtMs);
  const all = fieldsOf(value);
  while (all.next()) hash.keep(all, all.expiresAtMs);
  return hash.stored();
}

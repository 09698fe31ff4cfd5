/**
 * The encoding of a hash with field expiry: the key's expiry, then for each field its expiry and the field as
 * in `packed.ts`. An expiry is a u48 in milliseconds since 1970, or 0 for none.
 *
 * The entry expires with its key or, if all fields have an expiry, with its last field. Counts and scans
 * therefore skip it, and the sweeper frees it. Read-only operations see an ordinary hash without the expired
 * fields.
 */
import { Type, timeBytes, timedHash } from "../../storage/extension.ts";
import { Span, spanOf } from "../../storage/span.ts";
import { Edit, flagged, type PackedCursor, TimedMembers } from "./packed.ts";

const nothing = new Span();
/** Shared, because each use ends within one tick. */
const plain = new Edit();
const timed = new Edit();

/** A cursor over all fields, including expired ones. */
export function fieldsOf({ bytes, from, to }: Span): TimedMembers {
  return new TimedMembers(new Span().of(bytes, from + timeBytes, to));
}

/** The fields that are live at `nowMs`, packed as an ordinary hash. */
export function liveFieldsOf(value: Span, nowMs: number): Span {
  const all = fieldsOf(value);
  plain.of(nothing);
  while (all.next()) if (!all.isExpired(nowMs)) plain.put(all.bytes, all.nameAt, all.end);
  return spanOf(Buffer.from(plain.bytes.subarray(0, plain.size)));
}

/** The arguments for `Keyspace.setFlagged`. */
export interface Stored {
  readonly value: Buffer;
  readonly endsAtMs: number;
}

/** Builds a hash with field expiry, field by field. Instances share a buffer, so use only one at a time. */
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

  /** Copies the current field of another hash. */
  keep({ bytes, nameAt, end }: PackedCursor, expiresAtMs: number): void {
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

  /** Encodes the result, as an ordinary hash if no field expires. */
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

/** Re-encodes the hash with a new key expiry. */
export function withKeyExpiry(value: Span, keyExpiresAtMs: number): Stored {
  const hash = new TimedHash(keyExpiresAtMs);
  const all = fieldsOf(value);
  while (all.next()) hash.keep(all, all.expiresAtMs);
  return hash.stored();
}

/**
 * DUMP and RESTORE. The payload format is specific to ringcache. Integers are big-endian:
 *
 * - u32 CRC-32 of the rest
 * - u8 {@link version}
 * - u8 type, see `Type`
 * - a string's bytes, or members encoded as in `engine/keyspace/packed.ts` or `engine/keyspace/timed-hash.ts`
 *
 * Any client with write access can forge a payload, so it is fully validated.
 */

import { crc32 } from "node:zlib";
import { isRangeError } from "../../../base/errors.ts";
import { Type, timeBytes, timedHash } from "../../../storage/extension.ts";
import { Span, spanOf } from "../../../storage/span.ts";
import { At } from "../../arguments/fields.ts";
import { expiryAt } from "../../keyspace/expiry.ts";
import type { Keyspace } from "../../keyspace/keyspace.ts";
import { compareNames, Names } from "../../keyspace/names.ts";
import { PackedCursor, storedBytesMax, tooLarge } from "../../keyspace/packed.ts";
import { fieldsOf, TimedEntry, withKeyExpiry } from "../../keyspace/timed-hash.ts";
import { type Failure, ok } from "../../results/result.ts";
import { storeCollection } from "./collections.ts";
import { storeHash } from "./field-expiry.ts";
import { replaces } from "./keys.ts";
import { wholeOf } from "./large.ts";
import type { Execute } from "./strings.ts";

const version = 1;
const checksumBytes = 4;
const headerBytes = checksumBytes + 2;

const wrongPayload: Failure = { failure: "ERR DUMP payload version or checksum are wrong" };
export const wrongFormat: Failure = { failure: "ERR Bad data format" };
const isBusy: Failure = { failure: "BUSYKEY Target key name already exists." };

/** Validating this many members takes about 30 ms. */
export const restoredMembersMax = 65_536;

/** Returns the payload, or null if the key is missing. */
export const dump: Execute<"dump"> = (keyspace, { keys }) => {
  const found = keyspace.read(keys[0]!);
  if (found === null) return null;
  // The expiry of the key isn't part of its value.
  const value = keyspace.isTimed
    ? withKeyExpiry(new TimedEntry(keyspace, keys[0]!).whole(), 0, keyspace.nowMs).value
    : wholeOf(keyspace, keys[0]!, keyspace.type, found);
  if (!(value instanceof Span)) return value;
  const bytes = Buffer.allocUnsafe(headerBytes + value.length);
  bytes[checksumBytes] = version;
  bytes[checksumBytes + 1] = keyspace.isTimed ? timedHash : keyspace.type;
  bytes.set(value.buffer, headerBytes);
  bytes.writeUInt32BE(crc32(bytes.subarray(checksumBytes)), 0);
  return spanOf(bytes);
};

/** Stores a payload from {@link dump}. Flags: {@link replaces}. Returns OK. */
export const restore: Execute<"restore"> = (keyspace, { keys, values, numbers, flags }) => {
  const [key] = keys as readonly [(typeof keys)[0]];
  if (flags !== replaces && keyspace.peek(key) !== undefined) return isBusy;
  const bytes = values[At.restore.payload]!.buffer;
  if (bytes.length < headerBytes || bytes[checksumBytes] !== version) return wrongPayload;
  if (crc32(bytes.subarray(checksumBytes)) !== bytes.readUInt32BE(0)) return wrongPayload;
  const { type, body } = contentOf(values[At.restore.payload]!);
  const expiresAtMs = expiryAt(numbers[At.restore.expiry]!, keyspace.nowMs);
  if (type === Type.string) {
    keyspace.set(key, body, expiresAtMs);
    return ok;
  }
  if (body.length > storedBytesMax) return tooLarge;
  const isRight = isWellFormed(keyspace, type, body);
  if (isRight === "too many") return tooLarge;
  if (!isRight) return wrongFormat;
  if (type !== timedHash) {
    return storeCollection(keyspace, key, type, body, expiresAtMs) ?? ok;
  }
  return storeHash(keyspace, key, withKeyExpiry(body, expiresAtMs, keyspace.nowMs)) ?? ok;
};

export function contentOf({ buffer }: Span): { readonly type: number; readonly body: Span } {
  return { type: buffer[checksumBytes + 1]!, body: spanOf(buffer.subarray(headerBytes)) };
}

/** Returns a test of whether a member may follow the one tested before it. */
export function orderCheck(type: number): (member: PackedCursor, name: Span) => boolean {
  if (type !== Type.sortedSet) return () => true;
  let before = Number.NEGATIVE_INFINITY;
  let last: Span | undefined;
  return ({ score }, name) => {
    const isAfter =
      score > before || (score === before && (last === undefined || compareNames(last, name) < 0));
    before = score;
    last = name;
    return isAfter;
  };
}

export function isDumpOfString({ buffer }: Span): boolean {
  return buffer[checksumBytes + 1] === Type.string;
}

/** Whether the members are valid for the type: not truncated, unique except in a list, and ordered in a sorted set. */
function isWellFormed(keyspace: Keyspace, type: number, body: Span): boolean | "too many" {
  const isHash = type === Type.hash || type === timedHash;
  if (!isHash && type !== Type.set && type !== Type.sortedSet && type !== Type.list) return false;
  if (type === timedHash && body.length < timeBytes) return false;
  const names: Span[] = [];
  try {
    const all = type === timedHash ? fieldsOf(body) : new PackedCursor(type, body);
    const isInOrder = orderCheck(type);
    while (all.next()) {
      const name = new Span().of(all.bytes, all.nameFrom, all.nameTo);
      names.push(name);
      if (names.length > restoredMembersMax) return "too many";
      if (!isInOrder(all, name)) return false;
    }
  } catch (error) {
    if (isRangeError(error)) return false;
    throw error;
  }
  if (names.length === 0 || type === Type.list) return names.length > 0;
  return new Names(names, keyspace.store.seed).count === names.length;
}

/** Cursor-based scans of a collection, and OBJECT ENCODING. */

import { globOf, globWork } from "../../../input/glob.ts";
import { Type } from "../../../storage/extension.ts";
import { integerBytesMax, integerOf } from "../../../storage/integer.ts";
import { Span, spanOf } from "../../../storage/span.ts";
import { At } from "../../arguments/fields.ts";
import { type Column, columnOf } from "../../keyspace/hash-columns.ts";
import { integerSetMembersMax } from "../../keyspace/integer-sets.ts";
import type { Keyspace } from "../../keyspace/keyspace.ts";
import type { Operation } from "../../keyspace/operation.ts";
import { countOf, PackedCursor } from "../../keyspace/packed.ts";
import { liveFieldsOf, TimedEntry } from "../../keyspace/timed-hash.ts";
import { type Failure, wrongType } from "../../results/result.ts";
import type { MemberPage } from "../../results/tuples.ts";
import { memberPageTuple } from "../../results/tuples.ts";
import { collectionOf } from "./collections.ts";
import { Large } from "./large.ts";
import type { Execute } from "./strings.ts";

/**
 * A page has at least this many members and, unless the collection is large, at least 1/64 of them. See
 * {@link scanMembers}.
 */
const pageMembersMin = 512;
const pagesMax = 64;
const pageBytesMax = 1024 * 1024;
/** The {@link globWork} budget, about a millisecond. */
const workMax = 1_000_000;
const hashes = 2 ** 32;
const listpackBytesMax = 8 * 1024;

/**
 * Returns the next cursor (0 at the end) and the packed members whose hashes lie between the two cursors. A
 * member that exists throughout the scan is therefore always returned. As in Redis, a small collection is
 * returned whole, whatever the cursor.
 */
export const scanMembers: Execute<"scanMembers"> = (keyspace, operation) => {
  const page = pageOf(keyspace, operation);
  const column = operation.values[At.scanMembers.column]?.latin1 as Column | undefined;
  if ("failure" in page) return page;
  return memberPageTuple.encode(
    column === undefined ? page : { ...page, members: columnOf(page.members, column) },
  );
};

function pageOf(keyspace: Keyspace, { keys, numbers, values, flags }: Operation): MemberPage | Failure {
  const found = collectionOf(keyspace, keys[0]!, flags);
  if (found === undefined) return wrongType;
  const cursor = numbers[At.scanMembers.cursor]!;
  const wanted = numbers[At.scanMembers.count]!;
  const pattern = values[At.scanMembers.pattern]!.buffer;
  if (keyspace.isLarge) return scanLarge(Large.of(keyspace, keys[0]!, flags, found), cursor, wanted, pattern);
  const timed = keyspace.isTimed ? new TimedEntry(keyspace, keys[0]!) : undefined;
  const count = timed?.count ?? countOf(flags, found);
  const pageMembers = Math.max(wanted, pageMembersMin, count / pagesMax);
  const work = globWork(pattern, timed?.sizeBytes ?? found.length);
  const pages = Math.ceil(Math.max(count / pageMembers, work / workMax, 1));
  const [first, next] =
    pages === 1 ? [0, hashes] : [cursor, Math.min(cursor + Math.ceil(hashes / pages), hashes)];
  const members = timed
    ? liveFieldsOf(pages === 1 ? timed.whole() : timed.between(first, next), keyspace.nowMs)
    : found;
  if (pages === 1 && pattern.length === 0) return { cursor: 0, members };
  const all = new PackedCursor(flags, members);
  const matches = globOf(pattern);
  const parts: Uint8Array[] = [];
  while (all.next()) {
    const { bytes, nameFrom, nameTo } = all;
    const hash = pages === 1 ? 0 : keyspace.store.access.hash(bytes, nameFrom, nameTo) >>> 0;
    if (hash < first || hash >= next) continue;
    if (pattern.length > 0 && !matches(textOf(all))) continue;
    parts.push(bytes.subarray(all.from, all.end));
  }
  return { cursor: next === hashes ? 0 : next, members: spanOf(Buffer.concat(parts)) };
}

function scanLarge(large: Large, cursor: number, wanted: number, pattern: Buffer): MemberPage {
  const matches = globOf(pattern);
  const parts: Uint8Array[] = [];
  let [count, sizeBytes] = [0, 0];
  const visit = (all: PackedCursor): void => {
    count++;
    sizeBytes += all.end - all.from;
    if (pattern.length === 0 || matches(textOf(all))) parts.push(all.bytes.subarray(all.from, all.end));
  };
  const shouldContinue = (): boolean =>
    count < Math.max(wanted, pageMembersMin) &&
    sizeBytes < pageBytesMax &&
    globWork(pattern, sizeBytes) < workMax;
  const next = large.scan(cursor, visit, shouldContinue);
  return {
    cursor: next === hashes || count === large.head.count ? 0 : next,
    members: spanOf(Buffer.concat(parts)),
  };
}

/** Returns the name of the encoding that Redis would use for the value, or null. */
export const encoding: Execute<"encoding"> = (keyspace, { keys }) => {
  const value = keyspace.read(keys[0]!);
  if (value === null) return null;
  const { type } = keyspace;
  if (type === Type.string) return { word: encodingOfValue(value) };
  if (keyspace.isLarge) {
    const { count, sizeBytes } = Large.of(keyspace, keys[0]!, type, value).head;
    const mayBeShort = count <= 512 && sizeBytes <= 512 * 150;
    const members = mayBeShort ? Large.of(keyspace, keys[0]!, type, value).whole() : undefined;
    return { word: members === undefined ? tableNameOf(type) : encodingOfMembers(type, members) };
  }
  if (!keyspace.isTimed) return { word: encodingOfMembers(type, value) };
  const timed = new TimedEntry(keyspace, keys[0]!);
  if (timed.count > 512) return { word: tableNameOf(type) };
  const word = encodingOfMembers(type, liveFieldsOf(timed.whole(), keyspace.nowMs));
  return { word: word === "listpack" ? "listpackex" : word };
};

/** The encoding that Redis uses for a string written by a single SET. */
function encodingOfValue(value: Span): string {
  if (value.length <= integerBytesMax && integerOf(value.buffer) !== undefined) return "int";
  return value.length <= 44 ? "embstr" : "raw";
}

/** Assumes the default settings of Redis 7.4. */
function encodingOfMembers(type: number, value: Span): string {
  const all = new PackedCursor(type, value);
  let [count, longest, isWhole] = [0, 0, type === Type.set];
  for (; all.next(); count++) {
    const { nameFrom, nameTo, valueFrom, end } = all;
    longest = Math.max(longest, nameTo - nameFrom, type === Type.hash ? end - valueFrom : 0);
    isWhole &&= nameTo - nameFrom <= integerBytesMax && integerOf(textOf(all)) !== undefined;
  }
  // A listpack has an extra byte per element, for traversing it backwards.
  if (type === Type.list) return value.length + count <= listpackBytesMax ? "listpack" : "quicklist";
  if (isWhole && count <= integerSetMembersMax) return "intset";
  if (count <= (type === Type.hash ? 512 : 128) && longest <= 64) return "listpack";
  return tableNameOf(type);
}

function tableNameOf(type: number): string {
  if (type === Type.list) return "quicklist";
  return type === Type.sortedSet ? "skiplist" : "hashtable";
}

function textOf({ bytes, nameFrom, nameTo }: PackedCursor): Buffer {
  return new Span().of(bytes, nameFrom, nameTo).buffer;
}

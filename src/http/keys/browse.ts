/** Reads pages of keys and values from their owners. Keys are stored keys, which include their database. */
import { RingcacheError } from "../../base/errors.ts";
import { keyText } from "../../engine/keyspace/key-name.ts";
import { noBytes } from "../../engine/keyspace/limits.ts";
import type { OperationOf, SuccessesOf } from "../../engine/keyspace/operation.ts";
import { atomicBatchOf, Code, type Operation, operation } from "../../engine/keyspace/operation.ts";
import { PackedCursor, scoreAt } from "../../engine/keyspace/packed.ts";
import { scanOf, scanOfStates } from "../../engine/operations/databases.ts";
import { State } from "../../engine/operations/types/describe.ts";
import { byRankOf } from "../../engine/operations/types/lists.ts";
import { detached, isFailure, isOverLimit, isWrongType } from "../../engine/results/result.ts";
import type { DescribeTuple } from "../../engine/results/tuples.ts";
import { describeTuple, memberPageTuple, scanTuple } from "../../engine/results/tuples.ts";
import type { CacheService } from "../../node/cache-service.ts";
import { clientKey, storedKey } from "../../storage/databases.ts";
import { Type, typeNameOf } from "../../storage/extension.ts";
import { cursorEnd } from "../../storage/key-index.ts";
import { Span } from "../../storage/span.ts";
import { type Excerpt, excerptOf } from "./excerpt.ts";

/** A page of keys ends at the first of these limits. */
const pageKeys = 100;
const pageKeyBytes = 256 * 1024;
const pageScans = 128;
const scanEntries = 256;
const pageMembers = 100;
const stringBytesMax = 128 * 1024;
const memberBytesMax = 4 * 1024;

export type StateName = keyof typeof State;
export const stateNames = Object.keys(State) as readonly StateName[];

export interface KeySummary {
  /** The stored key in hex. */
  readonly id: string;
  readonly key: string;
  readonly type: string;
  readonly state: StateName;
  readonly size_bytes: number;
  /** For a stale entry, how much longer it is kept. */
  readonly ttl_seconds: number | null;
  readonly tags: readonly string[];
  readonly owner: string;
}

export interface KeyPage {
  readonly keys: readonly KeySummary[];
  /** 0 after the last page. */
  readonly cursor: number;
}

export interface Member {
  readonly value: Excerpt;
  readonly field?: Excerpt;
  readonly index?: number;
  /** Text, because JSON has no infinity. */
  readonly score?: string;
}

/** A string has `value`; a collection has `length` and `members`. A negative entry has neither. */
export interface ValuePage extends KeySummary {
  readonly value?: Excerpt;
  readonly length?: number;
  readonly members?: readonly Member[];
  readonly cursor: number;
}

/** Bits of {@link State}. Undefined selects fresh entries, and doesn't report their state. */
export type States = number | undefined;

export interface Search {
  readonly database: number;
  readonly pattern: Buffer;
  readonly cursor: number;
  readonly states: States;
  isVisible(key: Buffer): boolean;
}

export async function readKeys(service: CacheService, search: Search): Promise<KeyPage> {
  const { database, pattern, states, isVisible } = search;
  const keys: KeySummary[] = [];
  const end = service.partitionCount * cursorEnd;
  let { cursor } = search;
  let keyBytes = 0;
  for (let scans = 0; cursor < end && scans < pageScans; scans++) {
    const partition = Math.floor(cursor / cursorEnd);
    const from = cursor % cursorEnd;
    const scan =
      states === undefined
        ? scanOf(database, from, scanEntries, pattern)
        : scanOfStates(database, from, scanEntries, pattern, states);
    const [page] = await run(service, [scan], partition);
    const { cursor: next, keys: found } = scanTuple.decode(page);
    cursor = partition * cursorEnd + next;
    const visible = found
      .filter(({ buffer }) => isVisible(buffer))
      .map(({ buffer }) => storedKey(database, buffer));
    if (visible.length === 0) continue;
    const descriptions = await run(
      service,
      visible.map((key) => describeOf(key, 0, states)),
    );
    for (const [i, key] of visible.entries()) {
      const description = descriptions[i];
      if (description) keys.push(summaryOf(service, key, description));
      keyBytes += key.length;
    }
    if (keys.length >= pageKeys || keyBytes >= pageKeyBytes) break;
  }
  return { keys, cursor: cursor < end ? cursor : 0 };
}

/** Looks up one key without a scan. The page is empty if the key doesn't exist. */
export async function readKey(service: CacheService, key: Buffer, states: States): Promise<KeyPage> {
  const [description] = await run(service, [describeOf(key, 0, states)]);
  return { keys: description === null ? [] : [summaryOf(service, key, description)], cursor: 0 };
}

/** Undefined if the key doesn't exist. */
export async function readValue(
  service: CacheService,
  key: Buffer,
  cursor: number,
  states: States,
): Promise<ValuePage | undefined> {
  const [description] = await run(service, [describeOf(key, stringBytesMax, states)]);
  if (description === null) return undefined;
  const summary = summaryOf(service, key, description);
  const { type, sizeBytes, start } = describeTuple.decode(description);
  if (summary.state === "negative") return { ...summary, cursor: 0 };
  if (type === Type.string) return { ...summary, value: excerptOf(start.buffer, sizeBytes), cursor: 0 };
  const [length] = await run(service, [operation(Code.countMembers, [key], { flags: type })]);
  if (type === Type.hash || type === Type.set) {
    const scan = operation(Code.scanMembers, [key], {
      flags: type,
      cursor,
      count: pageMembers,
      pattern: noBytes,
    });
    const [page] = await run(service, [scan]);
    const { cursor: next, members: packed } = memberPageTuple.decode(page);
    return { ...summary, length, members: membersOf(type, packed, 0), cursor: next };
  }
  const members = membersOf(type, await readRange(service, type, key, cursor), cursor);
  const next = cursor + members.length;
  return { ...summary, length, members, cursor: next < length ? next : 0 };
}

/** Retries with fewer members until they fit in one reply. */
async function readRange(service: CacheService, type: number, key: Buffer, first: number): Promise<Span> {
  for (let count = pageMembers; ; count = Math.ceil(count / 8)) {
    try {
      const [packed] = await run(service, [byRankOf(key, type, first, first + count - 1)]);
      return packed;
    } catch (error) {
      if (count === 1 || !(error instanceof RingcacheError) || error.code !== "OPERATION_TOO_LARGE")
        throw error;
    }
  }
}

function membersOf(type: number, packed: Span, firstIndex: number): Member[] {
  const part = (from: number, to: number): Excerpt =>
    excerptOf(new Span().of(packed.bytes, from, Math.min(to, from + memberBytesMax)).buffer, to - from);
  const members: Member[] = [];
  for (const all = new PackedCursor(type, packed); all.next();) {
    const name = part(all.nameFrom, all.nameTo);
    if (type === Type.hash) members.push({ field: name, value: part(all.valueFrom, all.end) });
    else if (type === Type.list) members.push({ index: firstIndex + members.length, value: name });
    else if (type === Type.set) members.push({ value: name });
    else members.push({ score: String(scoreAt(all.bytes, all.from)), value: name });
  }
  return members;
}

export function describeOf(key: Buffer, valueBytes: number, states: States): OperationOf<"describe"> {
  return operation(Code.describe, [key], { valueBytes, states });
}

function summaryOf(service: CacheService, key: Buffer, description: DescribeTuple): KeySummary {
  const { type, sizeBytes, ttlMs, tags, state } = describeTuple.decode(description);
  return {
    id: key.toString("hex"),
    key: keyText(clientKey(key)),
    type: typeNameOf(type),
    state: stateNames.find((name) => State[name] === state) ?? "fresh",
    size_bytes: sizeBytes,
    ttl_seconds: ttlMs > 0 ? ttlMs / 1000 : null,
    tags: tags.map(({ text }) => text),
    owner: service.owner(key).owner,
  };
}

/** Executes the operations atomically and copies their results. Throws if one of them fails. */
export function run<const Parts extends readonly Operation[]>(
  service: CacheService,
  parts: Parts,
  partition?: number,
): Promise<SuccessesOf<Parts>> {
  return new Promise((resolve, reject) => {
    service.execute(atomicBatchOf(parts, partition), (error, results) => {
      if (error !== undefined) return reject(error);
      const failed = results.find(isFailure);
      if (failed === undefined) resolve(detached(results) as SuccessesOf<Parts>);
      else if (isWrongType(failed)) reject(new RingcacheError("WRONG_TYPE", "The key's type has changed."));
      else
        reject(
          new RingcacheError(isOverLimit(failed) ? "OPERATION_TOO_LARGE" : "FIELD_INVALID", failed.failure),
        );
    });
  });
}

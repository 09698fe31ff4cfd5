/** Operations on entries with all that they have beyond a value: the library's way in, and that of imports. */
import { mutants } from "../../../base/mutants.ts";
import {
  type Extension,
  Flag,
  givenFlags,
  isLarge,
  isTimed,
  noExtension,
  tagBytesMax,
  tagsMax,
  typeOf,
} from "../../../storage/extension.ts";
import { Span, spanOf } from "../../../storage/span.ts";
import { Entry, flaggedBytes } from "../../keyspace/entry.ts";
import { expiryAt, ttlMsAt } from "../../keyspace/expiry.ts";
import { nameOf } from "../../keyspace/key-name.ts";
import type { Keyspace } from "../../keyspace/keyspace.ts";
import { valueSizeBytesMax } from "../../keyspace/limits.ts";
import {
  Code,
  type Operation,
  ofKey,
  operation,
  type Request,
  type Run,
  runCode,
  runOf,
} from "../../keyspace/operation.ts";
import { storedBytesMax, tooLarge } from "../../keyspace/packed.ts";
import type { Result } from "../../keyspace/result.ts";
import { withKeyExpiry } from "../../keyspace/timed-hash.ts";
import { storeCollection } from "./collections.ts";
import { Large } from "./large.ts";
import { land, type Token } from "./load-completion.ts";
import type { Execute } from "./strings.ts";

/** Grows with every change of a key, over losses and failovers too. */
export interface Version {
  /** The epoch since which nothing that was acknowledged was lost. */
  readonly since: number;
  readonly lsn: number;
  /** Its life has ended since: that changes it, too. */
  readonly isStale?: boolean;
}

/** What an entry is to have. All times in milliseconds; 0: none. */
export interface Put extends Partial<Pick<Extension, "staleMs" | "idleMs" | "plainBytes">> {
  /** See `cache/keyspace/expiry.ts`. */
  readonly expiry?: number;
  /** `serializer`, `compression`, `pinned` and `nothing` of {@link Flag}. */
  readonly flags?: number;
  readonly tags?: readonly Uint8Array[];
  /** Only if there is none, one, one of that version, or one with that value; with `value` undefined, none. */
  readonly if?: "absent" | "present" | Version | { readonly value: Uint8Array | undefined };
  /** It was made for everybody who waits for it, and counts only if nothing has overtaken it: see `loads.ts`. */
  readonly token?: Token;
  /** It is to be known how old its value is. */
  readonly isDated?: boolean;
  /** It is never evicted, and counts against the exempt share. Ignored below feature level {@link exemptLevel}. */
  readonly isExempt?: boolean;
}

/** The feature level from which every member knows `Flag.exempt` and the messages about the exempt share. */
export const exemptLevel = 4;

/** Whether the entry is to have anything that only {@link put} can give it. */
export function hasMore({ flags = 0, idleMs = 0, staleMs = 0, tags = [], isExempt }: Put): boolean {
  return flags !== 0 || idleMs !== 0 || staleMs !== 0 || tags.length > 0 || isExempt === true;
}

const PutFlag = {
  ifAbsent: 1,
  ifPresent: 2,
  ifVersion: 4,
  ofToken: 8,
  dated: 16,
  ifStale: 32,
  /** The value that there must be is in front of the tags. */
  ifValue: 64,
  exempt: 128,
} as const;
const conditions = PutFlag.ifAbsent | PutFlag.ifPresent | PutFlag.ifVersion | PutFlag.ifValue;

export function putOf(key: Uint8Array, value: Uint8Array, put: Put = {}): Operation {
  const { expiry = 0, staleMs = 0, idleMs = 0, plainBytes = 0, flags = 0, tags = [] } = put;
  const [since, number] =
    put.token !== undefined
      ? [put.token.reign, put.token.id]
      : typeof put.if === "object" && "lsn" in put.if
        ? [put.if.since, put.if.lsn]
        : [0, 0];
  const expected = typeof put.if === "object" && "value" in put.if ? put.if.value : undefined;
  return operation(Code.put, [key], {
    values: expected === undefined ? [value, ...tags] : [value, expected, ...tags],
    numbers: [expiry, staleMs, idleMs, plainBytes, flags, since, number],
    flags: putFlags(put) | (put.isExempt === true ? PutFlag.exempt : 0),
  });
}

export function isExemptPut({ code, flags }: Operation): boolean {
  return code === Code.put && (flags & PutFlag.exempt) !== 0;
}

/** The same request for a cluster below {@link exemptLevel}: it stores ordinary entries. */
export function withoutExemptions(request: Request): Request {
  const plain = (one: Operation): Operation =>
    isExemptPut(one) ? { ...one, flags: one.flags & ~PutFlag.exempt } : one;
  if (request.code !== runCode) return plain(request);
  return request.parts.some(isExemptPut) ? { ...request, parts: request.parts.map(plain) } : request;
}

function putFlags({ if: condition, token, isDated }: Put): number {
  const dated = isDated === true ? PutFlag.dated : 0;
  if (token !== undefined) return PutFlag.ofToken | dated;
  if (condition === undefined) return dated;
  if (typeof condition === "object") {
    if ("value" in condition) {
      return (condition.value === undefined ? PutFlag.ifAbsent : PutFlag.ifValue) | dated;
    }
    return PutFlag.ifVersion | (condition.isStale === true ? PutFlag.ifStale : 0) | dated;
  }
  return (condition === "absent" ? PutFlag.ifAbsent : PutFlag.ifPresent) | dated;
}

/** The result of {@link put}: whether it was stored, and the version of what is there then, 0 and 0 if nothing is. */
export function storedOf(result: Result): Version & { readonly stored: boolean } {
  const [stored, since, lsn] = result as readonly [number, number, number];
  return { stored: stored === 1, since, lsn };
}

/** See {@link Put}, which {@link putOf} makes an operation of. */
export const put: Execute = (space, { keys, values, numbers, flags }) => {
  const key = keys[0]!;
  const value = values[0]!;
  const expected = (flags & PutFlag.ifValue) === 0 ? undefined : values[1]!;
  const tags = values.slice(expected === undefined ? 1 : 2);
  const [expiry, staleMs, idleMs, plainBytes, given, since, lsn] = numbers as Seven;
  if (tags.length > tagsMax || tags.some(({ length }) => length > tagBytesMax)) {
    return { failure: `ERR an entry can have at most ${tagsMax} tags of ${tagBytesMax} bytes` };
  }
  if (plainBytes > valueSizeBytesMax) return { failure: "ERR the value is too large" };
  if ((flags & PutFlag.ofToken) !== 0) {
    const found = foundResult(value, given & givenFlags, plainBytes);
    const isNothing = (given & Flag.nothing) !== 0;
    const unconditional = { code: Code.put, keys, values, numbers, flags: flags & ~PutFlag.ofToken };
    const token = { reign: since, id: lsn };
    return land(space, key, { token, tags, found, isNothing, store: () => put(space, unconditional) });
  }
  const condition = flags & conditions;
  if (condition !== 0) {
    const before = condition === PutFlag.ifVersion ? space.find(key) : space.peek(key);
    if (!holds(before, flags, expected, since === space.born ? lsn : -1))
      return [0, before === undefined ? 0 : space.born, before?.writtenAt ?? 0];
  }
  const endsAtMs = expiryAt(expiry, space.nowMs);
  const extension = { ...noExtension, staleMs, idleMs, plainBytes, tags: tags.map(({ buffer }) => buffer) };
  if (isLarge(given)) return tooLarge;
  if ((given & Flag.collection) !== 0 && !isTimed(given) && idleMs + staleMs + tags.length === 0) {
    return storeCollection(space, key, typeOf(given), value, endsAtMs) ?? [1, space.born, space.version];
  }
  store(
    space,
    key,
    value.buffer,
    storedFlags(given, flags),
    endsAtMs,
    extension,
    (flags & PutFlag.dated) !== 0,
  );
  return [1, space.born, space.version];
};

function storedFlags(given: number, putFlags: number): number {
  return ((given & givenFlags) | ((putFlags & PutFlag.exempt) === 0 ? 0 : Flag.exempt)) >>> 0;
}

/** Whether the condition in the flags holds for what there is. `lsn`: of the version that it names. */
function holds(before: Entry | undefined, flags: number, expected: Span | undefined, lsn: number): boolean {
  if (expected !== undefined) return before?.holds(expected.buffer) === true;
  if ((flags & PutFlag.ifVersion) === 0) return (before === undefined) === ((flags & PutFlag.ifAbsent) !== 0);
  if (before?.writtenAt !== lsn) return false;
  return mutants.staleIsSame || before.isStale === ((flags & PutFlag.ifStale) !== 0);
}

type Seven = readonly [number, number, number, number, number, number, number];

function store(
  space: Keyspace,
  key: Operation["keys"][0],
  value: Buffer,
  flags: number,
  lifeEndsAtMs: number,
  given: Extension,
  isDated: boolean,
): void {
  const { staleMs, idleMs, plainBytes, tags } = given;
  if (isTimed(flags)) {
    // It has the expiry of its key within itself, and nothing else in front.
    const timed = withKeyExpiry(spanOf(value), lifeEndsAtMs);
    space.setFlagged(key, timed.value, timed.endsAtMs);
    return;
  }
  if (!isDated && flags === 0 && staleMs === 0 && idleMs === 0 && plainBytes === 0 && tags.length === 0) {
    space.set(key, spanOf(value), lifeEndsAtMs);
    return;
  }
  const nowMs = Math.floor(space.nowMs);
  const extension = {
    ...given,
    storedAtMs: nowMs,
    endsAtMs: idleMs === 0 ? 0 : lifeEndsAtMs,
    writtenAt: idleMs === 0 ? 0 : space.version,
  };
  const idleEndsAtMs = idleMs === 0 ? lifeEndsAtMs : Math.min(nowMs + idleMs, lifeEndsAtMs || Infinity);
  space.setFlagged(
    key,
    flaggedBytes(flags, extension, value),
    idleEndsAtMs === 0 ? 0 : idleEndsAtMs + staleMs,
  );
}

/** Removes the entry if it still has that version. Its result says whether it did: see {@link wasRemoved}. */
export function removalOf(key: Uint8Array, { since, lsn }: Version): Run {
  return runOf([operation(Code.guard, [key], { numbers: [lsn, since] }), ofKey(Code.delete, key)]);
}

export function wasRemoved(result: Result): boolean {
  return (result as readonly Result[])[1] === 1;
}

/** What {@link find} finds, with what it has. */
export interface Found {
  /** As it was stored: see `flags`. */
  readonly value: Buffer;
  /** `serializer`, `compression`, `pinned` and `nothing` of {@link Flag}. */
  readonly flags: number;
  readonly version: Version;
  readonly isStale: boolean;
  /** How long it lives yet, in milliseconds; 0 for ever. Of a stale one: how long it is kept. */
  readonly ttlMs: number;
  /** How long ago its value was stored, in milliseconds; undefined if it has nothing beyond its value. */
  readonly ageMs: number | undefined;
  readonly plainBytes: number;
  readonly tags: readonly Buffer[];
  /** How long it lives yet however often it is used, in milliseconds; 0 for ever. */
  readonly lifeMs: number;
  readonly idleMs: number;
  readonly staleMs: number;
  /** It was stored with {@link Put.isExempt}. */
  readonly isExempt?: boolean;
  /** By which a reader that keeps a copy will be told to drop it: see `cache/near/`. Undefined: it may not keep one. */
  readonly place?: number | undefined;
}

/** Null, or all that there is to know of the entry, stale ones and those that stand for nothing included: {@link foundOf} reads it. */
export const find: Execute = (space, { keys }) => {
  const entry = space.find(keys[0]!);
  if (entry === undefined) return null;
  return resultOf(space, isLarge(entry.flags) ? asOne(space, keys[0]!, entry) : entry);
};

/** A large collection as it would be in one entry, if that may be so large; else only its head. */
function asOne(space: Keyspace, key: Operation["keys"][0], head: Entry): Entry {
  const { type, endsAtMs, version } = head;
  const large = Large.of(space, key, type, spanOf(head.stored));
  if (large.head.sizeBytes > storedBytesMax) return head;
  const value = large.whole().buffer;
  const first = (length: number): Buffer => value.subarray(0, length);
  return new Entry({
    flags: type << 16,
    expiresAtMs: endsAtMs,
    version,
    value,
    valueBytes: value.length,
    first,
  });
}

/** As {@link find}, for a reader that is going to keep a copy of what it finds. Null also if there is only a stale one, or one that stands for nothing. */
export const nearFind: Execute = (space, { keys, numbers }) => {
  const entry = space.find(keys[0]!);
  if (entry === undefined || entry.isStale || (entry.flags & Flag.nothing) !== 0) return null;
  return resultOf(space, entry, space.readers?.register(numbers[0]!, keys[0]!));
};

/** `place`: see {@link Found}; -1: it may not be kept. */
export function resultOf(space: Keyspace, entry: Entry, place = -1): Result {
  const { extension, endsAtMs, expiresAtMs, writtenAt, isStale } = entry;
  const { storedAtMs, staleMs, idleMs, plainBytes, tags } = extension;
  return [
    spanOf(entry.stored),
    (entry.flags & (givenFlags | Flag.exempt)) >>> 0,
    space.born,
    writtenAt,
    isStale ? 1 : 0,
    isStale && endsAtMs === 0 ? staleMs : ttlMsAt(isStale ? endsAtMs : expiresAtMs, space.nowMs),
    storedAtMs === 0 ? -1 : Math.max(Math.floor(space.nowMs) - storedAtMs, 0),
    plainBytes,
    tags.map((tag) => new Span().of(tag)),
    ttlMsAt(idleMs === 0 ? expiresAtMs : extension.endsAtMs, space.nowMs),
    idleMs,
    staleMs,
    ...(place < 0 ? [] : [place]),
  ];
}

/** As {@link find}, of what somebody has just made. */
function foundResult(value: Span, flags: number, plainBytes: number): Result {
  return [value, flags, 0, 0, 0, 0, 0, plainBytes, [], 0, 0, 0];
}

/** Its bytes are valid as long as the result's. */
export function foundOf(result: Result): Found | undefined {
  if (result === null) return undefined;
  const [value, flags, since, lsn, isStale, ttlMs, ageMs, plainBytes, tags, lifeMs, idleMs, staleMs, place] =
    result as readonly [Span, ...Seven, readonly Span[], number, number, number, number?];
  return {
    value: value.buffer,
    flags: flags & givenFlags,
    isExempt: (flags & Flag.exempt) !== 0,
    version: { since, lsn, isStale: isStale === 1 },
    isStale: isStale === 1,
    ttlMs,
    ageMs: ageMs < 0 ? undefined : ageMs,
    plainBytes,
    tags: tags.map(({ buffer }) => buffer),
    lifeMs,
    idleMs,
    staleMs,
    place,
  };
}

/** A copy that outlives the result. */
export function copyOfFound(found: Found): Found {
  return { ...found, value: Buffer.from(found.value), tags: found.tags.map((tag) => Buffer.from(tag)) };
}

/** Ends the entry's life now: it is kept as a stale one if it was stored to be, and else removed. 1 if there was one, else 0. */
export const outdate: Execute = (space, { keys }) => {
  const entry = space.peek(keys[0]!);
  space.flights.removed(nameOf(keys[0]!));
  if (entry !== undefined) {
    space.outdate(keys[0]!);
    return 1;
  }
  // A cached miss is invisible to `peek`, but would keep answering loads.
  if (((space.peekAny(keys[0]!)?.flags ?? 0) & Flag.nothing) !== 0) space.remove(keys[0]!);
  return 0;
};

/**
 * Reads of one key, through the near cache: `get`, `has`, `entry` and the hits of `getOrSet`. Reads that are served
 * locally return without a promise.
 */

import type { OperationOf } from "../../engine/keyspace/operation.ts";
import { Code, getOf, type Operation, onlyUnversioned, operation } from "../../engine/keyspace/operation.ts";
import { satisfies } from "../../engine/keyspace/reserved-tags.ts";
import {
  copyOfFound,
  FindFlag,
  type Found,
  foundOf,
  isNegative,
} from "../../engine/operations/types/entries.ts";
import type { Failure, Result } from "../../engine/results/result.ts";
import type { FindTuple } from "../../engine/results/tuples.ts";
import { notLocal } from "../../node/routing/local-reads.ts";
import { Type, typeOf } from "../../storage/extension.ts";
import type { Span } from "../../storage/span.ts";
import { isPacked } from "../encoding/codec.ts";
import { type EntryRecord, metadataOf } from "../encoding/entry-record.ts";
import { keySpan } from "../encoding/keys.ts";
import type { Admission } from "../near/near-admission.ts";
import { Detail, type Wanted } from "../near/near-entry.ts";
import type { PendingRead } from "../near/near-tracker.ts";
import type { CallOptions } from "../options/calls.ts";
import type { Scope } from "./scope.ts";
import type { Limits } from "./send.ts";

/** Undefined means a miss. */
export type Read<V> = V | undefined | Promise<V | undefined>;

/** Stands for a negative entry, which is a hit for a load and a miss for any other read. */
export const negative: unique symbol = Symbol("negative");
export type Negative = typeof negative;

/** How a read differs from a `get`. */
export interface ReadRules<N> extends Wanted {
  /** The result for a negative entry, if the read can tell it from a missing one. */
  readonly ifNegative?: N;
  readonly admission?: Admission | undefined;
  /** A plain read won't do, because it can't tell a negative or stale entry. */
  readonly needsMetadata?: boolean;
  /** The limits that {@link send} observes. */
  readonly limits?: CallOptions;
  /** A miss isn't counted, because the load looks the key up again. */
  readonly precedesLoad?: boolean;
  /** Replaces these rules once the read has waited, when it is too late to share a request. */
  readonly afterWait?: ReadRules<N>;
  /** Replaces `Scope.execute`. For `tags`, see `Scope.requiredTags`. */
  send?<R extends Result, T>(
    read: Operation<R | Failure>,
    decode: (result: R) => T,
    call: Limits | undefined,
    tags?: readonly Buffer[],
  ): Promise<T | undefined> | undefined;
}

const noRules: ReadRules<never> = {};

/**
 * Returns the key's value without counting a hit or miss. May throw synchronously. Here and below, `atMs` is the start of a
 * read that has waited for a lease or for a write.
 */
export function read<V, N = never>(
  scope: Scope<V>,
  name: string,
  call: CallOptions | undefined,
  rules: ReadRules<N> = noRules,
  atMs?: number,
): Read<V | N> {
  const { codec, near } = scope;
  if (atMs === undefined && scope.mustWait("read", name)) {
    const timeout = rules.limits?.timeout;
    const limits = call ?? (timeout === undefined ? undefined : { timeout });
    return afterWrites(scope, name, limits, resumedRead(scope, name, rules));
  }
  const nearEntry = scope.findNear(name, Detail.value, call, rules, atMs);
  if (nearEntry !== undefined) return near!.valueIn(nearEntry, rules.ifNegative);
  const lapsed = atMs === undefined ? scope.findLapsed(name, Detail.value, call ?? rules.limits) : undefined;
  if (lapsed !== undefined) return scope.afterRenewal(name, lapsed, resumedRead(scope, name, rules));
  const isAdmitted = near?.admits(name, Detail.value, rules.admission) === true;
  // Compressed values are transferred compressed, and decompressed in this process.
  if (
    isAdmitted ||
    rules.needsMetadata === true ||
    rules.eager !== undefined ||
    rules.tags !== undefined ||
    !codec.version.isZero ||
    codec.compressAboveBytes !== undefined
  ) {
    return readWithMetadata(scope, name, isAdmitted, call, rules);
  }
  const own = call === undefined ? scope.readLocal(name, rules.precedesLoad === true) : notLocal;
  if (own !== notLocal) return own;
  const request = getOf(keySpan(scope.fullKey(name)), onlyUnversioned);
  const decode = (value: Span | null): V | undefined =>
    value === null ? undefined : codec.decode(value, name);
  return rules.send === undefined ? scope.execute(request, decode, call) : rules.send(request, decode, call);
}

function resumedRead<V, N>(
  scope: Scope<V>,
  name: string,
  rules: ReadRules<N>,
): (rest: Limits | undefined, atMs: number) => Read<V | N> {
  return (rest, atMs) => read(scope, name, rest, rules.afterWait ?? rules, atMs);
}

/** Calls `read` once the key's waiting writes have been sent. */
function afterWrites<T>(
  scope: Scope<unknown>,
  name: string,
  call: CallOptions | undefined,
  read: (rest: Limits | undefined, atMs: number) => T | Promise<T>,
): Promise<T> {
  return scope.inOrder("read", name, call, (rest) => read(rest, scope.host.runtime.monotonicMs()));
}

/** Reads the value with its metadata. With `isNear`, also adds it to the near cache. */
function readWithMetadata<V, N>(
  scope: Scope<V>,
  name: string,
  isNear: boolean,
  call: CallOptions | undefined,
  rules: ReadRules<N>,
): Read<V | N> {
  const key = scope.key(name);
  const tags = scope.requiredTags(rules.tags);
  const pendingRead = isNear ? scope.near!.beginRead(key, true) : undefined;
  const decode = (result: FindTuple | null): Read<V | N> => {
    const found = foundOf(result);
    if (found === undefined || found.isStale || !satisfies(found, tags)) return undefined;
    if (isNegative(found)) {
      if (pendingRead !== undefined) scope.near!.keepExistence(name, pendingRead, found);
      return rules.ifNegative;
    }
    if (isRefreshDue(found, rules.eager)) return undefined;
    return pendingRead === undefined
      ? scope.codec.decodeResult(found, name)
      : scope.near!.keep(name, pendingRead, found);
  };
  const request = findOperationOf(key, pendingRead);
  const answer =
    rules.send === undefined ? scope.execute(request, decode, call) : rules.send(request, decode, call, tags);
  return answer as Read<V | N>;
}

/** See `Cache.has`. May throw synchronously. */
export function exists<V>(
  scope: Scope<V>,
  name: string,
  call?: CallOptions,
  atMs?: number,
): boolean | Promise<boolean> {
  if (atMs === undefined && scope.mustWait("read", name))
    return afterWrites(scope, name, call, (rest, at) => exists(scope, name, rest, at));
  const nearEntry = scope.findNear(name, Detail.existence, call, undefined, atMs);
  if (nearEntry !== undefined) return !nearEntry.isNegative;
  const lapsed = atMs === undefined ? scope.findLapsed(name, Detail.existence, call) : undefined;
  if (lapsed !== undefined)
    return scope.afterRenewal(name, lapsed, (rest, at) => exists(scope, name, rest, at));
  const { near } = scope;
  const key = scope.key(name);
  const isAdmitted = near?.admits(name, Detail.existence) === true;
  const pendingRead = isAdmitted ? near.beginRead(key, true) : undefined;
  const decode = (result: FindTuple | null): boolean => {
    const found = scope.foundOf(result);
    if (found === undefined || found.isStale) return false;
    // A hash can end before its TTL, when its last field expires.
    if (pendingRead !== undefined && typeOf(found.flags) === Type.string)
      near!.keepExistence(name, pendingRead, found);
    return !isNegative(found);
  };
  return scope.execute(findOperationOf(key, pendingRead, FindFlag.withoutValue), decode, call);
}

/** Returns the entry even if it is stale. Never uses an eventual near cache. May throw synchronously. */
export function readRecord<V>(
  scope: Scope<V>,
  name: string,
  call?: CallOptions,
  atMs?: number,
): Read<EntryRecord> {
  if (atMs === undefined && scope.mustWait("read", name))
    return afterWrites(scope, name, call, (rest, at) => readRecord(scope, name, rest, at));
  const nearEntry = scope.findNear(name, Detail.record, call, undefined, atMs);
  const { codec, host, near } = scope;
  // The monotonic clock, by which near-cache entries expire, may stand still while a machine is suspended.
  if (nearEntry !== undefined && (nearEntry.record?.expiresAt ?? Infinity) > host.runtime.wallMs())
    return nearEntry.record;
  const lapsed = atMs === undefined ? scope.findLapsed(name, Detail.record, call) : undefined;
  if (lapsed !== undefined)
    return scope.afterRenewal(name, lapsed, (rest, at) => readRecord(scope, name, rest, at));
  const key = scope.key(name);
  const isAdmitted = near?.admits(name, Detail.record) === true;
  const pendingRead = isAdmitted ? near.beginRead(key, true) : undefined;
  const askedAtMs = host.runtime.monotonicMs();
  const decode = (result: FindTuple | null): Read<EntryRecord> => {
    const given = scope.foundOf(result);
    if (given === undefined) return undefined;
    if (isNegative(given)) {
      if (pendingRead !== undefined) near!.keepExistence(name, pendingRead, given);
      return undefined;
    }
    const found = isPacked(given) ? copyOfFound(given) : given;
    const metadata = metadataOf(found, askedAtMs, host.runtime);
    const keep = (plain: Buffer): EntryRecord => {
      const record = { ...metadata, encoded: codec.retain(plain) };
      if (pendingRead !== undefined) near!.keepRecord(name, pendingRead, found, record);
      return record;
    };
    return isPacked(found) ? codec.unpack(found).then(keep) : keep(found.value);
  };
  return scope.execute(
    findOperationOf(key, pendingRead, FindFlag.withStale),
    decode,
    call,
  ) as Read<EntryRecord>;
}

/** `wanted` has {@link FindFlag}s. */
function findOperationOf(
  key: Buffer,
  pendingRead: PendingRead | undefined,
  wanted = 0,
): OperationOf<"find" | "nearFind"> {
  if (pendingRead === undefined) return operation(Code.find, [key], { flags: wanted });
  const flags = wanted | FindFlag.withNegative;
  return pendingRead.session === undefined
    ? operation(Code.find, [key], { flags })
    : operation(Code.nearFind, [key], { flags, reader: pendingRead.session });
}

/** Whether a refresh may be due. The owner decides, by the same rule. */
function isRefreshDue({ ageMs, ttlMs }: Found, eager: number | undefined): boolean {
  return eager !== undefined && ageMs !== undefined && ttlMs !== 0 && ageMs >= (ageMs + ttlMs) * eager;
}

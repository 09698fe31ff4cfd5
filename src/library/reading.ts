/**
 * Reads of one fresh value: `get`, and the hits of `getOrSet`. Reads that are served locally return without a
 * promise.
 */

import { Code, getOf, type Operation, ofKey, operation } from "../cache/keyspace/operation.ts";
import type { Result } from "../cache/keyspace/result.ts";
import { type Found, foundOf } from "../cache/operations/types/entries.ts";
import { notLocal } from "../cache/routing/local-reads.ts";
import { Flag } from "../storage/extension.ts";
import type { Span } from "../storage/span.ts";
import { keySpan, requireKey } from "./encoding/keys.ts";
import type { CallOptions } from "./options/calls.ts";
import type { Scope } from "./scope.ts";

/** Undefined means a miss. */
export type Read<V> = V | undefined | Promise<V | undefined>;

/**
 * Returns the key's value without counting a hit or miss. An entry is a miss once the fraction `eager` of its
 * lifetime has passed. With `waitMs` the read is best effort; see `CacheNode.tryRead`. May throw
 * synchronously.
 */
export function read<V>(
  scope: Scope<V>,
  name: string,
  call: CallOptions | undefined,
  eager?: number,
  waitMs?: number,
): Read<V> {
  const { codec, near } = scope;
  const kept = scope.findNear(name, eager);
  if (kept !== undefined) return kept;
  const isAdmitted = near?.admits(name) === true;
  // Compressed values are transferred compressed, and decompressed in this process.
  if (isAdmitted || eager !== undefined || codec.compressAboveBytes !== undefined) {
    return readEntry(scope, name, isAdmitted, call, eager, waitMs);
  }
  const own = call === undefined ? scope.readOwn(name) : notLocal;
  if (own !== notLocal) return own;
  const request = getOf(keySpan(scope.prefix + requireKey(name)));
  return scope.run(
    request,
    (value) => (value === null ? undefined : codec.decode(value as Span, name)),
    call,
    waitMs,
  );
}

/** Reads the value with its metadata. With `isNear`, also adds it to the near cache. */
function readEntry<V>(
  scope: Scope<V>,
  name: string,
  isNear: boolean,
  call: CallOptions | undefined,
  eager: number | undefined,
  waitMs: number | undefined,
): Promise<V | undefined> {
  const key = scope.key(name);
  const pendingRead = isNear ? scope.near!.beginRead(key, true) : undefined;
  const request: Operation =
    pendingRead?.session === undefined
      ? ofKey(Code.find, key)
      : operation(Code.nearFind, [key], { numbers: [pendingRead.session] });
  const decode = (result: Result): Read<V> => {
    const found = foundOf(result);
    if (found === undefined || found.isStale || (found.flags & Flag.nothing) !== 0 || isDue(found, eager))
      return undefined;
    return pendingRead === undefined
      ? scope.codec.decodeResult(found, name)
      : scope.near!.keep(name, pendingRead, found);
  };
  return scope.run(request, decode, call, waitMs) as Promise<V | undefined>;
}

/** Whether a refresh may be due. The owner decides, by the same rule. */
function isDue({ ageMs, ttlMs }: Found, eager: number | undefined): boolean {
  return eager !== undefined && ageMs !== undefined && ttlMs !== 0 && ageMs >= (ageMs + ttlMs) * eager;
}

/** Reads of an entry with its metadata, and conditional writes: `entry`, `compareAndSet` and `pull`. */

import { RingcacheError } from "../base/errors.ts";
import { described } from "../config/options.ts";
import { valueSizeBytesMax } from "../engine/keyspace/limits.ts";
import { atomicBatchOf, Code, ofKey, operation } from "../engine/keyspace/operation.ts";
import {
  copyOfFound,
  FindFlag,
  type Found,
  foundOf,
  type Put,
  storedOf,
} from "../engine/operations/types/entries.ts";
import { isFailure, succeeded, wrongTypeError } from "../engine/results/result.ts";
import type { PutTuple } from "../engine/results/tuples.ts";
import { Flag } from "../storage/extension.ts";
import { encodeJson, jsonSerializer, structuredSerializer } from "./encoding/serializers.ts";
import { versionOf, versionText } from "./encoding/versions.ts";
import { type CallOptions, checkCall } from "./options/calls.ts";
import type { Condition, SetOptions } from "./options/entry-options.ts";
import { setOptionsOf } from "./options/lenient-options.ts";
import { readRecord } from "./requests/reading.ts";
import type { Scope } from "./requests/scope.ts";
import type { Limits } from "./requests/send.ts";

export interface Entry<V> {
  readonly value: V;
  /**
   * Increases with every change to the key, even across failovers and data loss. Use it for a conditional `set` or to
   * order changes.
   */
  readonly version: string;
  /**
   * Expiry time in Unix milliseconds on this process's clock; absent without expiry. For a stale entry, the end of
   * its stale period.
   */
  readonly expiresAt?: number;
  readonly tags: readonly string[];
  /** Whether the entry has expired and is in its stale period. */
  readonly isStale: boolean;
}

/** The result of a conditional write. */
export interface Stored {
  readonly stored: boolean;
  /** Version of the current entry, if there is one. */
  readonly version?: string;
}

/** Reads the raw entry, even if it is stale or a lock. Its bytes are copied, so the caller may keep them. */
export function find(scope: Scope<unknown>, key: Buffer, call?: CallOptions): Promise<Found | undefined> {
  return scope.executeUnchecked(
    ofKey(Code.find, key),
    (result) => {
      const found = foundOf(result);
      if (found === undefined || (found.flags & Flag.nothing) !== 0) return undefined;
      return copyOfFound(found);
    },
    call,
  );
}

/** See `Cache.entry`. The caller may change the result, so it shares nothing with the near cache. */
export async function readEntry<V>(
  scope: Scope<V>,
  key: string,
  call?: CallOptions,
): Promise<Entry<V> | undefined> {
  checkCall(call, "entry");
  const record = await readRecord(scope, key, call);
  if (record === undefined) return undefined;
  const { encoded, version, tags, isStale, expiresAt } = record;
  return {
    value: scope.codec.decodeRetained(encoded, key),
    version,
    tags: [...tags],
    isStale,
    ...(expiresAt !== undefined && { expiresAt }),
  };
}

/** Throws OPTION_INVALID. */
export function conditionOf(condition: Condition): NonNullable<Put["if"]> {
  if (condition === "absent" || condition === "present") return condition;
  if (typeof condition === "object" && condition !== null) return versionOf(condition.version);
  throw new RingcacheError(
    "OPTION_INVALID",
    `if must be "absent", "present" or { version }, not ${described(condition)}`,
  );
}

export function conditionalResultOf(result: PutTuple): Stored {
  const { stored, ...version } = storedOf(result);
  return version.lsn === 0 ? { stored } : { stored, version: versionText(version) };
}

/** See `Cache.compareAndSet`. */
export async function compareAndSet<V>(
  scope: Scope<V>,
  key: string,
  expected: V | undefined,
  value: V,
  given: SetOptions | undefined,
): Promise<boolean> {
  const options = setOptionsOf(given, "compareAndSet");
  const before = expected === undefined ? undefined : scope.codec.encode(expected).bytes;
  const encoded = scope.codec.encode(value);
  const sizeBytes = encoded.bytes.length + (before?.length ?? 0);
  if (sizeBytes > valueSizeBytesMax) {
    throw new RingcacheError(
      "VALUE_TOO_LARGE",
      `the expected and new values must total at most ${valueSizeBytesMax} bytes, not ${sizeBytes}`,
    );
  }
  const put = {
    ...scope.put(options, "compareAndSet"),
    if: { value: before },
  };
  const stored = (result: PutTuple): boolean => storedOf(result).stored;
  const bytes = scope.key(key);
  const store = (rest?: Limits): Promise<boolean> => scope.store(bytes, encoded, put, stored, rest);
  if (await scope.inOrder("write", key, options, store, sizeBytes)) return true;
  const other = before && otherFormOf(scope, expected as V, before);
  if (other === undefined || other.equals(before!)) return false;
  return await scope.store(bytes, encoded, { ...put, if: { value: other } }, stored, options);
}

/** Another way in which the value may be stored. */
function otherFormOf<V>({ codec }: Scope<V>, value: V, usual: Buffer): Buffer | undefined {
  // `increment` stores decimal digits, whatever the serializer.
  if (codec.serializer === structuredSerializer)
    return Number.isSafeInteger(value) ? Buffer.from(`${value}`) : undefined;
  // A list of bytes takes up to three times the space of their base64.
  if (codec.serializer !== jsonSerializer || usual.length > valueSizeBytesMax / 8) return undefined;
  return encodeJson(value, codec.classes, true);
}

/** See `Cache.pull`. */
export async function pull<V>(scope: Scope<V>, name: string, call?: CallOptions): Promise<V | undefined> {
  checkCall(call, "pull");
  const key = scope.key(name);
  const ordered = { target: scope.prefix + name, limits: call, after: scope.untilJoined(call) };
  return await scope.order.run({ access: "write", ...ordered }, (rest) => sendPull(scope, name, key, rest));
}

function sendPull<V>(scope: Scope<V>, name: string, key: Buffer, call?: Limits): Promise<V | undefined> {
  const { codec, host } = scope;
  const metadata = operation(Code.find, [key], { flags: FindFlag.withoutValue });
  const take = operation(Code.getDelete, [key], {
    schemaTag: host.hasLevel11 ? codec.version.tag : undefined,
  });
  // The delete removes a stale value and voids a running load. The guard keeps it from removing what `take` has left.
  const ifAbsent = operation(Code.guard, [key], { versions: [0] });
  return scope.execute(
    atomicBatchOf([metadata, take, ifAbsent, ofKey(Code.delete, key)]),
    ([found, value]) => {
      if (isFailure(value)) throw wrongTypeError();
      if (value === null) codec.version.refuseOtherState(foundOf(succeeded(found)), "pull", name);
      const isMissing = value === null || scope.foundOf(succeeded(found)) === undefined;
      return scope.counts.read(isMissing ? undefined : codec.decode(value, name));
    },
    call,
  );
}

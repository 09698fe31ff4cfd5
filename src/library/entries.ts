/** Reads of an entry with its metadata, and conditional writes: `entry`, `compareAndSet` and `pull`. */

import { RingcacheError } from "../base/errors.ts";
import { described } from "../config/options.ts";
import { valueSizeBytesMax } from "../engine/keyspace/limits.ts";
import {
  atomicBatchOf,
  Code,
  type OperationOf,
  ofKey,
  operation,
  type ResultOf,
} from "../engine/keyspace/operation.ts";
import {
  copyOfFound,
  FindFlag,
  type Found,
  foundOf,
  guardOf,
  isNegative,
  type Put,
  storedOf,
} from "../engine/operations/types/entries.ts";
import { isFailure, type Result, succeeded, wrongTypeError } from "../engine/results/result.ts";
import type { PutTuple } from "../engine/results/tuples.ts";
import { Flag } from "../storage/extension.ts";
import { encodeJson, jsonSerializer, structuredSerializer } from "./encoding/serializers.ts";
import { versionOf, versionText } from "./encoding/versions.ts";
import { type CallOptions, checkCall } from "./options/calls.ts";
import type { Condition, SetOptions } from "./options/entry-options.ts";
import { setOptionsOf } from "./options/lenient-options.ts";
import { readRecord } from "./requests/reading.ts";
import type { Scope } from "./requests/scope.ts";
import { type Limits, restOf } from "./requests/send.ts";
import { tooManyConflicts, updateAttemptsMax } from "./updates/updates.ts";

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
  const access = scope.host.hasLevel11 ? "write" : "exclusive";
  const pulled = await scope.order.run({ access, ...ordered }, (rest) =>
    scope.host.hasLevel11 ? sendPull(scope, name, key, rest) : checkAndPull(scope, name, key, rest),
  );
  return scope.counts.read(pulled!.value);
}

/** Undefined if the guard has failed. */
type Pulled<V> = { readonly value: V | undefined } | undefined;

/** Below level 11, an owner may neither spare another version's entry nor tell whether it is a loaded value. */
async function checkAndPull<V>(
  scope: Scope<V>,
  name: string,
  key: Buffer,
  call?: Limits,
): Promise<Pulled<V>> {
  const { codec, host } = scope;
  const sinceMs = host.runtime.monotonicMs();
  for (let attempt = 0; attempt < updateAttemptsMax; attempt++) {
    const guard = await scope.execute(
      metadataOf(key),
      (result) => {
        const found = foundOf(result);
        codec.version.refuseOtherState(found && { ...found, isState: true }, "pull", name);
        const isMissing = found === undefined || found.isStale || isNegative(found);
        return isMissing ? ifAbsent(key) : guardOf(key, found.version);
      },
      restOf(host, call, sinceMs),
    );
    const pulled = await sendPull(scope, name, key, restOf(host, call, sinceMs), guard);
    if (pulled !== undefined) return pulled;
  }
  throw tooManyConflicts();
}

function sendPull<V>(
  scope: Scope<V>,
  name: string,
  key: Buffer,
  call?: Limits,
  guard?: OperationOf<"guard">,
): Promise<Pulled<V>> {
  const { codec } = scope;
  const take = operation(Code.getDelete, [key], { schemaTag: guard ? undefined : codec.version.tag });
  // The delete removes a stale value and voids a running load. `ifAbsent` keeps it from removing what `take` has left.
  const steps = [metadataOf(key), take, ifAbsent(key), ofKey(Code.delete, key)] as const;
  const decode = ([found, value]: readonly [
    ResultOf<"find">,
    ResultOf<"getDelete">,
    ...Result[],
  ]): Pulled<V> => {
    if (isFailure(value)) throw wrongTypeError();
    if (value === null) codec.version.refuseOtherState(foundOf(succeeded(found)), "pull", name);
    const isMissing = value === null || scope.foundOf(succeeded(found)) === undefined;
    return { value: isMissing ? undefined : codec.decode(value, name) };
  };
  if (guard === undefined) return scope.execute(atomicBatchOf(steps), decode, call);
  return scope.execute(
    atomicBatchOf([guard, ...steps]),
    ([holds, ...results]) => (holds === 1 ? decode(results) : undefined),
    call,
  );
}

function metadataOf(key: Buffer): OperationOf<"find"> {
  return operation(Code.find, [key], { flags: FindFlag.withoutValue });
}

function ifAbsent(key: Buffer): OperationOf<"guard"> {
  return operation(Code.guard, [key], { versions: [0] });
}

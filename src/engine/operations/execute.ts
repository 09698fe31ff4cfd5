/**
 * Executes a request (one operation or an atomic batch) on a partition, and checks beforehand whether it
 * exceeds the limits.
 */

import { messageOf } from "../../base/errors.ts";
import { payloadSizeBytesMax } from "../../peers/framing/frames.ts";
import { isBackedKey } from "../../storage/databases.ts";
import type { PartitionStore } from "../../storage/partition-store.ts";
import { type Key, Span, spanEquals } from "../../storage/span.ts";
import { Kind } from "../../telemetry/metrics/operations.ts";
import { At } from "../arguments/fields.ts";
import { fragmentsOf, headUnder, isReserved } from "../keyspace/fragments.ts";
import type { Keyspace } from "../keyspace/keyspace.ts";
import {
  type AtomicBatch,
  atomicBatchCode,
  Code,
  type Operation,
  type Request,
} from "../keyspace/operation.ts";
import { Savepoint } from "../keyspace/rollback.ts";
import { detached, type Failure, isOverLimit, type Result } from "../results/result.ts";
import { mayWriteBacked } from "./backed.ts";
import { headerBytes, Lengths } from "./cost.ts";
import { operationTable } from "./table.ts";
import { isExistenceCheck, PutFlag } from "./types/entries.ts";
import { withoutWindow } from "./windows.ts";

const noKeys: readonly Key[] = [];
const mib = 1024 * 1024;
/** Space reserved in a message apart from a batch's changes and results: headers, a key and the trace context. */
const otherBytesMax = 192 * 1024;

/** The most that one atomic batch may write and return: 64 MiB, capped by the size of a peer message. */
export const atomicBatchSizeBytesMax: number = Math.min(64 * mib, payloadSizeBytesMax - otherBytesMax);

/**
 * An atomic batch blocks the event loop for a few microseconds per operation: about 16 ms at this limit, and
 * more before JIT warm-up.
 */
export const atomicBatchOperationsMax = 4_096;
/** Removing this many fragments takes as long as one operation. */
const fragmentsPerOperation = 8;
const reserved: Failure = { failure: "ERR this key prefix is reserved for internal use" };
/** One floating-point increment takes as long as this many other operations. */
const operationsPerSum = 16;

export function partsOf(request: Request): readonly Operation[] {
  return request.code === atomicBatchCode ? request.parts : [request];
}

/** The keys that an atomic batch has besides `request.keys[0]`. Some may be repeated. */
export function furtherKeysOf(request: Request): readonly Key[] {
  if (request.code !== atomicBatchCode) return noKeys;
  let further: Key[] | undefined;
  let last = request.keys[0]!;
  for (const { keys } of request.parts) {
    for (const key of keys) {
      if (key === last || spanEquals(key, last.bytes, last.from, last.to)) continue;
      further ??= [];
      further.push(key);
      last = key;
    }
  }
  return further ?? noKeys;
}

/** The number of operations that the request counts as. A batch that has a `kind` counts once per key. */
export function keyCountOf(request: Request): number {
  return request.code === atomicBatchCode && request.kind !== undefined
    ? 1 + furtherKeysOf(request).length
    : 1;
}

/** The kind that the request is counted as in metrics. */
export function kindOf(request: Request): Kind {
  if (request.code === Code.put && (request.flags & PutFlag.ifValue) !== 0) return Kind.compareAndSet;
  if (isExistenceCheck(request)) return Kind.has;
  if (request.code !== atomicBatchCode) return operationTable[request.code]?.kind ?? Kind.run;
  const { kind = Kind.run, parts } = request;
  return parts[0]?.code === Code.openWindow ? kindOf(parts.at(-1)!) : kind;
}

/** Whether the request may change something. */
export function mayChange(request: Request): boolean {
  if (request.code === atomicBatchCode) return request.parts.some(mayChange);
  return operationTable[request.code]?.may !== "read";
}

/** Like {@link mayChange}, but false for a load, which changes no value until its result is stored. */
export function changesValue(request: Request): boolean {
  return request.code !== Code.load && mayChange(request);
}

/** Whether the request may need memory. */
export function mayAdd(request: Request): boolean {
  if (request.code === atomicBatchCode) return request.parts.some(mayAdd);
  return operationTable[request.code]?.may === "add";
}

/** The result is valid until the next request. The result of an atomic batch is a list. */
export function execute(keyspace: Keyspace, request: Request): Result {
  return request.code === atomicBatchCode
    ? executeAtomicBatch(keyspace, request)
    : executeOne(keyspace, request);
}

function executeOne(keyspace: Keyspace, operation: Operation): Result {
  const { keys } = operation;
  for (let i = 0; i < keys.length; i++) {
    if (isReserved(keys[i]!)) return reserved;
    if (isBackedKey(keys[i]!) && mayChange(operation) && !mayWriteBacked(operation)) return reserved;
  }
  keyspace.by = operation;
  return operationTable[operation.code]!.execute(keyspace, operation);
}

/**
 * Returns each operation's result. As in Redis, a failed operation changes nothing and later ones still
 * execute. A failed `guard` or an exhausted `limit` ends the batch.
 */
function executeAtomicBatch(keyspace: Keyspace, batch: AtomicBatch): Result[] {
  const results: Result[] = [];
  const isReadOnly = !mayChange(batch);
  const savepoint = batch.parts[0]?.code === Code.atomic ? new Savepoint(keyspace) : undefined;
  let leftBytes = Number.POSITIVE_INFINITY;
  for (const part of batch.parts) {
    if (part.code === Code.limit) leftBytes = part.numbers[At.limit.sizeBytes]!;
    else if (leftBytes !== Number.POSITIVE_INFINITY) {
      leftBytes -= costOf([part], keyspace.store, keyspace.nowMs);
      if (leftBytes < 0) break;
    }
    let result: Result;
    try {
      result = executeOne(keyspace, part);
    } catch (error) {
      result = { failure: `ERR ${messageOf(error)}` };
    }
    if (savepoint !== undefined && isOverLimit(result) && savepoint.rollBack()) return [0, result];
    // In a read-only batch the bytes don't move, so only the span, which is reused, must be copied.
    // A gathered value must stay marked as `isOwn`, or its reader wouldn't free it.
    if (isReadOnly && result instanceof Span && !result.isOwn)
      results.push(new Span().of(result.bytes, result.from, result.to));
    else results.push(detached(result));
    if (part.code === Code.guard && result !== 1) break;
    if (part.code === Code.logRestore && result === 0) break;
  }
  savepoint?.release();
  return results;
}

/**
 * Whether the request has at most {@link atomicBatchOperationsMax} operations, and writes and returns at most
 * {@link atomicBatchSizeBytesMax}. This is checked in advance because a request can't stop halfway, its changes are
 * replicated as one write, and its results return in one reply.
 */
export function fits(request: Request, store: PartitionStore, nowMs: number): boolean {
  // The common case: one value is read or written.
  if (request.code !== atomicBatchCode && request.keys.length <= 1) return true;
  const parts = partsOf(withoutWindow(request));
  // One operation has the same limits whether it is local, routed or under a lock.
  const markers = Number(parts[0]?.code === Code.token) + Number(parts.at(-1)?.code === Code.label);
  if (parts.length === markers + 1 && parts.at(-1)!.keys.length <= 1) return true;
  let count = 0;
  for (const { code, keys } of parts) {
    if (code === Code.token || code === Code.atomic) continue;
    count +=
      code === Code.addFloat || code === Code.hashAddFloat ? operationsPerSum : Math.max(keys.length, 1);
    if (code === Code.delete) {
      for (const key of keys) {
        const head = headUnder(store, key);
        if (head !== undefined) count += fragmentsOf(head) / fragmentsPerOperation;
      }
    }
    if (count > atomicBatchOperationsMax) return false;
  }
  return costOf(parts, store, nowMs) <= atomicBatchSizeBytesMax;
}

/** An upper bound in bytes. Counting stops above {@link atomicBatchSizeBytesMax} or at a `limit` operation. */
export function costOf(parts: readonly Operation[], store: PartitionStore, nowMs: number): number {
  const lengths = new Lengths(store, nowMs);
  let sizeBytes = 0;
  for (const part of parts) {
    if (part.code === Code.limit) return sizeBytes + part.numbers[At.limit.sizeBytes]!;
    sizeBytes += headerBytes + (operationTable[part.code]?.cost(lengths, part) ?? 0);
    if (sizeBytes > atomicBatchSizeBytesMax) break;
    if (part.code !== Code.setBitFields && mayChange(part)) lengths.hasOnlySetBits = false;
  }
  return sizeBytes;
}

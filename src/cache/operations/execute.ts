/** Carries out what a partition was given, one operation or a run of them, and says beforehand whether that is too much. */

import { messageOf } from "../../base/errors.ts";
import { payloadSizeBytesMax } from "../../peers/frames.ts";
import type { PartitionStore } from "../../storage/partition-store.ts";
import { Span } from "../../storage/span.ts";
import { Kind } from "../../telemetry/metrics/operations.ts";
import { fragmentsOf, headUnder, isReserved } from "../keyspace/fragments.ts";
import type { Keyspace } from "../keyspace/keyspace.ts";
import { Code, type Operation, type Request, type Run, runCode } from "../keyspace/operation.ts";
import { type Failure, isOverLimit, kept, type Result } from "../keyspace/result.ts";
import { Savepoint } from "../keyspace/rollback.ts";
import { headerBytes, Lengths } from "./cost.ts";
import { table } from "./table.ts";

const mib = 1024 * 1024;
/** What a message may have beside a run's changes and results: its headers, a key and the context of a trace. */
const otherBytesMax = 192 * 1024;

/** What one run may write and answer: 64 MiB, as far as a message between nodes can carry it. */
export const runSizeBytesMax: number = Math.min(64 * mib, payloadSizeBytesMax - otherBytesMax);

/** A run takes a few microseconds for each of its operations, and nothing else goes on meanwhile: about 16 ms, more until the code is warm. */
export const runOperationsMax = 4_096;
/** So many fragments are removed in the time of one operation. */
const fragmentsPerOperation = 8;
const reserved: Failure = { failure: "ERR this key prefix is reserved for internal use" };
/** So many of the others take as long as one sum of numbers with fractions. */
const operationsPerSum = 16;

export function partsOf(request: Request): readonly Operation[] {
  return request.code === runCode ? request.parts : [request];
}

/** How the request is counted. */
export function kindOf(request: Request): Kind {
  return request.code === runCode ? (request.kind ?? Kind.run) : (table[request.code]?.kind ?? Kind.run);
}

/** Whether the request may change something. */
export function mayChange(request: Request): boolean {
  if (request.code === runCode) return request.parts.some(mayChange);
  return table[request.code]?.may !== "read";
}

/** Whether the request may need memory. */
export function mayAdd(request: Request): boolean {
  if (request.code === runCode) return request.parts.some(mayAdd);
  return table[request.code]?.may === "add";
}

/** Carries it out. Its result is valid until the next request; a run's is a list. */
export function execute(space: Keyspace, request: Request): Result {
  return request.code === runCode ? executeRun(space, request) : executeOne(space, request);
}

function executeOne(space: Keyspace, operation: Operation): Result {
  const { keys } = operation;
  for (let i = 0; i < keys.length; i++) if (isReserved(keys[i]!)) return reserved;
  space.by = operation;
  return table[operation.code]!.execute(space, operation);
}

/**
 * The result of each operation. One that fails changes nothing, and those after it are carried out, as in Redis; a `guard` that fails ends
 * the run, and so does a `limit` that is reached.
 */
function executeRun(space: Keyspace, run: Run): Result[] {
  const results: Result[] = [];
  const isStill = !mayChange(run);
  const savepoint = run.parts[0]?.code === Code.atomic ? new Savepoint(space) : undefined;
  let leftBytes = Number.POSITIVE_INFINITY;
  for (const part of run.parts) {
    if (part.code === Code.limit) leftBytes = part.numbers[0]!;
    else if (leftBytes !== Number.POSITIVE_INFINITY) {
      leftBytes -= costOf([part], space.store, space.nowMs);
      if (leftBytes < 0) break;
    }
    let result: Result;
    try {
      result = executeOne(space, part);
    } catch (error) {
      result = { failure: `ERR ${messageOf(error)}` };
    }
    if (savepoint !== undefined && isOverLimit(result) && savepoint.rollBack()) return [0, result];
    // What is only read stays where it is; the span that names it is used again.
    if (isStill && result instanceof Span) results.push(new Span().of(result.bytes, result.from, result.to));
    else results.push(kept(result));
    if (part.code === Code.guard && result !== 1) break;
    if (part.code === Code.logRestore && result === 0) break;
  }
  savepoint?.release();
  return results;
}

/**
 * Whether the request has no more than {@link runOperationsMax} operations, and writes and answers no more than
 * {@link runSizeBytesMax}: it can't end half-way, all its changes go to the backups as one write, and its results back in one answer.
 */
export function fits(request: Request, store: PartitionStore, nowMs: number): boolean {
  // Nearly always: one value in or out.
  if (request.code !== runCode && request.keys.length <= 1) return true;
  const parts = partsOf(request);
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
    if (count > runOperationsMax) return false;
  }
  return costOf(parts, store, nowMs) <= runSizeBytesMax;
}

/** In bytes, at most; counted no further than {@link runSizeBytesMax}, and up to a limit. */
export function costOf(parts: readonly Operation[], store: PartitionStore, nowMs: number): number {
  const lengths = new Lengths(store, nowMs);
  let sizeBytes = 0;
  for (const part of parts) {
    if (part.code === Code.limit) return sizeBytes + part.numbers[0]!;
    sizeBytes += headerBytes + (table[part.code]?.cost(lengths, part) ?? 0);
    if (sizeBytes > runSizeBytesMax) break;
    if (part.code !== Code.setBitFields && mayChange(part)) lengths.hasOnlySetBits = false;
  }
  return sizeBytes;
}

/** Counts calls in the window of a rate-limit counter. The window ends when the counter expires. */

import { isCounter } from "../../../storage/extension.ts";
import type { Key } from "../../../storage/span.ts";
import { At } from "../../arguments/fields.ts";
import { fromNow, ttlMsAt } from "../../keyspace/expiry.ts";
import type { Keyspace } from "../../keyspace/keyspace.ts";
import { Code, type Operation, operation } from "../../keyspace/operation.ts";
import type { Result } from "../../keyspace/result.ts";
import { put, putOf } from "./entries.ts";
import { expire } from "./keys.ts";
import { add, type Execute } from "./strings.ts";

/** Calls that a process has answered without the owner. They count only in their own window. */
export interface Report {
  readonly calls: number;
  readonly windowId: number;
}

/**
 * Calls that a process has allowed before it knew of a window. They count if they were made in the open window. If there is
 * none, one starts at the first of them that precedes neither `startAgeMs` nor the end of the previous window.
 */
export interface EarlyReport {
  readonly windowMs: number;
  readonly startAgeMs: number;
  /** Oldest first. */
  readonly agesMs: readonly number[];
}

export interface WindowCount {
  /** The count, or a failure. Null if there was only a report, and its window has ended. */
  readonly sum: Result;
  readonly ttlMs: number;
  /** The counter's expiry on its partition's clock. */
  readonly windowId: number;
  /** Whether the report's window still existed. */
  readonly isSameWindow: boolean;
  /** How many of the early calls were counted. */
  readonly earlyCalls: number;
}

const zero = Buffer.from("0");

/** Counts the reports and, unless `expiry` is 0, one more call, which starts a window with that expiry if there is none. */
export function countOf(key: Uint8Array, expiry: number, report?: Report, early?: EarlyReport): Operation {
  return operation(Code.countCalls, [key], {
    expiry,
    calls: report?.calls ?? 0,
    windowId: report?.windowId ?? -1,
    windowMs: early?.windowMs,
    startAgeMs: early?.startAgeMs,
    agesMs: early?.agesMs ?? [],
  });
}

export function windowCountOf(result: Result): WindowCount {
  const [sum, ttlMs, windowId, isSameWindow, earlyCalls = 0] = result as readonly [
    Result,
    number,
    number,
    number,
    number?,
  ];
  return { sum, ttlMs, windowId, isSameWindow: isSameWindow === 1, earlyCalls };
}

/**
 * {@link countOf} builds the operation, and {@link windowCountOf} decodes its result.
 *
 * After an early report, even an empty one, the counter stays as a stale entry for another window length. Otherwise early
 * calls could start a window that overlaps it, and each process could gain a subject another limit.
 */
export const countCalls: Execute = (space, { keys, numbers }) => {
  const key = keys[0]!;
  const callExpiry = numbers[At.countCalls.expiry]!;
  const reported = numbers[At.countCalls.calls]!;
  const windowId = numbers[At.countCalls.windowId]!;
  const windowMs = numbers[At.countCalls.windowMs] ?? 0;
  const found = space.peek(key);
  const foundId = found?.expiresAtMs;
  const isSameWindow = foundId === windowId;
  const agesMs = earlyAgesIn(space, key, numbers);
  if (callExpiry === 0 && !isSameWindow && agesMs.length === 0) return [null, 0, 0, 0];
  const calls = (isSameWindow ? reported : 0) + agesMs.length + (callExpiry === 0 ? 0 : 1);
  const expiry = agesMs.length === 0 ? callExpiry : fromNow(windowMs - agesMs[0]!);
  const store = (value: Buffer, expiry: number): Result =>
    step(space, put, putOf(key.buffer, value, { expiry, staleMs: windowMs, isCounter: true }));
  if (found === undefined) store(zero, expiry);
  else if (isCounter(found.flags) && !found.isOpaque && found.staleMs < windowMs)
    store(found.stored, found.expiresAtMs);
  const sum = step(space, add, { code: Code.add, keys, values: [], numbers: [calls], flags: 0 });
  // Another command has stored the counter without an expiry.
  if (foundId === 0) step(space, expire, operation(Code.expire, [key.buffer], { expiry }));
  const expiresAtMs = space.peek(key)?.expiresAtMs ?? 0;
  const result = [sum, ttlMsAt(expiresAtMs, space.nowMs), expiresAtMs, Number(isSameWindow)];
  return agesMs.length === 0 ? result : [...result, agesMs.length];
};

/** The ages of the early calls that count. See {@link EarlyReport}. */
function earlyAgesIn(space: Keyspace, key: Key, numbers: readonly number[]): number[] {
  const agesMs = numbers.slice(At.countCalls.agesMs);
  if (agesMs.length === 0) return agesMs;
  const windowMs = numbers[At.countCalls.windowMs]!;
  const startAgeMs = numbers[At.countCalls.startAgeMs]!;
  const sinceEndMs = Math.floor(space.nowMs) - (space.peekAny(key)?.expiresAtMs ?? 0);
  const ageMsMax = sinceEndMs < 0 ? sinceEndMs + windowMs : Math.min(sinceEndMs, startAgeMs);
  return agesMs.filter((ageMs) => ageMs <= ageMsMax && ageMs < windowMs);
}

/** Keyspace notifications name each step, as they do for the parts of an atomic batch. */
function step(space: Keyspace, execute: Execute, part: Operation): Result {
  space.by = part;
  return execute(space, part);
}

/** Counts calls in the window of a rate-limit counter. The window ends when the counter expires. */

import { isCounter } from "../../../storage/extension.ts";
import { integerBytesMax } from "../../../storage/integer.ts";
import { At } from "../../arguments/fields.ts";
import type { Entry } from "../../keyspace/entry.ts";
import { fromNow, ttlMsAt } from "../../keyspace/expiry.ts";
import type { Keyspace } from "../../keyspace/keyspace.ts";
import type { Name, OperationOf, ResultOf } from "../../keyspace/operation.ts";
import { Code, type Operation, operation } from "../../keyspace/operation.ts";
import type { Result } from "../../results/result.ts";
import type { CountTuple } from "../../results/tuples.ts";
import { countTuple } from "../../results/tuples.ts";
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

/** A call that counts only if the count then stays within the limit. */
export interface Charge {
  readonly cost: number;
  readonly limit: number;
}

export interface WindowCount {
  /** The count, or a failure. Null if no window is open, and there was nothing to count. */
  readonly sum: ResultOf<"add"> | null;
  readonly ttlMs: number;
  /** The counter's expiry on its partition's clock. */
  readonly windowId: number;
  /** Whether the report's window still existed. */
  readonly isSameWindow: boolean;
  /** How many of the early calls were counted. */
  readonly earlyCalls: number;
  /** The {@link Charge} would have exceeded the limit, so `sum` lacks it. */
  readonly isDenied: boolean;
}

const zero = Buffer.from("0");
const noWindow = countTuple.encode({ sum: null, ttlMs: 0, windowId: 0, isSameWindow: 0 });

/**
 * Counts the reports and, unless `expiry` is 0, one more call, which starts a window with that expiry if there is none.
 * Without a `charge`, that call costs 1 and always counts.
 */
export function countOf(
  key: Uint8Array,
  expiry: number,
  report?: Report,
  early?: EarlyReport,
  charge?: Charge,
): OperationOf<"countCalls"> {
  const { calls = 0, windowId = -1 } = report ?? {};
  const { windowMs, startAgeMs, agesMs = [] } = early ?? {};
  const reported = { expiry, calls, windowId, windowMs, startAgeMs, agesMs };
  if (charge === undefined) return operation(Code.countCalls, [key], reported);
  const { cost, limit } = charge;
  return operation(Code.countAllowed, [key], {
    ...reported,
    windowMs: windowMs ?? 0,
    startAgeMs: startAgeMs ?? 0,
    cost,
    limit,
  });
}

export function windowCountOf(result: CountTuple): WindowCount {
  const { sum, ttlMs, windowId, isSameWindow, earlyCalls = 0, isDenied } = countTuple.decode(result);
  return { sum, ttlMs, windowId, isSameWindow: isSameWindow === 1, earlyCalls, isDenied: isDenied === 1 };
}

/**
 * {@link countOf} builds the operation, and {@link windowCountOf} decodes its result.
 *
 * After an early report, even an empty one, the counter stays as a stale entry for another window length. Otherwise early
 * calls could start a window that overlaps it, and each process could gain a subject another limit.
 */
export const countCalls: Execute<"countCalls"> = (keyspace, request) => {
  const { keys, numbers } = request;
  const key = keys[0]!;
  const callExpiry = numbers[At.countCalls.expiry]!;
  const windowMs = numbers[At.countCalls.windowMs] ?? 0;
  const found = keyspace.peek(key);
  const foundId = found?.expiresAtMs;
  const isSameWindow = foundId === numbers[At.countCalls.windowId];
  const agesMs = earlyAgesIn(keyspace, request);
  if (callExpiry === 0 && !isSameWindow && agesMs.length === 0) return noWindow;
  const reported = (isSameWindow ? numbers[At.countCalls.calls]! : 0) + agesMs.length;
  const { cost, limit } = chargeIn(request);
  const before = found === undefined ? 0 : countIn(found);
  const isDenied = before + reported + cost > limit;
  const calls = isDenied ? reported : reported + cost;
  const hasDetails = agesMs.length > 0 || isDenied;
  const resultOf = (sum: WindowCount["sum"], expiresAtMs = 0): CountTuple =>
    countTuple.encode({
      sum,
      ttlMs: ttlMsAt(expiresAtMs, keyspace.nowMs),
      windowId: expiresAtMs,
      isSameWindow: Number(isSameWindow),
      earlyCalls: hasDetails ? agesMs.length : undefined,
      isDenied: hasDetails ? Number(isDenied) : undefined,
    });
  // A denied call writes nothing, so a flood of them isn't replicated. It still protects its counter from eviction.
  if (isDenied) keyspace.store.access.useHash(keyspace.hash(key));
  if (isDenied && calls === 0 && foundId !== 0) return resultOf(found === undefined ? null : before, foundId);
  const expiry = agesMs.length === 0 ? callExpiry : fromNow(windowMs - agesMs[0]!);
  const store = (value: Buffer, expiry: number): Result =>
    step(keyspace, put, putOf(key.buffer, value, { expiry, staleMs: windowMs, isCounter: true }));
  if (found === undefined) store(zero, expiry);
  else if (isCounter(found.flags) && !found.isOpaque && found.staleMs < windowMs)
    store(found.stored, found.expiresAtMs);
  const sum = step(keyspace, add, { code: Code.add, keys, values: [], numbers: [calls], flags: 0 });
  // Another command has stored the counter without an expiry.
  if (foundId === 0) step(keyspace, expire, operation(Code.expire, [key.buffer], { expiry }));
  return resultOf(sum, keyspace.peek(key)?.expiresAtMs);
};

function chargeIn({ code, numbers }: Operation): Charge {
  if (code === Code.countAllowed)
    return { cost: numbers[At.countAllowed.cost]!, limit: numbers[At.countAllowed.limit]! };
  return { cost: numbers[At.countCalls.expiry] === 0 ? 0 : 1, limit: Infinity };
}

/** NaN unless the entry is a number, so that `add` reports the failure. */
function countIn(entry: Entry): number {
  return entry.isOpaque || entry.storedBytes > integerBytesMax
    ? Number.NaN
    : Number(entry.stored.toString("latin1"));
}

/** The ages of the early calls that count. See {@link EarlyReport}. */
function earlyAgesIn(keyspace: Keyspace, { code, keys, numbers }: Operation): number[] {
  const agesMs = numbers.slice(code === Code.countAllowed ? At.countAllowed.agesMs : At.countCalls.agesMs);
  if (agesMs.length === 0) return agesMs;
  const windowMs = numbers[At.countCalls.windowMs]!;
  const startAgeMs = numbers[At.countCalls.startAgeMs]!;
  const sinceEndMs = Math.floor(keyspace.nowMs) - (keyspace.peekAny(keys[0]!)?.expiresAtMs ?? 0);
  const ageMsMax = sinceEndMs < 0 ? sinceEndMs + windowMs : Math.min(sinceEndMs, startAgeMs);
  return agesMs.filter((ageMs) => ageMs <= ageMsMax && ageMs < windowMs);
}

/** Keyspace notifications name each step, as they do for the parts of an atomic batch. */
function step<N extends Name>(keyspace: Keyspace, execute: Execute<N>, part: Operation): ResultOf<N> {
  keyspace.by = part;
  return execute(keyspace, part);
}

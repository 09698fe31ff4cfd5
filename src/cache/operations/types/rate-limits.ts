/** Counts calls in the window of a rate-limit counter. The window ends when the counter expires. */
import { ttlMsAt } from "../../keyspace/expiry.ts";
import type { Keyspace } from "../../keyspace/keyspace.ts";
import { Code, type Operation, operation } from "../../keyspace/operation.ts";
import type { Result } from "../../keyspace/result.ts";
import { put, putOf } from "./entries.ts";
import { expire } from "./keys.ts";
import { add, type Execute } from "./strings.ts";

/** Until all members know {@link countCalls}, rate limits are exact, and each call is an atomic batch. */
export const countCallsLevel = 6;

/** Calls that a process has answered without the owner. They count only in their own window. */
export interface Report {
  readonly calls: number;
  readonly windowId: number;
}

export interface WindowCount {
  /** The count, or a failure. Null if there was only a report, and its window has ended. */
  readonly sum: Result;
  readonly ttlMs: number;
  /** The counter's expiry on its partition's clock. */
  readonly windowId: number;
  /** Whether the report's window still existed. */
  readonly isSameWindow: boolean;
}

const zero = Buffer.from("0");

/** Counts the report and, unless `expiry` is 0, one more call, which starts a window with that expiry if there is none. */
export function countOf(key: Uint8Array, expiry: number, report?: Report): Operation {
  return operation(Code.countCalls, [key], { numbers: [expiry, report?.calls ?? 0, report?.windowId ?? -1] });
}

export function windowCountOf(result: Result): WindowCount {
  const [sum, ttlMs, windowId, isSameWindow] = result as readonly [Result, number, number, number];
  return { sum, ttlMs, windowId, isSameWindow: isSameWindow === 1 };
}

/** {@link countOf} builds the operation, and {@link windowCountOf} decodes its result. */
export const countCalls: Execute = (space, { keys, numbers }) => {
  const key = keys[0]!;
  const [expiry, reported, windowId] = numbers as readonly [number, number, number];
  const foundId = space.peek(key)?.expiresAtMs;
  const isSameWindow = foundId === windowId;
  if (expiry === 0 && !isSameWindow) return [null, 0, 0, 0];
  const calls = (isSameWindow ? reported : 0) + (expiry === 0 ? 0 : 1);
  if (foundId === undefined) step(space, put, putOf(key.buffer, zero, { expiry, isCounter: true }));
  const sum = step(space, add, { code: Code.add, keys, values: [], numbers: [calls], flags: 0 });
  // Another command has stored the counter without an expiry.
  if (foundId === 0) step(space, expire, operation(Code.expire, [key.buffer], { numbers: [expiry] }));
  const expiresAtMs = space.peek(key)?.expiresAtMs ?? 0;
  return [sum, ttlMsAt(expiresAtMs, space.nowMs), expiresAtMs, Number(isSameWindow)];
};

/** Keyspace notifications name each step, as they do for the parts of an atomic batch. */
function step(space: Keyspace, execute: Execute, part: Operation): Result {
  space.by = part;
  return execute(space, part);
}

/** A moving window, stored as a list of request timestamps in seconds, newest first. */
import { Type } from "../../../storage/extension.ts";
import { Span } from "../../../storage/span.ts";
import { Code } from "../../keyspace/operation.ts";
import { PackedCursor } from "../../keyspace/packed.ts";
import { limitPrefix, type Result } from "../../results/result.ts";
import { listPush, listRange, listTrim } from "../types/lists.ts";
import { type Handler, parseNumber } from "./script.ts";
import { bytesOf, type ScriptKey, secondMs } from "./script-key.ts";

/** Bounds the work of one call: each unit of a request's cost is a list element. */
const amountMax = 4_096;
/** Lua 5.1 converts numbers to text with `%.14g`. */
const luaDigits = 14;

/** The requests within the window; undefined if there are none. */
type Usage = { readonly oldest: number; readonly count: number } | undefined;
type Search = (log: ScriptKey, since: number, limit: number) => Usage;

/** Yields NaN for an element that is not a number. */
function* timestamps(log: ScriptKey, first: number, last: number): Generator<number, undefined> {
  const members = new PackedCursor(
    Type.list,
    log.execute("read", listRange, Code.listRange, { first, last }),
  );
  const element = new Span();
  while (members.next()) {
    yield parseNumber(element.of(members.bytes, members.nameFrom, members.nameTo).latin1);
  }
}

function isRecent(log: ScriptKey, timestamp: number, since: number): boolean {
  if (Number.isNaN(timestamp)) throw log.error("parse", "attempt to compare number with nil");
  return timestamp >= since;
}

/** Replies 1 and logs the request if `amount` more entries fit in the window, otherwise nil. */
export const logRequest: Handler = (call) => {
  const [now, seconds] = [call.number("now"), call.integer("ttl")];
  const [limit, amount] = [call.integer("limit"), call.integer("amount")];
  if (amount > limit) return null;
  const log = call.key();
  // The new entries may only displace entries that have left the window.
  const [displaced] = timestamps(log, limit - amount, limit - amount);
  if (displaced !== undefined && isRecent(log, displaced, now - seconds)) return null;
  if (amount > amountMax)
    throw log.error("update", `${limitPrefix}the cost of a request exceeds ${amountMax}`);
  if (amount > 0)
    log.execute("update", listPush, Code.listPush, {
      elements: new Array<Span>(amount).fill(bytesOf(String(now))),
    });
  log.execute("update", listTrim, Code.listTrim, { first: 0, last: limit - 1 });
  log.expire(seconds, secondMs);
  return 1;
};

/** Reads O(log limit) of the first `limit` entries. An element that is not a number counts as outside the window. */
export const binarySearch: Search = (log, since, limit) => {
  let usage: Usage;
  let [from, end] = [0, limit];
  while (from < end) {
    const middle = from + Math.floor((end - from - 1) / 2);
    const [oldest = Number.NaN] = timestamps(log, middle, middle);
    if (Number.isNaN(oldest) || oldest < since) end = middle;
    else {
      from = middle + 1;
      usage = { oldest, count: from };
    }
  }
  return usage;
};

/** Counts up to `limit + 1` entries. Its result also differs from a binary search if clock skew has left the log unsorted. */
export const linearSearch: Search = (log, since, limit) => {
  let [oldest, count] = [Number.POSITIVE_INFINITY, 0];
  for (const timestamp of timestamps(log, 0, limit)) {
    if (!isRecent(log, timestamp, since)) break;
    oldest = Math.min(oldest, timestamp);
    count++;
  }
  return count === 0 ? undefined : { oldest, count };
};

export function oldestAsText(usage: Usage): Result {
  return usage === undefined
    ? null
    : [bytesOf(String(Number(usage.oldest.toPrecision(luaDigits)))), usage.count];
}

export function oldestAsInteger(usage: Usage): Result {
  return usage === undefined ? [] : [Math.trunc(usage.oldest), usage.count];
}

export function countRequests(search: Search, reply: (usage: Usage) => Result): Handler {
  return (call) => reply(search(call.key(), call.number("since"), call.integer("limit")));
}

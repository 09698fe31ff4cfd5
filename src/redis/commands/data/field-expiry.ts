/** HEXPIRE and related commands: expiry of hash fields, as in Redis 7.4. */

import { Code, operation } from "../../../engine/keyspace/operation.ts";
import { fieldExpiriesOf, persists } from "../../../engine/operations/types/field-expiry.ts";
import { asTime, ExpireFlag } from "../../../engine/operations/types/keys.ts";
import { Type } from "../../../storage/extension.ts";
import { integerOf } from "../../../storage/integer.ts";
import { defineCommands } from "../../execution/command-definition.ts";
import type { Plan } from "../../execution/plan.ts";
import { type Planner, planOfOne } from "../../execution/reply-plan.ts";
import { keyAt } from "../../registry/command-metadata.ts";
import { expiryOf, notAnInteger, wordOf } from "../../resp/numbers.ts";
import { variadic } from "./chunked/chunked.ts";

/** The latest expiry that Redis accepts: about the year 4199. */
const expiresAtMsMax = 2n ** 46n - 1n;

const conditions: Readonly<Record<string, number>> = {
  NX: ExpireFlag.ifNone,
  XX: ExpireFlag.ifAny,
  GT: ExpireFlag.ifLater,
  LT: ExpireFlag.ifSooner,
};

/** Parses `FIELDS count field [field ...]` at index `at`. Returns the fields or an error message. */
export function fieldsAt(
  args: readonly Buffer[],
  at: number,
  wrongCount = "Number of fields must be a positive integer",
): readonly Buffer[] | string {
  if (wordOf(args[at]) !== "FIELDS") {
    return "ERR Mandatory argument FIELDS is missing or not at the right position";
  }
  const count = args[at + 1] === undefined ? undefined : integerOf(args[at + 1]!);
  if (count === undefined || count < 1n) return `ERR ${wrongCount}`;
  const fields = args.slice(at + 2);
  if (count !== BigInt(fields.length)) {
    return "ERR The `numfields` parameter must match the number of arguments";
  }
  return fields;
}

export type TimeForm = readonly [unitMs: 1 | 1_000, isFromNow: boolean];

/** Returns the expiry, encoded as in `engine/keyspace/expiry.ts`, or an error message. */
export function fieldExpiryOf(
  command: string,
  given: Buffer,
  [unitMs, isFromNow]: TimeForm,
  nowMs: number,
): number | string {
  const amount = integerOf(given);
  if (amount === undefined) return notAnInteger;
  if (amount < 0n) return "ERR invalid expire time, must be >= 0";
  const baseMs = isFromNow ? BigInt(Math.floor(nowMs)) : 0n;
  const invalid = `ERR invalid expire time in '${command}' command`;
  if (amount * BigInt(unitMs) > expiresAtMsMax - baseMs) return invalid;
  return expiryOf(amount, unitMs, isFromNow, nowMs) ?? invalid;
}

/** The error of a command that checks its key's type before its arguments. */
export function refusedOfHash(key: Buffer, error: string): Plan {
  return planOfOne(operation(Code.countMembers, [key], { flags: Type.hash }), (out) => out.error(error));
}

function expire(command: string, unitMs: 1 | 1_000, isFromNow: boolean): Planner {
  return (args, nowMs) => {
    const expiresAtMs = fieldExpiryOf(command, args[2]!, [unitMs, isFromNow], nowMs);
    if (typeof expiresAtMs === "string") return refusedOfHash(args[1]!, expiresAtMs);
    const flags = conditions[wordOf(args[3])] ?? 0;
    const wrongCount = "Parameter `numFields` should be greater than 0";
    const fields = fieldsAt(args, flags === 0 ? 3 : 4, wrongCount);
    if (typeof fields === "string") return refusedOfHash(args[1]!, fields);
    return planOfOne(operation(Code.hashExpire, [args[1]!], { expiry: expiresAtMs, flags, fields }));
  };
}

const persist: Planner = (args) => {
  const fields = fieldsAt(args, 2);
  if (typeof fields === "string") return refusedOfHash(args[1]!, fields);
  return planOfOne(operation(Code.hashExpire, [args[1]!], { expiry: 0, flags: persists, fields }));
};

/** Replies with the remaining TTLs or, if `isTime`, the expiry times, in units of `unitMs`, rounded up. */
function expiry(isTime: boolean, unitMs: 1 | 1_000): Planner {
  return (args) => {
    const fields = fieldsAt(args, 2);
    if (typeof fields === "string") return refusedOfHash(args[1]!, fields);
    const asked = fieldExpiriesOf(args[1]!, fields, isTime ? asTime : 0);
    return planOfOne(asked, (out, all) => {
      out.array(all.length);
      for (const ms of all) out.integer(ms < 0 ? ms : Math.ceil(ms / unitMs));
    });
  };
}

export const fieldExpiryCommands = defineCommands("hash", {
  hexpire: {
    summary: "Makes hash fields expire after a number of seconds",
    since: "7.4.0",
    arity: -6,
    flags: "write denyoom fast",
    categories: "write hash fast",
    keys: [keyAt(1, "RW update")],
    plan: expire("hexpire", 1_000, true),
  },
  hpexpire: {
    summary: "Makes hash fields expire after a number of milliseconds",
    since: "7.4.0",
    arity: -6,
    flags: "write denyoom fast",
    categories: "write hash fast",
    keys: [keyAt(1, "RW update")],
    plan: expire("hpexpire", 1, true),
  },
  hexpireat: {
    summary: "Makes hash fields expire at a Unix time in seconds",
    since: "7.4.0",
    arity: -6,
    flags: "write denyoom fast",
    categories: "write hash fast",
    keys: [keyAt(1, "RW update")],
    plan: expire("hexpireat", 1_000, false),
  },
  hpexpireat: {
    summary: "Makes hash fields expire at a Unix time in milliseconds",
    since: "7.4.0",
    arity: -6,
    flags: "write denyoom fast",
    categories: "write hash fast",
    keys: [keyAt(1, "RW update")],
    plan: expire("hpexpireat", 1, false),
  },
  hpersist: {
    summary: "Clears the TTL of hash fields",
    since: "7.4.0",
    arity: -5,
    flags: "write fast",
    categories: "write hash fast",
    keys: [keyAt(1, "RW update")],
    ...variadic(persist),
  },
  httl: {
    summary: "Reports the seconds left until hash fields expire",
    since: "7.4.0",
    arity: -5,
    flags: "readonly fast",
    categories: "read hash fast",
    keys: [keyAt(1, "RO access")],
    ...variadic(expiry(false, 1_000)),
  },
  hpttl: {
    summary: "Reports the milliseconds left until hash fields expire",
    since: "7.4.0",
    arity: -5,
    flags: "readonly fast",
    categories: "read hash fast",
    keys: [keyAt(1, "RO access")],
    ...variadic(expiry(false, 1)),
  },
  hexpiretime: {
    summary: "Reports when hash fields expire, as a Unix time in seconds",
    since: "7.4.0",
    arity: -5,
    flags: "readonly fast",
    categories: "read hash fast",
    keys: [keyAt(1, "RO access")],
    ...variadic(expiry(true, 1_000)),
  },
  hpexpiretime: {
    summary: "Reports when hash fields expire, as a Unix time in milliseconds",
    since: "7.4.0",
    arity: -5,
    flags: "readonly fast",
    categories: "read hash fast",
    keys: [keyAt(1, "RO access")],
    ...variadic(expiry(true, 1)),
  },
});

/** HEXPIRE and its kin: fields of hashes that expire, as in Redis 7.4. */

import { Code, operation } from "../../../cache/keyspace/operation.ts";
import { persists } from "../../../cache/operations/types/field-expiry.ts";
import { asTime, ExpireFlag } from "../../../cache/operations/types/keys.ts";
import { integerOf } from "../../../storage/integer.ts";
import { defineCommands } from "../../execution/command-definition.ts";
import { type Planner, planOfOne } from "../../execution/reply-plan.ts";
import { keyAt } from "../../registry/command-metadata.ts";
import { expiryOf, notAnInteger, wordOf } from "../../resp/numbers.ts";
import { variadic } from "./chunked/chunked.ts";

/** What Redis takes: about the year 4199. */
const expiresAtMsMax = 2n ** 46n - 1n;

const conditions: Readonly<Record<string, number>> = {
  NX: ExpireFlag.ifNone,
  XX: ExpireFlag.ifAny,
  GT: ExpireFlag.ifLater,
  LT: ExpireFlag.ifSooner,
};

/** The fields of `FIELDS count field [field ...]`, from `at` on; or an error's text. */
function fieldsAt(args: readonly Buffer[], at: number, wrongCount: string): readonly Buffer[] | string {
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

function expire(command: string, unitMs: 1 | 1_000, isFromNow: boolean): Planner {
  return (args, nowMs) => {
    const amount = integerOf(args[2]!);
    if (amount === undefined) return notAnInteger;
    if (amount < 0n) return "ERR invalid expire time, must be >= 0";
    const baseMs = isFromNow ? BigInt(Math.floor(nowMs)) : 0n;
    const invalid = `ERR invalid expire time in '${command}' command`;
    if (amount * BigInt(unitMs) > expiresAtMsMax - baseMs) return invalid;
    const expiresAtMs = expiryOf(amount, unitMs, isFromNow, nowMs);
    if (expiresAtMs === undefined) return invalid;
    const flags = conditions[wordOf(args[3])] ?? 0;
    const wrongCount = "Parameter `numFields` should be greater than 0";
    const fields = fieldsAt(args, flags === 0 ? 3 : 4, wrongCount);
    if (typeof fields === "string") return fields;
    return planOfOne(
      operation(Code.hashExpire, [args[1]!], { numbers: [expiresAtMs], flags, values: fields }),
    );
  };
}

const wrongCount = "Number of fields must be a positive integer";

const persist: Planner = (args) => {
  const fields = fieldsAt(args, 2, wrongCount);
  if (typeof fields === "string") return fields;
  const given = { numbers: [0], flags: persists, values: fields };
  return planOfOne(operation(Code.hashExpire, [args[1]!], given));
};

/** `unitMs`: what is left, or the time, is said in units of so much, rounded up. */
function expiry(isTime: boolean, unitMs: 1 | 1_000): Planner {
  return (args) => {
    const fields = fieldsAt(args, 2, wrongCount);
    if (typeof fields === "string") return fields;
    const asked = operation(Code.hashExpiry, [args[1]!], { flags: isTime ? asTime : 0, values: fields });
    return planOfOne(asked, (out, result) => {
      const all = result as readonly number[];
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
    summary: "Makes hash fields expire at a time in epoch seconds",
    since: "7.4.0",
    arity: -6,
    flags: "write denyoom fast",
    categories: "write hash fast",
    keys: [keyAt(1, "RW update")],
    plan: expire("hexpireat", 1_000, false),
  },
  hpexpireat: {
    summary: "Makes hash fields expire at a time in epoch milliseconds",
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
    summary: "Reports when hash fields expire, in epoch seconds",
    since: "7.4.0",
    arity: -5,
    flags: "readonly fast",
    categories: "read hash fast",
    keys: [keyAt(1, "RO access")],
    ...variadic(expiry(true, 1_000)),
  },
  hpexpiretime: {
    summary: "Reports when hash fields expire, in epoch milliseconds",
    since: "7.4.0",
    arity: -5,
    flags: "readonly fast",
    categories: "read hash fast",
    keys: [keyAt(1, "RO access")],
    ...variadic(expiry(true, 1)),
  },
});

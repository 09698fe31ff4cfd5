/** Commands on hashes. */

import { Code, operation } from "../../../engine/keyspace/operation.ts";
import { onlyIfNewField } from "../../../engine/operations/types/hashes.ts";
import { Type } from "../../../storage/extension.ts";
import { integerOf } from "../../../storage/integer.ts";
import { defineCommands } from "../../execution/command-definition.ts";
import { type Planner, planOfOne } from "../../execution/reply-plan.ts";
import { keyAt } from "../../registry/command-metadata.ts";
import { floatOf, notAFloat, notAnInteger } from "../../resp/numbers.ts";
import { chunked, variadic } from "./chunked/chunked.ts";
import { hashColumn } from "./chunked/hash-columns.ts";
import { samples } from "./chunked/selections.ts";
import { all, has, random, remove, scan, size } from "./collections.ts";

/** The key is followed by field-value pairs. */
function set(command: "hset" | "hmset"): Planner {
  return (args) => {
    if (args.length % 2 === 1) return `ERR wrong number of arguments for '${command}' command`;
    const hashSet = operation(Code.hashSet, [args[1]!], { pairs: args.slice(2) });
    if (command === "hset") return planOfOne(hashSet);
    return planOfOne(hashSet, (out) => out.ok());
  };
}

export const hashCommands = defineCommands("hash", {
  hset: {
    summary: "Writes hash fields and counts the new ones",
    since: "2.0.0",
    arity: -4,
    flags: "write denyoom fast",
    categories: "write hash fast",
    keys: [keyAt(1, "RW update")],
    ...variadic(set("hset")),
    decoder: { code: Code.hashSet, values: 2 },
  },
  hmset: {
    summary: "Like HSET, but replies OK",
    since: "2.0.0",
    arity: -4,
    flags: "write denyoom fast",
    categories: "write hash fast",
    keys: [keyAt(1, "RW update")],
    ...variadic(set("hmset")),
  },
  hsetnx: {
    summary: "Writes a hash field unless it is present",
    since: "2.0.0",
    arity: 4,
    flags: "write denyoom fast",
    categories: "write hash fast",
    keys: [keyAt(1, "RW insert")],
    plan: ([, key, field, value]) =>
      planOfOne(operation(Code.hashSet, [key!], { flags: onlyIfNewField, pairs: [field!, value!] })),
  },
  hget: {
    summary: "Reads one field of a hash",
    since: "2.0.0",
    arity: 3,
    flags: "readonly fast",
    categories: "read hash fast",
    keys: [keyAt(1, "RO access")],
    plan: ([, key, field]) => planOfOne(operation(Code.hashGet, [key!], { field: field! })),
    decoder: { code: Code.hashGet, values: 1 },
  },
  hmget: {
    summary: "Reads several fields of a hash",
    since: "2.0.0",
    arity: -3,
    flags: "readonly fast",
    categories: "read hash fast",
    keys: [keyAt(1, "RO access")],
    ...variadic(([, key, ...fields]) => planOfOne(operation(Code.hashGetEach, [key!], { fields }))),
  },
  hgetall: {
    summary: "Reads a whole hash",
    since: "2.0.0",
    arity: 2,
    flags: "readonly",
    categories: "read hash slow",
    tips: "nondeterministic_output_order",
    keys: [keyAt(1, "RO access")],
    ...all(Type.hash, "both", "map"),
  },
  hkeys: {
    summary: "Reads a hash's field names without their values",
    since: "2.0.0",
    arity: 2,
    flags: "readonly",
    categories: "read hash slow",
    tips: "nondeterministic_output_order",
    keys: [keyAt(1, "RO access")],
    ...chunked(all(Type.hash, "name").plan, hashColumn("name")),
  },
  hvals: {
    summary: "Reads a hash's values without their field names",
    since: "2.0.0",
    arity: 2,
    flags: "readonly",
    categories: "read hash slow",
    tips: "nondeterministic_output_order",
    keys: [keyAt(1, "RO access")],
    ...chunked(all(Type.hash, "value").plan, hashColumn("value")),
  },
  hdel: {
    summary: "Removes the named fields and counts those that existed",
    since: "2.0.0",
    arity: -3,
    flags: "write fast",
    categories: "write hash fast",
    keys: [keyAt(1, "RW delete")],
    ...variadic(remove(Type.hash)),
  },
  hexists: {
    summary: "Checks whether a hash has a field",
    since: "2.0.0",
    arity: 3,
    flags: "readonly fast",
    categories: "read hash fast",
    keys: [keyAt(1, "RO")],
    plan: has(Type.hash),
  },
  hlen: {
    summary: "Counts a hash's fields",
    since: "2.0.0",
    arity: 2,
    flags: "readonly fast",
    categories: "read hash fast",
    keys: [keyAt(1, "RO")],
    plan: size(Type.hash),
  },
  hstrlen: {
    summary: "Measures a hash field's value in bytes",
    since: "3.2.0",
    arity: 3,
    flags: "readonly fast",
    categories: "read hash fast",
    keys: [keyAt(1, "RO")],
    plan: ([, key, field]) =>
      planOfOne(operation(Code.hashLength, [key!], { field: field! }), (out, length) =>
        out.integer(length ?? 0),
      ),
  },
  hincrby: {
    summary: "Adds an integer to a counter in a hash",
    since: "2.0.0",
    arity: 4,
    flags: "write denyoom fast",
    categories: "write hash fast",
    keys: [keyAt(1, "RW access update")],
    plan: ([, key, field, by]) => {
      if (integerOf(by!) === undefined) return notAnInteger;
      return planOfOne(operation(Code.hashAdd, [key!], { field: field!, delta: by! }));
    },
  },
  hincrbyfloat: {
    summary: "Adds a decimal number to a counter in a hash",
    since: "2.6.0",
    arity: 4,
    flags: "write denyoom fast",
    categories: "write hash fast",
    keys: [keyAt(1, "RW access update")],
    plan: ([, key, field, by]) => {
      const delta = floatOf(by!);
      if (Number.isNaN(delta)) return notAFloat;
      if (!Number.isFinite(delta)) return "ERR value is NaN or Infinity";
      return planOfOne(operation(Code.hashAddFloat, [key!], { field: field!, delta: by! }));
    },
  },
  hscan: {
    summary: "Pages through a hash with a cursor",
    since: "2.8.0",
    arity: -3,
    flags: "readonly",
    categories: "read hash slow",
    tips: "nondeterministic_output",
    keys: [keyAt(1, "RO access")],
    plan: scan(Type.hash),
  },
  hrandfield: {
    summary: "Samples a hash's fields at random",
    since: "6.2.0",
    arity: -2,
    flags: "readonly",
    categories: "read hash slow",
    tips: "nondeterministic_output",
    keys: [keyAt(1, "RO access")],
    ...chunked(random(Type.hash, "WITHVALUES"), samples),
  },
});

/** Commands on keys of any type. */

import { Code, type CodeOf, type Operation, ofKey, operation } from "../../../engine/keyspace/operation.ts";
import { asTime, ExpireFlag } from "../../../engine/operations/types/keys.ts";
import type { Result } from "../../../engine/results/result.ts";
import type { Inspection } from "../../../engine/results/tuples.ts";
import { inspectTuple } from "../../../engine/results/tuples.ts";
import { clientKey, storedKey } from "../../../storage/databases.ts";
import { typeNameOf } from "../../../storage/extension.ts";
import { integerOf } from "../../../storage/integer.ts";
import { type Key, keyOf } from "../../../storage/span.ts";
import type { Handler } from "../../execution/call.ts";
import { defineCommands, type OperationDecoder } from "../../execution/command-definition.ts";
import { eachKey } from "../../execution/each-key.ts";
import { executeOnKeys, fitsOneOperation } from "../../execution/multi-key.ts";
import { executePlan, type Planner, planOfOne } from "../../execution/reply-plan.ts";
import { writeResult } from "../../execution/write-result.ts";
import { keyAt, keysFrom } from "../../registry/command-metadata.ts";
import { parseDatabase } from "../../registry/stored-keys.ts";
import { expiryOf, notAnInteger, syntaxError, wordOf } from "../../resp/numbers.ts";
import type { ReplyWriter } from "../../resp/writer.ts";

/** For a command whose reply is a number of keys. */
function counted(code: CodeOf<"delete" | "exists">): { plan: Planner; handle: Handler } {
  const plan: Planner = (args) =>
    fitsOneOperation(args) ? planOfOne(operation(code, args.slice(1))) : undefined;
  const inChunks: Handler = (call) =>
    executeOnKeys(call, code, 1, (error, count) =>
      error === undefined ? call.integer(count) : call.fail(error),
    );
  const reply = (out: ReplyWriter, results: readonly Result[]): void =>
    out.integer(results.reduce((sum: number, count) => sum + (typeof count === "number" ? count : 0), 0));
  return { plan, handle: eachKey({ code, reply, otherwise: (call) => executePlan(call, plan, inChunks) }) };
}

const expireFlags: Readonly<Record<string, number>> = {
  NX: ExpireFlag.ifNone,
  XX: ExpireFlag.ifAny,
  GT: ExpireFlag.ifLater,
  LT: ExpireFlag.ifSooner,
};

function expire(command: string, unitMs: 1 | 1_000, isFromNow: boolean): Planner {
  return (args, nowMs) => {
    let flags = 0;
    for (const option of args.slice(3)) {
      const flag = expireFlags[wordOf(option)];
      if (flag === undefined) return `ERR Unsupported option ${option.toString("latin1")}`;
      flags |= flag;
    }
    const orders = flags & (ExpireFlag.ifLater | ExpireFlag.ifSooner);
    if ((flags & ExpireFlag.ifNone) !== 0 && flags !== ExpireFlag.ifNone) {
      return "ERR NX and XX, GT or LT options at the same time are not compatible";
    }
    if (orders === (ExpireFlag.ifLater | ExpireFlag.ifSooner)) {
      return "ERR GT and LT options at the same time are not compatible";
    }
    const amount = integerOf(args[2]!);
    if (amount === undefined) return notAnInteger;
    const expiresAtMs = expiryOf(amount, unitMs, isFromNow, nowMs);
    if (expiresAtMs === undefined) return `ERR invalid expire time in '${command}' command`;
    return planOfOne(operation(Code.expire, [args[1]!], { expiry: expiresAtMs, flags }));
  };
}

/**
 * A command that reports a key's expiry time (`isTime`) or remaining TTL. `of` converts milliseconds to the
 * reply's unit.
 */
function expiry(isTime: boolean, of: (ms: number) => number): { plan: Planner; decoder: OperationDecoder } {
  const flags = isTime ? asTime : 0;
  const ask = (key: Key): Operation => ({ code: Code.expiry, keys: [key], values: [], numbers: [], flags });
  const reply = (out: ReplyWriter, result: Result): void => {
    const ms = Number(result);
    out.integer(ms < 0 ? ms : of(ms));
  };
  return {
    plan: ([, key]) => planOfOne(ask(keyOf(key!)), reply),
    decoder: { operation: (key, { argc }) => (argc === 2 ? ask(key) : undefined), reply },
  };
}

const inSeconds = (ms: number): number => Math.floor((ms + 500) / 1_000);

/** Entries record how often they were used, not when. This is Redis's error for that case. */
const noIdleTime =
  "ERR An LFU maxmemory policy is selected, idle time not tracked. Please note that when switching between policies at runtime LRU and LFU data will take some time to adjust.";

/** Replies with one field of an entry's metadata. The key is the argument after the subcommand. */
function inspected(field: keyof Inspection): Planner {
  return ([, , key]) =>
    planOfOne(ofKey(Code.inspect, key!), (out, result) =>
      writeResult(out, result === null ? null : inspectTuple.decode(result)[field]),
    );
}

export const keyCommands = defineCommands("generic", {
  del: {
    summary: "Removes keys and counts those that existed",
    since: "1.0.0",
    arity: -2,
    flags: "write",
    categories: "keyspace write slow",
    tips: "request_policy:multi_shard response_policy:agg_sum",
    keys: [keysFrom(1, "RM delete")],
    ...counted(Code.delete),
    decoder: { code: Code.delete },
  },
  unlink: {
    summary: "Same as DEL",
    since: "4.0.0",
    arity: -2,
    flags: "write fast",
    categories: "keyspace write fast",
    tips: "request_policy:multi_shard response_policy:agg_sum",
    keys: [keysFrom(1, "RM delete")],
    ...counted(Code.delete),
  },
  exists: {
    summary: "Counts how many of the named keys are present",
    since: "1.0.0",
    arity: -2,
    flags: "readonly fast",
    categories: "keyspace read fast",
    tips: "request_policy:multi_shard response_policy:agg_sum",
    keys: [keysFrom(1, "RO")],
    ...counted(Code.exists),
    decoder: { code: Code.exists },
  },
  touch: {
    summary: "Same as EXISTS",
    since: "3.2.1",
    arity: -2,
    flags: "readonly fast",
    categories: "keyspace read fast",
    tips: "request_policy:multi_shard response_policy:agg_sum",
    keys: [keysFrom(1, "RO")],
    ...counted(Code.exists),
  },
  type: {
    summary: "Reports the data type of a value",
    since: "1.0.0",
    arity: 2,
    flags: "readonly fast",
    categories: "keyspace read fast",
    keys: [keyAt(1, "RO")],
    plan: ([, key]) =>
      planOfOne(ofKey(Code.inspect, key!), (out, result) =>
        out.simple(result === null ? "none" : typeNameOf(inspectTuple.decode(result).type)),
      ),
  },
  expire: {
    summary: "Makes a key expire after a number of seconds",
    since: "1.0.0",
    arity: -3,
    flags: "write fast",
    categories: "keyspace write fast",
    keys: [keyAt(1, "RW update")],
    plan: expire("expire", 1_000, true),
  },
  pexpire: {
    summary: "Makes a key expire after a number of milliseconds",
    since: "2.6.0",
    arity: -3,
    flags: "write fast",
    categories: "keyspace write fast",
    keys: [keyAt(1, "RW update")],
    plan: expire("pexpire", 1, true),
  },
  expireat: {
    summary: "Makes a key expire at a Unix time in seconds",
    since: "1.2.0",
    arity: -3,
    flags: "write fast",
    categories: "keyspace write fast",
    keys: [keyAt(1, "RW update")],
    plan: expire("expireat", 1_000, false),
  },
  pexpireat: {
    summary: "Makes a key expire at a Unix time in milliseconds",
    since: "2.6.0",
    arity: -3,
    flags: "write fast",
    categories: "keyspace write fast",
    keys: [keyAt(1, "RW update")],
    plan: expire("pexpireat", 1, false),
  },
  ttl: {
    summary: "Reports the seconds left until a key expires",
    since: "1.0.0",
    arity: 2,
    flags: "readonly fast",
    categories: "keyspace read fast",
    tips: "nondeterministic_output",
    keys: [keyAt(1, "RO access")],
    ...expiry(false, inSeconds),
  },
  pttl: {
    summary: "Reports the milliseconds left until a key expires",
    since: "2.6.0",
    arity: 2,
    flags: "readonly fast",
    categories: "keyspace read fast",
    tips: "nondeterministic_output",
    keys: [keyAt(1, "RO access")],
    ...expiry(false, (ms) => ms),
  },
  expiretime: {
    summary: "Reports when a key expires, as a Unix time in seconds",
    since: "7.0.0",
    arity: 2,
    flags: "readonly fast",
    categories: "keyspace read fast",
    keys: [keyAt(1, "RO access")],
    ...expiry(true, inSeconds),
  },
  pexpiretime: {
    summary: "Reports when a key expires, as a Unix time in milliseconds",
    since: "7.0.0",
    arity: 2,
    flags: "readonly fast",
    categories: "keyspace read fast",
    keys: [keyAt(1, "RO access")],
    ...expiry(true, (ms) => ms),
  },
  persist: {
    summary: "Clears a key's TTL",
    since: "2.2.0",
    arity: 2,
    flags: "write fast",
    categories: "keyspace write fast",
    keys: [keyAt(1, "RW update")],
    plan: ([, key]) => planOfOne(operation(Code.expire, [key!], { expiry: 0 })),
  },
  move: {
    summary: "Moves a key to another database unless it exists there",
    since: "1.0.0",
    arity: 3,
    flags: "write fast",
    categories: "keyspace write fast",
    keys: [keyAt(1, "RW access delete")],
    runsAlone: true,
    plan: ([, from, target]) => {
      const database = parseDatabase(target!);
      if (typeof database === "string") return database;
      const to = storedKey(database, clientKey(from!));
      if (to.equals(from!)) return "ERR source and destination objects are the same";
      return planOfOne(operation(Code.move, [from!, to]));
    },
  },
  "object|encoding": {
    summary: "Reports the encoding that Redis would use for a value",
    syntax: "<key>",
    since: "2.2.3",
    arity: 3,
    flags: "readonly",
    categories: "keyspace read slow",
    tips: "nondeterministic_output",
    keys: [keyAt(2, "RO")],
    plan: ([, , key]) =>
      planOfOne(ofKey(Code.encoding, key!), (out, result) => {
        if (result === null) out.null();
        else out.text(result.word);
      }),
  },
  "object|freq": {
    summary: "Reports an entry's access frequency, from 0 to 3",
    syntax: "<key>",
    since: "4.0.0",
    arity: 3,
    flags: "readonly",
    categories: "keyspace read slow",
    tips: "nondeterministic_output",
    keys: [keyAt(2, "RO")],
    plan: inspected("frequency"),
  },
  "object|idletime": {
    summary: "Not available: idle time is not tracked",
    syntax: "<key>",
    since: "2.2.3",
    arity: 3,
    flags: "readonly",
    categories: "keyspace read slow",
    tips: "nondeterministic_output",
    keys: [keyAt(2, "RO")],
    handle(call) {
      const isLfu = call.context.service.storageState()?.eviction === "s3-fifo";
      executePlan(call, ([, , key]) =>
        planOfOne(ofKey(Code.expiry, key!), (out, result) =>
          result === -2 ? out.null() : out.error(isLfu ? noIdleTime : "ERR idle time is not tracked"),
        ),
      );
    },
  },
  "object|refcount": {
    summary: "Always 1 for an existing key: values are not shared",
    syntax: "<key>",
    since: "2.2.3",
    arity: 3,
    flags: "readonly",
    categories: "keyspace read slow",
    tips: "nondeterministic_output",
    keys: [keyAt(2, "RO")],
    plan: ([, , key]) =>
      planOfOne(ofKey(Code.expiry, key!), (out, result) => (result === -2 ? out.null() : out.integer(1))),
  },
  "memory|usage": {
    summary: "Reports the bytes an entry occupies",
    syntax: "<key> [SAMPLES <count>]",
    group: "server",
    since: "4.0.0",
    arity: -3,
    flags: "readonly",
    categories: "read slow",
    keys: [keyAt(2, "RO")],
    plan: (args, nowMs, ring, runtime) => {
      for (let i = 3; i < args.length; i += 2) {
        if (wordOf(args[i]) !== "SAMPLES" || args[i + 1] === undefined) return syntaxError;
        const samples = integerOf(args[i + 1]!);
        if (samples === undefined) return notAnInteger;
        if (samples < 0n) return syntaxError;
      }
      return inspected("memoryBytes")(args, nowMs, ring, runtime);
    },
  },
});

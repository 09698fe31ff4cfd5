/** Commands on HyperLogLogs. Elements are hashed at the client's node, so only register updates travel to the owner. */

import type { OperationOf } from "../../../engine/keyspace/operation.ts";
import { Code, ofKey, operation } from "../../../engine/keyspace/operation.ts";
import { denseBytes } from "../../../engine/operations/hyperloglog/format.ts";
import {
  applyUpdates,
  estimate,
  registerCount,
  updatesFor,
  updatesOf,
} from "../../../engine/operations/hyperloglog/registers.ts";
import { Union } from "../../../engine/operations/hyperloglog/sketches.ts";
import { spanOf } from "../../../storage/span.ts";
import type { Call } from "../../execution/call.ts";
import { defineCommands } from "../../execution/command-definition.ts";
import { type Planner, planOfOne } from "../../execution/reply-plan.ts";
import { ask, askEach, type Steps, stepwise } from "../../execution/steps.ts";
import { keyAt, keysFrom } from "../../registry/command-metadata.ts";
import { chunksOf, isLong, isOneOperation } from "./chunked/chunked.ts";

function addition(key: Buffer, updates: Buffer): OperationOf<"sketchAdd"> {
  return operation(Code.sketchAdd, [key], { updates });
}

/** Hashes the elements in chunks, and then writes once. */
function* addMany(call: Call): Steps {
  const { args } = call;
  const registers = new Uint8Array(registerCount);
  for (const chunk of chunksOf(args.slice(2).map(spanOf), 1)) {
    applyUpdates(registers, updatesOf(chunk.map(({ buffer }) => buffer)));
    yield;
  }
  const hasChanged = yield* ask(addition(args[1]!, updatesFor(registers)));
  call.out.integer(hasChanged);
}

const count: Planner = ([, ...keys], _nowMs, ring, _runtime, session) => {
  // Caching the count is a write, which a read-only user must not cause.
  if (keys.length === 1 && session?.user?.is("write") !== false)
    return planOfOne(ofKey(Code.sketchCount, keys[0]!));
  if (!isOneOperation(keys, ring)) return undefined;
  return planOfOne(operation(Code.sketchUnion, keys), (out, sketch) => {
    const union = new Union();
    union.add(sketch.buffer);
    out.integer(estimate(union.registers));
  });
};

function* unionOf(keys: readonly Buffer[]): Steps<Union> {
  const union = new Union();
  const reads = keys.map((key) => ofKey(Code.sketchUnion, key));
  yield* askEach(reads, denseBytes, ({ buffer }) => union.add(buffer));
  return union;
}

function* countAcrossPartitions(call: Call): Steps {
  const { registers } = yield* unionOf(call.args.slice(1));
  call.out.integer(estimate(registers));
}

function* mergeAcrossPartitions(call: Call): Steps {
  const union = yield* unionOf(call.args.slice(1));
  yield* ask(operation(Code.sketchMerge, [call.args[1]!], { sketches: [union.encode()] }));
  call.out.ok();
}

export const hyperLogLogCommands = defineCommands("hyperloglog", {
  pfadd: {
    summary: "Records elements in a HyperLogLog",
    since: "2.8.9",
    arity: -2,
    flags: "write denyoom fast",
    categories: "write hyperloglog fast",
    keys: [keyAt(1, "RW insert")],
    plan: (args) => (isLong(args) ? undefined : planOfOne(addition(args[1]!, updatesOf(args.slice(2))))),
    across: stepwise(addMany),
    isolation: "resumable",
  },
  pfcount: {
    summary: "Estimates the number of distinct elements in one or more HyperLogLogs",
    since: "2.8.9",
    arity: -2,
    flags: "readonly",
    categories: "read hyperloglog slow",
    keys: [keysFrom(1, "RW access")],
    plan: count,
    across: stepwise(countAcrossPartitions),
  },
  pfmerge: {
    summary: "Merges HyperLogLogs into a destination key",
    since: "2.8.9",
    arity: -2,
    flags: "write denyoom",
    categories: "write hyperloglog slow",
    keys: [keyAt(1, "RW access insert"), keysFrom(2, "RO access")],
    runsAlone: true,
    plan: ([, ...keys], _nowMs, ring) =>
      isOneOperation(keys, ring) ? planOfOne(operation(Code.sketchMerge, keys, { sketches: [] })) : undefined,
    across: stepwise(mergeAcrossPartitions),
  },
});

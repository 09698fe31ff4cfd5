/** Commands whose one operation can be too large. It then runs in chunks under the slot's lock, with the same result. */

import { Code, type Operation } from "../../../../engine/keyspace/operation.ts";
import { storedBytesMax } from "../../../../engine/keyspace/packed.ts";
import { mayChange } from "../../../../engine/operations/execute.ts";
import { touchedMax } from "../../../../engine/operations/types/large.ts";
import type { Failure } from "../../../../engine/results/result.ts";
import { type Result, resultSizeBytes } from "../../../../engine/results/result.ts";
import type { Span } from "../../../../storage/span.ts";
import type { Call, Handler } from "../../../execution/call.ts";
import type { Isolation } from "../../../execution/isolation.ts";
import type { Plan } from "../../../execution/plan.ts";
import { type Planner, planOf, writeReply } from "../../../execution/reply-plan.ts";
import { ChunkWriter, checked, type Steps, stepwise } from "../../../execution/steps.ts";
import { pageBytes, pageMembers } from "./pages.ts";

/** Merging this many dense HyperLogLogs takes about 10 ms. */
const keysPerOperationMax = 64;

/** Part of a command definition. */
export interface Chunked {
  readonly plan: Planner;
  readonly across: Handler;
  readonly isolation?: Isolation;
}

export interface Chunking {
  /** Whether the operation needs chunks. `maybe`: that depends on the stored data. */
  isNeeded(operation: Operation): boolean | "maybe";
  execute(operation: Operation, call: Call): Steps<Result>;
}

export function chunked(planner: Planner, { isNeeded, execute }: Chunking): Chunked {
  return {
    plan: (args, nowMs, ring, runtime) => {
      const plan = planner(args, nowMs, ring, runtime);
      if (typeof plan !== "object") return plan;
      const needed = isNeeded(plan.operations.at(0)!);
      if (needed === "maybe") return escalating(plan);
      return needed ? undefined : plan;
    },
    across: handlerOf(planner, execute),
  };
}

/** The plan, for a command whose `across` takes over if the operation exceeds a limit. */
export function escalating(plan: Plan): Plan {
  return { ...plan, mayEscalate: true };
}

/** Whether the keys are in one partition, and few enough for an operation that reads all of each. */
export function isOneOperation(keys: readonly Buffer[], ring: Parameters<Planner>[2]): boolean {
  const partition = ring.partitionFor(keys[0]!);
  return keys.length <= keysPerOperationMax && keys.every((key) => ring.partitionFor(key) === partition);
}

/** Planning validates all arguments before the first chunk. */
export function handlerOf(planner: Planner, execute: Chunking["execute"]): Handler {
  return stepwise(function* (call) {
    const plan = planOf(call, planner, call.args)!;
    yield;
    if (typeof plan === "string") call.out.error(plan);
    else writeReply(call, plan, yield* execute(plan.operations.at(0)!, call));
  });
}

/** For a command with any number of members as arguments. */
export function variadic(planner: Planner, execute: Chunking["execute"] = byValues): Chunked {
  return {
    plan: (args, nowMs, ring, runtime) => (isLong(args) ? undefined : planner(args, nowMs, ring, runtime)),
    across: handlerOf(planner, execute),
    isolation: "resumable",
  };
}

export function isLong(args: readonly Buffer[]): boolean {
  if (args.length > touchedMax) return true;
  let sizeBytes = 0;
  for (const { length } of args) sizeBytes += length;
  // Leaves room for lengths and scores.
  return sizeBytes > storedBytesMax - pageBytes;
}

const ofPairs: ReadonlySet<Code> = new Set([Code.hashSet, Code.hashSetExpire, Code.sortedAdd]);

/** Results per member are concatenated, and counts are added up. A push results in the final length. */
export function byValues<R extends Result>(operation: Operation<R | Failure>): Steps<R>;
export function* byValues(operation: Operation): Steps<Result> {
  const { code } = operation;
  const writer = mayChange(operation) ? new ChunkWriter() : undefined;
  const results: Result[] = [];
  let count = 0;
  // List elements aren't looked up, so many more fit in the same time.
  const membersMax = code === Code.listPush ? 16 * pageMembers : pageMembers;
  for (const values of chunksOf(operation.values, ofPairs.has(code) ? 2 : 1, membersMax)) {
    const chunk = { ...operation, values };
    const result = yield* checked(writer === undefined ? yield chunk : yield* writer.write(chunk));
    if (values.length === operation.values.length) return result;
    if (typeof result === "number") count = code === Code.listPush ? result : count + result;
    else {
      yield { holdBytes: resultSizeBytes(result) };
      for (const one of result as readonly Result[]) results.push(one);
    }
  }
  return results.length > 0 ? results : count;
}

/** `step`: values per member. */
export function* chunksOf(
  values: readonly Span[],
  step: 1 | 2,
  membersMax: number = pageMembers,
): Generator<readonly Span[]> {
  let [from, sizeBytes] = [0, 0];
  for (let i = 0; i < values.length; i += step) {
    const memberBytes = values[i]!.length + (step === 2 ? values[i + 1]!.length : 0);
    if (i > from && (i - from === membersMax * step || sizeBytes + memberBytes > pageBytes)) {
      yield values.slice(from, i);
      from = i;
      sizeBytes = 0;
    }
    sizeBytes += memberBytes;
  }
  yield values.slice(from);
}

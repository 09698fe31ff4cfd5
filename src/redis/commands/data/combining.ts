/** Commands that combine sets or sorted sets: as one operation if they are small and in one partition, otherwise in chunks. */

import { inRedisOrder } from "../../../engine/keyspace/integer-sets.ts";
import { Code, operation } from "../../../engine/keyspace/operation.ts";
import { countOf, PackedCursor } from "../../../engine/keyspace/packed.ts";
import { aggregateFlag, storeEventOf } from "../../../engine/operations/types/combining.ts";
import { Type } from "../../../storage/extension.ts";
import type { Span } from "../../../storage/span.ts";
import type { Call, Handler } from "../../execution/call.ts";
import { type Planner, planOfOne } from "../../execution/reply-plan.ts";
import { type Steps, stepwise } from "../../execution/steps.ts";
import type { ReplyWriter } from "../../resp/writer.ts";
import { escalating } from "./chunked/chunked.ts";
import { combined, inputsOf, intersectionSize, type Operands } from "./chunked/combination.ts";
import { storePages } from "./chunked/replacement.ts";
import { writeMember } from "./collections.ts";

/** A parsed request. */
export interface Combining extends Operands {
  /** The destination key. If absent, the result is returned in the reply. */
  readonly to?: Buffer;
  /** The error for an invalid argument after the keys. It is reported only after the keys' types have been checked. */
  readonly refusal?: string;
  /** If set, the reply is the size of the intersection, capped at this value. */
  readonly countMax?: number;
  readonly withScores?: boolean;
}

/** Parses a request. Returns an error message if the keys can't be determined. */
export type Read = (args: readonly Buffer[]) => Combining | string;

export function combining(read: Read): { readonly plan: Planner; readonly across: Handler } {
  return {
    plan: (args, _nowMs, ring) => {
      const request = read(args);
      if (typeof request === "string") return request;
      const { keys, to, weights = [] } = request;
      const all = to === undefined ? keys : [to, ...keys];
      if (all.some((key) => ring.partitionFor(key) !== ring.partitionFor(all[0]!))) return undefined;
      // An invalid request only reads, so that it changes nothing.
      const code = to === undefined || request.refusal !== undefined ? Code.combineSets : Code.storeCombined;
      const names = code === Code.combineSets ? keys : all;
      const combine = operation(code, names, { flags: flagsOf(request), weights });
      return escalating(planOfOne(combine, (out, result) => write(out, request, result)));
    },
    across: stepwise((call) => inChunks(call, read(call.args) as Combining)),
  };
}

function flagsOf({ kind, aggregate }: Combining): number {
  return kind + (aggregate === undefined ? 0 : aggregateFlag * (aggregate + 1));
}

function resultTypeOf({ aggregate }: Combining): Type {
  return aggregate === undefined ? Type.set : Type.sortedSet;
}

function write(out: ReplyWriter, request: Combining, result: Span | number): void {
  if (request.refusal !== undefined) out.error(request.refusal);
  else if (typeof result === "number") out.integer(result);
  else {
    const count = countOf(resultTypeOf(request), result);
    if (request.countMax !== undefined) out.integer(Math.min(count, request.countMax));
    else {
      writeHeader(out, request, count);
      writePage(out, request, result);
    }
  }
}

function writeHeader(out: ReplyWriter, request: Combining, count: number): void {
  if (resultTypeOf(request) === Type.set) out.set(count);
  else out.array(request.withScores === true && out.protocol === 2 ? 2 * count : count);
}

function writePage(out: ReplyWriter, request: Combining, page: Span): void {
  const type = resultTypeOf(request);
  const { withScores = false } = request;
  for (const all = new PackedCursor(type, type === Type.set ? inRedisOrder(page) : page); all.next();) {
    if (withScores && out.protocol === 3) out.array(2);
    writeMember(out, all, type, withScores ? "both" : "name");
  }
}

/** The result is complete before it is stored, because the destination may be an input. */
function* inChunks(call: Call, request: Combining): Steps {
  const { to, refusal, countMax } = request;
  const inputs = yield* inputsOf(request);
  if (refusal !== undefined) return call.out.error(refusal);
  if (countMax !== undefined) {
    const count = yield* intersectionSize(call, inputs, countMax);
    return call.out.integer(count);
  }
  const type = resultTypeOf(request);
  const result = yield* combined(call, request, inputs);
  if (type === Type.sortedSet) yield* result.sort();
  if (to !== undefined) {
    yield* storePages({ key: to, type, notification: storeEventOf(flagsOf(request)) }, result.pages(type));
    return call.out.integer(result.count);
  }
  writeHeader(call.out, request, result.count);
  for (const page of result.pages(type)) {
    writePage(call.out, request, page);
    yield;
  }
}

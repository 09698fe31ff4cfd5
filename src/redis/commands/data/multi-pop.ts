/**
 * LMPOP and ZMPOP: count key [key ...] end [COUNT count]. They pop members from the first of the collections
 * that exists.
 */

import type { Operation, OperationOf } from "../../../engine/keyspace/operation.ts";
import { type CodeOf, operation } from "../../../engine/keyspace/operation.ts";
import { touchedMax } from "../../../engine/operations/types/large.ts";
import { isOverLimit } from "../../../engine/results/result.ts";
import type { PoppedTuple } from "../../../engine/results/tuples.ts";
import { poppedTuple } from "../../../engine/results/tuples.ts";
import { clientKey } from "../../../storage/databases.ts";
import { integerOf } from "../../../storage/integer.ts";
import type { Span } from "../../../storage/span.ts";
import type { Handler } from "../../execution/call.ts";
import { type Planner, planOfOne } from "../../execution/reply-plan.ts";
import type { Steps } from "../../execution/steps.ts";
import { checked, run, stepwise } from "../../execution/steps.ts";
import { syntaxError, wordOf } from "../../resp/numbers.ts";
import type { ReplyWriter } from "../../resp/writer.ts";
import { escalating } from "./chunked/chunked.ts";

interface MultiPopOptions {
  /** A multi-key operation whose flags select the end. */
  readonly code: CodeOf<"listTake" | "sortedPop">;
  /** Maps each keyword for an end to the operation's flags. */
  readonly ends: Readonly<Record<string, number>>;
  /** Takes over when the operation on one key exceeds a limit. */
  readonly inChunks?: (pop: Operation) => Steps<PoppedTuple>;
  write(out: ReplyWriter, members: Span, flags: number): void;
}

interface PopRequest {
  readonly keys: readonly Buffer[];
  readonly flags: number;
  readonly count: number;
}

export function multiPop(options: MultiPopOptions): { readonly plan: Planner; readonly across: Handler } {
  const takeOf = ({ keys, flags, count }: PopRequest): OperationOf<"listTake" | "sortedPop"> =>
    operation(options.code, keys, { flags, count });
  const write = (out: ReplyWriter, { keys, flags }: PopRequest, result: PoppedTuple | null): void => {
    if (result === null) {
      out.nullArray();
      return;
    }
    const { keyIndex, members } = poppedTuple.decode(result);
    out.array(2);
    out.bulk(clientKey(keys[keyIndex]!));
    options.write(out, members, flags);
  };
  return {
    plan: (args, _nowMs, ring) => {
      const request = read(args, options.ends);
      if (typeof request === "string") return request;
      const { keys } = request;
      if (keys.some((key) => ring.partitionFor(key) !== ring.partitionFor(keys[0]!))) return undefined;
      const plan = planOfOne(takeOf(request), (out, result) => write(out, request, result));
      return keys.length > 1 || request.count > touchedMax ? escalating(plan) : plan;
    },
    // Across partitions, the collections are tried one after another.
    across: stepwise(function* (call) {
      const request = read(call.args, options.ends) as PopRequest;
      for (const key of request.keys) {
        const one = { ...request, keys: [key] };
        let result = yield* run(takeOf(one));
        if (result === null) continue;
        if (isOverLimit(result) && options.inChunks !== undefined) {
          result = yield* options.inChunks(takeOf(one));
        }
        write(call.out, one, yield* checked(result));
        return;
      }
      call.out.nullArray();
    }),
  };
}

function read(args: readonly Buffer[], ends: MultiPopOptions["ends"]): PopRequest | string {
  const keyCount = integerOf(args[1]!);
  if (keyCount === undefined || keyCount < 1n) return "ERR numkeys should be greater than 0";
  if (keyCount > args.length - 3) return syntaxError;
  const [end, word, given, ...more] = args.slice(2 + Number(keyCount));
  const flags = ends[wordOf(end)];
  if (flags === undefined) return syntaxError;
  const keys = args.slice(2, 2 + Number(keyCount));
  if (word === undefined) return { keys, flags, count: 1 };
  if (wordOf(word) !== "COUNT" || given === undefined) return syntaxError;
  const count = integerOf(given);
  if (count === undefined || count < 1n) return "ERR count should be greater than 0";
  return more.length > 0 ? syntaxError : { keys, flags, count: Number(count) };
}

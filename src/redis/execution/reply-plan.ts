/**
 * A plan describes a request independently of its connection: a list of operations, each on keys of one
 * partition, and how to build the reply from their results. This lets a request execute on its own or,
 * between MULTI and EXEC, together with others.
 */

import type { Runtime } from "../../base/runtime.ts";
import type { Operation, ResultsOf } from "../../engine/keyspace/operation.ts";
import type { Failure } from "../../engine/results/result.ts";
import { isFailure, isOverLimit, type Result } from "../../engine/results/result.ts";
import type { RingView } from "../cluster/ring-view.ts";
import type { ReplyWriter } from "../resp/writer.ts";
import type { Call, Handler } from "./call.ts";
import { eachResult } from "./multi-key.ts";
import type { Plan } from "./plan.ts";
import { PlanWriter } from "./reply-plan-writer.ts";
import type { Session } from "./session.ts";
import { type Target, writeResult, writeWhole } from "./write-result.ts";

/**
 * Returns a request's plan or an error message. Returns undefined if the request has no plan because it needs
 * several steps or partitions in sequence. `nowMs` is in milliseconds since 1970. `session` is absent for a
 * script's commands at the owner.
 */
export type Planner = (
  args: readonly Buffer[],
  nowMs: number,
  ring: Pick<RingView, "partitionFor">,
  runtime: Pick<Runtime, "random">,
  session?: Session,
) => Plan | string | undefined;

/** A placeholder until the node has joined, before which no operation can execute. */
const noRing = { partitionFor: () => 0 };

export function planOf(
  client: Call | Session,
  planner: Planner,
  args: readonly Buffer[],
): ReturnType<Planner> {
  const session = "session" in client ? client.session : client;
  const { ring = noRing, runtime } = session.context;
  return planner(args, runtime.wallMs(), ring, runtime, session);
}

/** `across` executes a request that has no plan. */
export function executePlan(call: Call, planner: Planner, across?: Handler): void {
  const plan = planOf(call, planner, call.args);
  if (plan === undefined) {
    call.exclusively(across!);
    return;
  }
  if (typeof plan === "string") {
    call.error(plan);
    return;
  }
  if (plan.mayEscalate === true) {
    call.exclusively(() => executeOrEscalate(call, plan, across!));
    return;
  }
  if (plan.reply === writeFirst && plan.after === undefined && plan.operations.length === 1) {
    call.execute(plan.operations.at(0)!, call.onResult);
    return;
  }
  const replies = new PlanWriter(call, [plan], "one");
  eachResult(
    call,
    plan.operations,
    (result) => replies.next(result),
    (error) => replies.end(error),
  );
}

function executeOrEscalate(call: Call, plan: Plan, across: Handler): void {
  call.isMultiStep = true;
  call.execute(plan.operations.at(0)!, (error, result) => {
    if (error?.code === "OPERATION_TOO_LARGE" || isOverLimit(result)) return across(call);
    const replies = new PlanWriter(call, [plan], "one");
    if (error === undefined) replies.next(result);
    replies.end(error);
  });
}

/** Writes the reply of a plan of one operation, from its result. */
export function writeReply(to: Target, { reply }: Plan, result: Result): void {
  if (reply === writeFirst || reply === "values") writeResult(to.out, result);
  else writeWhole(to, (out) => reply(out, [result]));
}

function writeFirst(out: ReplyWriter, results: readonly Result[]): void {
  writeResult(out, results[0]!);
}

/** A plan with several operations. `reply` receives all their results, failures too. */
export function planOfAll<const Parts extends readonly Operation[]>(
  operations: Parts,
  reply: (out: ReplyWriter, results: ResultsOf<Parts>) => void,
): Plan {
  return { operations, reply: reply as Plan["reply"] };
}

/**
 * A plan with one operation. `reply` writes a successful result; by default the result itself is the reply. A
 * failure is always written as an error.
 */
export function planOfOne<R extends Result>(
  operation: Operation<R | Failure>,
  reply?: (out: ReplyWriter, result: R) => void,
): Plan {
  if (reply === undefined) return { operations: [operation], reply: writeFirst };
  const write: Plan["reply"] = (out, [result]) =>
    isFailure(result!) ? out.error(result.failure) : reply(out, result as R);
  return { operations: [operation], reply: write };
}

/**
 * Executes a queued transaction: as one atomic batch if it fits in one partition, otherwise under slot locks. Commands
 * that touch no data run after the commit. A transaction that publishes takes locks even for a batch, because they
 * order its messages.
 */
import { Code, type Operation, operation } from "../../../engine/keyspace/operation.ts";
import { detached, isLimitError, isOverLimit, type Result } from "../../../engine/results/result.ts";
import type { Call, Handler } from "../../execution/call.ts";
import { type Isolation, isolate } from "../../execution/isolation.ts";
import { eachResult, executeAtomicBatch, ofOnePartition } from "../../execution/multi-key.ts";
import { joined, type OperationList } from "../../execution/operation-list.ts";
import type { Plan } from "../../execution/plan.ts";
import { planOf } from "../../execution/reply-plan.ts";
import { PlanWriter } from "../../execution/reply-plan-writer.ts";
import type { Queued } from "../../execution/session.ts";
import type { CommandSpec } from "../../registry/command-table.ts";
import { isPublish } from "../../scripting/environment.ts";
import { dataCommands } from "../data/data-commands.ts";
import type { WatchedKeys } from "./watched-keys.ts";

/** About a millisecond's work. */
const plansPerChunk = 1_024;
const atomic = operation(Code.atomic, []);

/** Consecutive plans, which are executed together; or a request for its handler. A string is an error reply. */
type Step = (Plan | string)[] | Queued;
/** Gives the writer the results of the operations, and ends it. */
type Feed = (part: Call, operations: OperationList, replies: PlanWriter) => void;

export class Exec {
  readonly #call: Call;
  readonly #queued: readonly Queued[];
  readonly #watched: WatchedKeys;
  /** By position in the queue; undefined: the request has no plan. */
  readonly #plans: (Plan | string | undefined)[] = [];
  /** That happens after the commit, so its messages are deferred too, to keep their place. */
  readonly #changesSubscriptions: boolean;
  readonly #publishesUnderLocks: boolean;
  /** Shared by all attempts. */
  #lockedSteps: Step[] | undefined;

  constructor(call: Call, queued: readonly Queued[], watched: WatchedKeys) {
    this.#call = call;
    this.#queued = queued;
    this.#watched = watched;
    this.#changesSubscriptions = queued.some(({ spec }) => spec.name.endsWith("subscribe"));
    this.#publishesUnderLocks = !this.#changesSubscriptions && queued.some(({ spec }) => isPublish(spec));
  }

  /** Plans the requests in chunks, then executes them. */
  start(): void {
    const call = this.#call;
    const plans = this.#plans;
    for (const { spec, args } of this.#queued.slice(plans.length, plans.length + plansPerChunk)) {
      const planner = dataCommands[spec.name]?.plan;
      const plan = planner && planOf(call, planner, args);
      if (typeof plan === "string" && isLimitError(plan)) {
        call.error(plan);
        return;
      }
      plans.push(plan);
    }
    if (plans.length < this.#queued.length) call.work(() => this.start());
    else if (this.#queued.some(({ spec }, i) => plans[i] === undefined && !isDeferred(spec)))
      this.#underLocks();
    else this.#asBatch();
  }

  #asBatch(): void {
    const call = this.#call;
    const guards = this.#watched.guards();
    const together = ofOnePartition(call, joined([guards, operationsOf(this.#plans)]));
    if (together === undefined) {
      this.#underLocks();
      return;
    }
    const { operations, isTruncated } = together;
    const first = 1 + guards.length;
    if (isTruncated) this.#underLocks();
    else if (operations.length === 0) this.#replyWith(call, []);
    else if (this.#publishesUnderLocks) {
      if (this.#plans.some((plan) => typeof plan === "object" && !isFinal(plan))) this.#underLocks();
      else this.#asLockedBatch(operations, guards.length);
    } else {
      executeAtomicBatch(call, [atomic, ...operations], (error, results) => {
        if (error?.code === "OPERATION_TOO_LARGE" || results[0] === 0) this.#underLocks();
        else if (error !== undefined) call.fail(error);
        else if (results.slice(0, first).some((result) => result !== 1)) abort(call);
        else this.#replyWith(call, results.slice(first));
      });
    }
  }

  /** The writes remain one batch, which a failure can't split. */
  #asLockedBatch(operations: readonly Operation[], guards: number): void {
    let isTooLarge = false;
    this.#isolate((call) => {
      if (isTooLarge) return this.#stepByStep(call);
      executeAtomicBatch(call, operations, (error, results) => {
        isTooLarge = error?.code === "OPERATION_TOO_LARGE" || results.some(isOverLimit);
        if (isTooLarge) {
          call.attempt!.transaction.rerun("the transaction does not fit in one batch");
          call.end();
        } else if (error !== undefined) call.fail(error);
        else if (results.slice(0, guards).some((result) => result !== 1)) abort(call);
        else this.#replyWith(call, results.slice(guards));
      });
    }, "strict");
  }

  #replyWith(call: Call, results: readonly Result[]): void {
    const steps = this.#steps(() => true);
    const stable = steps.length > 1 ? results.map(detached) : results;
    let next = 0;
    this.#run(call, steps, (_part, { length }, replies) => {
      for (let i = 0; i < length; i++) replies.next(stable[next++]!);
      replies.end(undefined);
    });
  }

  #underLocks(): void {
    this.#isolate((call) => this.#stepByStep(call), this.#watched.size > 0 ? "strict" : "bulk");
  }

  #isolate(handler: Handler, isolation: Isolation): void {
    isolate(this.#call, { isolation, requests: this.#queued, watched: this.#watched.keys(), handler });
  }

  #stepByStep(call: Call): void {
    if (call.attempt !== undefined) call.attempt.defersMessages = this.#changesSubscriptions;
    this.#lockedSteps ??= this.#steps(isFinal);
    const steps = this.#lockedSteps;
    const execute: Feed = (part, operations, replies) =>
      eachResult(
        part,
        operations,
        (result) => replies.next(result),
        (error) => replies.end(error),
      );
    this.#watched.check(call, (isUnchanged) => (isUnchanged ? this.#run(call, steps, execute) : abort(call)));
  }

  /**
   * Groups the queued requests into steps. Consecutive plans that pass `mayJoin` form one step. They bypass
   * their handlers, so their calls are counted here.
   */
  #steps(mayJoin: (plan: Plan) => boolean): Step[] {
    const steps: Step[] = [];
    for (const [i, request] of this.#queued.entries()) {
      const plan = this.#plans[i];
      const last = steps.at(-1);
      if (plan === undefined || (typeof plan === "object" && !mayJoin(plan))) steps.push(request);
      else {
        this.#call.context.counts.of(request.spec.name).calls++;
        if (Array.isArray(last)) last.push(plan);
        else steps.push([plan]);
      }
    }
    return steps;
  }

  #run(call: Call, steps: readonly Step[], feed: Feed): void {
    const [first] = steps;
    if (steps.length === 1 && Array.isArray(first)) {
      feed(call, operationsOf(first), new PlanWriter(call, first, "array"));
      return;
    }
    call.out.array(this.#queued.length);
    call.inSteps(steps, (part, step) => {
      if (Array.isArray(step)) feed(part, operationsOf(step), new PlanWriter(part, step, "items"));
      else if (part.attempt === undefined || !isDeferred(step.spec)) part.handle(step);
      else if (this.#publishesUnderLocks && isPublish(step.spec)) part.handle(step);
      else {
        part.attempt.defer((later) => later.handle(step));
        part.end();
      }
    });
  }
}

/** SCRIPT keeps its place, because a later EVALSHA may depend on it. */
function isDeferred({ hasKeys, coversKeyspace, group }: CommandSpec): boolean {
  return !hasKeys && !coversKeyspace && group !== "scripting";
}

/**
 * Whether the plan runs a script. Under locks, each script is sent separately: scripts that are sent together
 * share one step budget at their owner, and can't escalate (see `scripting/at-owner.ts`).
 */
function isLua({ operations }: Plan): boolean {
  const code = operations.at(0)?.code;
  return code === Code.evaluate || code === Code.evaluateWithoutAdding;
}

function operationsOf(plans: readonly (Plan | string | undefined)[]): OperationList {
  return joined(plans.flatMap((plan) => (typeof plan === "object" ? [plan.operations] : [])));
}

/** A watched key has changed. */
function abort(call: Call): void {
  call.out.nullArray();
  call.end();
}

/** Whether the plan's operations do all the work, so that no handler may have to take over. */
function isFinal(plan: Plan): boolean {
  return plan.mayEscalate !== true && !isLua(plan);
}

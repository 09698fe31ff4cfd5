/**
 * Runs a script as one operation at the owner of its keys. It may use only data commands on its declared
 * keys: slot locks, replication waits and the user's permissions were checked for exactly those. Otherwise it
 * is rolled back and escalates, which means that it runs again under slot locks (see `under-locks.ts`).
 */

import { At } from "../../engine/arguments/fields.ts";
import type { Keyspace, ScriptRunner } from "../../engine/keyspace/keyspace.ts";
import { Code, type Operation, operation } from "../../engine/keyspace/operation.ts";
import { mayOverflow, Savepoint } from "../../engine/keyspace/rollback.ts";
import { headerBytes } from "../../engine/operations/cost.ts";
import { execute, fits, mayChange } from "../../engine/operations/execute.ts";
import {
  detached,
  isFailure,
  isLimitError,
  isOverLimit,
  isOverScriptLimit,
  limitPrefix,
  type Result,
} from "../../engine/results/result.ts";
import { slotOf } from "../../ring/partition-map/slots.ts";
import { databaseOf, hasPrefix, prefixBytes } from "../../storage/databases.ts";
import { equalBytes, type Key, Span, spanOf } from "../../storage/span.ts";
import type { RingView } from "../cluster/ring-view.ts";
import type { Plan } from "../execution/plan.ts";
import { writeValue } from "../execution/write-result.ts";
import { errorReply } from "../lua/conversions.ts";
import { Engine } from "../lua/engine.ts";
import { stepsMax } from "../lua/instance.ts";
import { luaModule } from "../lua/module.ts";
import { Need, Run, type ScriptCommand, type ScriptHost } from "../lua/run.ts";
import { keysRefusal, storedArgs } from "../registry/stored-keys.ts";
import { type Protocol, ReplyWriter } from "../resp/writer.ts";
import { type Environment, timeReply } from "./environment.ts";
import type { Evaluation } from "./evaluation.ts";

const Flag = { readOnly: 1, resp3: 2, mayEscalate: 4, underLock: 8 } as const;
/** A script that can't escalate has no loop, but may pass large values around. */
const shortScriptSteps = 8 * stepsMax;
/** A script that reaches a limit after this many commands is probably a loop of commands, which needs no thread. */
const manyCommands = 500;
/** The scripts of one request share a budget, but each gets enough for a few commands. */
const stepsMin = 100_000;
/** Steps don't reflect how long a command takes. A slower script continues under locks, where it pauses. */
const durationMsMax = 30;
/** Added per command, so that an endless loop of fast commands reaches the step limit first. */
const commandMs = 0.01;
/** The changes and replies of one request must fit in a message. */
const outputBytesMax = 24 * 1024 * 1024;
const needsLocks = `${limitPrefix}the script does not fit in one operation`;
const tooMuchWork = `${limitPrefix}the script does too much for one operation`;

/** Whether a script escalated because of how many commands it calls, or how much data they involve. */
export function isLongRunning(result: Result): boolean {
  return isFailure(result) && result.failure !== needsLocks && !isOverScriptLimit(result);
}

/**
 * The operation that runs a script. Its result is the script's reply in RESP, or a limit failure. `context`
 * is a request batch, from which it can't escalate; a request of its own; or a transaction that holds locks.
 */
export function scriptOperation(
  { script, keys, args, isReadOnly }: Evaluation,
  protocol: Protocol,
  context: "batch" | "alone" | "underLock",
): Operation {
  const code = script.mayAdd && !isReadOnly ? Code.evaluate : Code.evaluateWithoutAdding;
  return operation(code, keys, {
    sha: script.shaBytes,
    source: script.source,
    args,
    flags:
      (isReadOnly ? Flag.readOnly : 0) |
      (protocol === 3 ? Flag.resp3 : 0) |
      (context === "batch" ? 0 : Flag.mayEscalate) |
      (context === "underLock" ? Flag.underLock : 0),
  });
}

export class OwnerRunner implements ScriptRunner {
  readonly #environment: Environment;
  /** The node may own partitions before the Redis server has its ring. */
  readonly #ring: RingView;
  readonly #engine = new Engine({ module: luaModule });
  readonly #out: ReplyWriter;
  readonly #commandOut: ReplyWriter;

  constructor(environment: Environment, ring: RingView) {
    this.#ring = ring;
    this.#environment = environment;
    this.#out = new ReplyWriter(environment.context.buffers, 2, 0);
    this.#commandOut = new ReplyWriter(environment.context.buffers, 2, 0);
  }

  run(keyspace: Keyspace, operation: Operation): Result {
    const { keys, values, flags } = operation;
    const host = new OwnerHost(this.#environment, this.#ring, keyspace, operation, this.#commandOut);
    const seed = this.#environment.context.runtime.random();
    const run = new Run(
      {
        sha: values[At.evaluate.sha]!.latin1,
        source: values[At.evaluate.source]!,
        keys: keys.map(withoutPrefix),
        args: values.slice(At.evaluate.args),
        seed,
      },
      host,
    );
    const isAlone = keyspace.scriptSteps === 0;
    const budget = isAlone && (flags & Flag.mayEscalate) === 0 ? shortScriptSteps : stepsMax;
    const steps = Math.max(budget - keyspace.scriptSteps, stepsMin);
    const out = this.#out;
    out.protocol = (flags & Flag.resp3) === 0 ? 2 : 3;
    const savepoint = new Savepoint(keyspace);
    let failure: string | undefined;
    try {
      failure = this.#engine.start(run, out, steps);
    } catch (thrown) {
      out.reset();
      this.#commandOut.reset();
      savepoint.rollBack();
      throw thrown;
    }
    keyspace.scriptSteps += run.steps;
    if (run.isSuspended) failure = host.failure;
    else if (failure === undefined) {
      if (outputBytes(keyspace) + out.size > outputBytesMax) failure = needsLocks;
    } else if (host.commands > manyCommands) failure = tooMuchWork;
    else if (!isAlone) failure = needsLocks;
    if (failure === undefined) {
      savepoint.release();
      keyspace.scriptReplyBytes += out.size;
      return spanOf(out.drain());
    }
    out.reset();
    this.#engine.abandon(run);
    return savepoint.rollBack()
      ? { failure }
      : { failure: "ERR the script was stopped and is partly applied: it changed too much to roll back" };
  }
}

class OwnerHost implements ScriptHost {
  /** Why the script was suspended. */
  failure = needsLocks;
  commands = 0;
  readonly #environment: Environment;
  readonly #ring: RingView;
  readonly #keyspace: Keyspace;
  readonly #operation: Operation;
  readonly #out: ReplyWriter;
  #deadlineMs: number | undefined;
  #declared: Set<string> | undefined;
  #time: Buffer | undefined;

  constructor(
    environment: Environment,
    ring: RingView,
    keyspace: Keyspace,
    operation: Operation,
    out: ReplyWriter,
  ) {
    this.#ring = ring;
    this.#environment = environment;
    this.#keyspace = keyspace;
    this.#operation = operation;
    this.#out = out;
  }

  call({ args, protocol, need }: ScriptCommand): Buffer | undefined {
    // Only the client's node knows the user.
    if (need === Need.permission) return undefined;
    this.commands++;
    const environment = this.#environment;
    const { runtime, counts } = environment.context;
    const { keys, flags } = this.#operation;
    const { nowMs } = this.#keyspace;
    if ((flags & Flag.mayEscalate) !== 0 && this.#isLate(runtime.monotonicMs()))
      return this.#stop(tooMuchWork);
    const spec = environment.commandOf(args, (flags & Flag.readOnly) !== 0);
    if (typeof spec === "string") return errorReply(spec);
    // Under a lock, only the transaction knows the times that its other scripts have seen.
    if (spec.name === "time") return (flags & Flag.underLock) === 0 ? this.#readClock() : undefined;
    const planner = environment.definitions[spec.name]!.plan;
    if (planner === undefined || spec.role === "admin" || spec.needsAllKeys) return undefined;
    const { bytes, from, to } = keys[0]!;
    const plan =
      keysRefusal(spec, args) ??
      planner(storedArgs(spec, args, databaseOf(bytes, from, to)), nowMs, this.#ring, runtime);
    counts.of(spec.name).calls++;
    if (typeof plan === "string") return isLimitError(plan) ? this.#stop(plan) : errorReply(plan);
    return plan === undefined || plan.after !== undefined ? undefined : this.#execute(plan, protocol);
  }

  monotonicMs(): number {
    return this.#environment.context.runtime.monotonicMs();
  }

  log(level: number, message: string): void {
    this.#environment.log(this.#operation.values[At.evaluate.sha]!.latin1, level, message);
  }

  #execute({ operations, reply }: Plan, protocol: Protocol): Buffer | undefined {
    const keyspace = this.#keyspace;
    const mayEscalate = (this.#operation.flags & Flag.mayEscalate) !== 0;
    const results: Result[] = [];
    let readBytes = 0;
    for (let i = 0; i < operations.length; i++) {
      const operation = operations.at(i)!;
      if (!this.#areDeclared(operation.keys)) return undefined;
      if (!fits(operation, keyspace.store, keyspace.nowMs)) return this.#stop(tooMuchWork);
      // A script that escalates later has to be rolled back.
      if (mayEscalate && mayChange(operation) && mayOverflow(keyspace.undo!, [operation])) return undefined;
      const result = execute(keyspace, operation);
      if (isFailure(result) && isOverLimit(result)) return this.#stop(result.failure);
      if (result instanceof Span) readBytes += result.length;
      if (outputBytes(keyspace) + readBytes > outputBytesMax) return this.#stop(tooMuchWork);
      results.push(operations.length === 1 ? result : detached(result));
    }
    const out = this.#out;
    out.protocol = protocol;
    if (reply === "values") {
      out.array(results.length);
      for (const result of results) writeValue(out, result);
    } else reply(out, results);
    return out.rewind();
  }

  /** As in Redis, time stands still during a script. */
  #readClock(): Buffer {
    if (this.#time !== undefined) return this.#time;
    const { scriptClock, nowMs } = this.#keyspace;
    const slots = this.#operation.keys.map(({ bytes, from, to }) => slotOf(bytes, from, to));
    const micros = this.#environment.time(nowMs, scriptClock.earliestFor(slots));
    scriptClock.record(slots, micros);
    this.#time = timeReply(micros);
    return this.#time;
  }

  #isLate(nowMs: number): boolean {
    this.#deadlineMs = (this.#deadlineMs ?? nowMs + durationMsMax) + commandMs;
    return nowMs > this.#deadlineMs;
  }

  #areDeclared(keys: readonly Key[]): boolean {
    const declared = this.#operation.keys;
    if (keys.length === 1 && isSame(keys[0]!, declared[0]!)) return true;
    this.#declared ??= new Set(declared.map((key) => key.latin1));
    return keys.length > 0 && keys.every((key) => this.#declared!.has(key.latin1));
  }

  #stop(failure: string): undefined {
    this.failure = failure;
    return undefined;
  }
}

function isSame(a: Span, b: Span): boolean {
  return a.length === b.length && equalBytes(a.buffer, 0, b);
}

function withoutPrefix(key: Key): Span {
  const { bytes, from, to } = key;
  return hasPrefix(bytes, from, to) ? new Span().of(bytes, from + prefixBytes, to) : key;
}

function outputBytes({ addedBytes, changes, scriptReplyBytes }: Keyspace): number {
  return addedBytes + changes * headerBytes + scriptReplyBytes;
}

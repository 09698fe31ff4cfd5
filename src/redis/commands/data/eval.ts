/** Decides how EVAL and its variants run a script: as native code, as one operation at the owner, or under slot locks. */

import { Code, operation } from "../../../engine/keyspace/operation.ts";
import { isKnownScript, publishing, selecting } from "../../../engine/operations/scripts/scripts.ts";
import { isOverLimit, isOverScriptLimit, type Result } from "../../../engine/results/result.ts";
import { clientKey, storedKey } from "../../../storage/databases.ts";
import { Span } from "../../../storage/span.ts";
import type { Call } from "../../execution/call.ts";
import type { CommandDefinition } from "../../execution/command-definition.ts";
import type { Plan } from "../../execution/plan.ts";
import { executePlan, planOfOne } from "../../execution/reply-plan.ts";
import type { RedisContext, Session } from "../../execution/session.ts";
import { writeResult } from "../../execution/write-result.ts";
import { hasWebAssembly } from "../../lua/module.ts";
import { hubOf } from "../../pubsub/hub.ts";
import { publishOnCommit } from "../../pubsub/transaction-messages.ts";
import { parseDatabase } from "../../registry/stored-keys.ts";
import { notAnInteger, numberOf, wordOf } from "../../resp/numbers.ts";
import type { ReplyWriter } from "../../resp/writer.ts";
import { isLongRunning, scriptOperation } from "../../scripting/at-owner.ts";
import { type Evaluation, writeScriptReply } from "../../scripting/evaluation.ts";
import { shaOf } from "../../scripting/script-cache.ts";
import { type Scripting, scriptingOf } from "../../scripting/scripting.ts";

const noScript = "NOSCRIPT No matching script. Please use EVAL.";
const crossSlot = "CROSSSLOT Keys in request don't hash to the same slot";
/** A larger argument may make a command escalate. */
const shortArgumentBytesMax = 8 * 1024;
/** More keys are hashed in chunks, while they are locked. */
const ownerKeysMax = 4_096;
/** A script with more arguments probably calls a command for each of them. */
const manyArguments = 256;

interface Variant {
  readonly by: "text" | "sha";
  readonly isReadOnly: boolean;
}

export function evaluating(variant: Variant): Pick<CommandDefinition, "plan" | "handle"> {
  return {
    plan(args, _nowMs, _ring, _runtime, session) {
      const request = resolve(session!, args, variant);
      // An earlier command of the transaction may load the script.
      if (request === noScript && typeof luaOf(session!.context) !== "string") return undefined;
      return isEvaluation(request) ? ownerPlan(session!, request) : request;
    },
    handle(call) {
      const request = resolve(call.session, call.args, variant);
      if (isEvaluation(request)) call.exclusively(() => evaluate(call, request));
      else executePlan(call, () => request);
    },
  };
}

/** Whether the EVAL or EVALSHA request may touch keys that it doesn't declare. */
export function mayUseUndeclaredKeys(context: RedisContext, name: string, args: readonly Buffer[]): boolean {
  const sha = name.startsWith("evalsha") ? parseSha(args[1]!) : shaOf(args[1]!);
  return !isKnownScript(sha) && scriptingOf(context)?.cache.get(sha)?.usesDeclaredKeys !== true;
}

/** A string says why Lua is unavailable. */
export function luaOf(context: RedisContext): Scripting | string {
  const scripting = scriptingOf(context);
  if (scripting === undefined)
    return `ERR only built-in scripts are supported: ${hasWebAssembly ? "--disable-lua is set" : "Node.js runs without WebAssembly"}`;
  return context.ring === undefined ? "LOADING the node is still joining the cluster" : scripting;
}

/** Empty if the argument can't be a SHA-1. */
export function parseSha(argument: Buffer): string {
  return argument.length === 40 ? argument.toString("latin1").toLowerCase() : "";
}

function isEvaluation(request: Evaluation | Plan | string): request is Evaluation {
  return typeof request === "object" && "script" in request;
}

/** Returns a Lua script to run, the plan of a native script, or an error message. */
function resolve(
  { context, isClusterAware }: Session,
  request: readonly Buffer[],
  { by, isReadOnly }: Variant,
): Evaluation | Plan | string {
  const sha = by === "sha" ? parseSha(request[1]!) : shaOf(request[1]!);
  if (by === "sha" && sha === "") return noScript;
  const count = numberOf(request[2]!);
  if (count === undefined) return notAnInteger;
  if (count > request.length - 3) return "ERR Number of keys can't be greater than number of args";
  if (count < 0) return "ERR Number of keys can't be negative";
  const keys = request.slice(3, 3 + count);
  const args = request.slice(3 + count);
  const lua = luaOf(context);
  const selects = selecting.has(sha) && !isClusterAware;
  const native = isKnownScript(sha)
    ? nativePlan(context, sha, selects ? inDatabase(keys, args[0]) : keys, args)
    : undefined;
  if (typeof lua === "string") return native ?? (by === "sha" ? noScript : lua);
  const script = by === "sha" ? (lua.cache.get(sha) ?? noScript) : lua.cache.add(sha, request[1]!, "eval");
  // Native code doesn't check for writes.
  if (typeof native === "object" && !isReadOnly) return native;
  if (typeof script === "string") return script;
  const { flags } = script;
  if (flags === undefined) return { script, keys, args, isReadOnly };
  if (isClusterAware && flags.includes("no-cluster"))
    return "ERR Can not run script on cluster, 'no-cluster' flag is set.";
  if (isReadOnly && !flags.includes("no-writes"))
    return "ERR Can not execute a script with write flag using *_ro command.";
  return { script, keys, args, isReadOnly: flags.includes("no-writes") };
}

/** The stored keys after a SELECT of `argument`. They are unchanged if that SELECT would fail. */
function inDatabase(keys: readonly Buffer[], argument: Buffer | undefined): readonly Buffer[] {
  const database = argument && parseDatabase(argument);
  return typeof database === "number" ? keys.map((key) => storedKey(database, clientKey(key))) : keys;
}

function evaluate(call: Call, evaluation: Evaluation): void {
  const scripting = scriptingOf(call.context)!;
  const underLocks = (isLong = false): void => {
    const isNearKeys =
      (isLong || evaluation.args.length > manyArguments) && hasOneOwner(call.session, evaluation);
    if (isNearKeys) scripting.runNearKeys(call, evaluation);
    else scripting.runUnderLocks(call, evaluation);
  };
  if (!mayRunAtOwner(call.session, evaluation)) {
    underLocks();
    return;
  }
  call.isMultiStep = true;
  const context = call.attempt === undefined ? "alone" : "underLock";
  call.execute(scriptOperation(evaluation, call.session.protocol, context), (error, result) => {
    if (error === undefined) {
      if (isOverScriptLimit(result)) evaluation.script.threadReason = "long";
      if (isOverLimit(result)) return underLocks(isLongRunning(result));
      writeOwnerReply(call.out, [result]);
      return call.end();
    }
    // Under locks, a full node refuses only the commands that add data.
    const isRefused = ["OPERATION_TOO_LARGE", "MEMORY_FULL", "DISK_FULL"].includes(error.code);
    return isRefused && error.outcome === "none" ? underLocks() : call.fail(error);
  });
}

function ownerPlan(session: Session, evaluation: Evaluation): Plan | undefined {
  if (!mayRunAtOwner(session, evaluation)) return undefined;
  const { context, protocol } = session;
  const isShort =
    evaluation.script.isShort &&
    evaluation.args.every(({ length }) => length <= shortArgumentBytesMax) &&
    scriptingOf(context)!.runsEverywhere(context.ring!.map);
  const plan = {
    operations: [scriptOperation(evaluation, protocol, isShort ? "batch" : "alone")],
    reply: writeOwnerReply,
  };
  return isShort ? plan : { ...plan, mayEscalate: true };
}

/** Client tracking has to see each command. */
function mayRunAtOwner(session: Session, evaluation: Evaluation): boolean {
  if (evaluation.script.threadReason === "long") return false;
  return session.tracking === undefined && hasOneOwner(session, evaluation);
}

function hasOneOwner({ context }: Session, { keys }: Evaluation): boolean {
  return keys.length > 0 && keys.length <= ownerKeysMax && sharePartition(context, keys);
}

function writeOwnerReply(out: ReplyWriter, results: readonly Result[]): void {
  const result = results[0]!;
  if (result instanceof Span) writeScriptReply(out, result.buffer);
  else writeResult(out, result);
}

function sharePartition({ ring }: RedisContext, keys: readonly Buffer[]): boolean {
  if (ring === undefined || keys.length === 1) return true;
  const partition = ring.partitionFor(keys[0]!);
  return keys.every((key) => ring.partitionFor(key) === partition);
}

function nativePlan(
  context: RedisContext,
  sha: string,
  keys: readonly Buffer[],
  args: readonly Buffer[],
): Plan | string {
  if (keys.length === 0) return "ERR this script needs a key";
  if (!sharePartition(context, keys)) return crossSlot;
  const plan = planOfOne(operation(Code.script, keys, { sha: Buffer.from(sha, "latin1"), args }));
  const command = publishing.get(sha);
  if (command === undefined || keys[1] === undefined || args[0] === undefined) return plan;
  const [channel, message] = [clientKey(keys[1]), args[0]];
  const publication = { channel, message, isShard: wordOf(args[command]) === "SPUBLISH" };
  const after: Plan["after"] = ({ session, attempt }, [result]) => {
    if (result !== 1 || session.user?.mayUseChannel(channel) !== true) return;
    const hub = hubOf(context);
    if (attempt === undefined) hub.publishDetached(publication);
    else if (hub.refusalOf(publication) === undefined) publishOnCommit(hub, attempt, publication);
  };
  return { ...plan, after };
}

/**
 * Runs a script at its client's node under slot locks. The script is suspended during each command. Where Lua can't resume
 * it, it is replayed from the start with the recorded replies.
 */

import { limitPrefix } from "../../cache/keyspace/result.ts";
import { slotOf } from "../../ring/partition-map/slots.ts";
import { clientKey } from "../../storage/databases.ts";
import { spanOf } from "../../storage/span.ts";
import type { Call, Handler } from "../execution/call.ts";
import { commandOf, refusal } from "../execution/dispatch.ts";
import { isolated } from "../execution/isolation.ts";
import { permissionRefusal } from "../execution/permission.ts";
import { ReplyBuffer } from "../execution/reply-buffer.ts";
import { errorReply } from "../lua/conversions.ts";
import { type Engine, limitError } from "../lua/engine.ts";
import { stepsMax } from "../lua/instance.ts";
import { type Invocation, Run, type ScriptHost } from "../lua/run.ts";
import type { CommandSpec } from "../registry/command-table.ts";
import { keyPositions } from "../registry/key-positions.ts";
import { parseDatabase, storedArgs } from "../registry/stored-keys.ts";
import { type Protocol, ReplyWriter } from "../resp/writer.ts";
import type { Environment } from "./environment.ts";
import { type Evaluation, writeScriptReply } from "./evaluation.ts";

/** Redis's default `busy-reply-threshold`. */
const durationMsMax = 5_000;
/** While others wait for its locks, a script gets this long, or longer as long as it does little per key. */
const contendedMs = { min: 75, max: 1_000, pollEvery: 15 } as const;
const modest = { commands: 300, commandsPerKey: 4 } as const;
const totalStepsMax = 20 * stepsMax;
const commandsMax = 50_000;
const recordedBytesMax = 64 * 1024 * 1024;
const bufferOverheadBytes = 100;

interface Command {
  readonly args: readonly Buffer[];
  readonly protocol: Protocol;
  reply: Buffer | undefined;
  /** A replay pauses at the same places, so that it stays within the step limit. */
  wasResumed: boolean;
}

/** What all attempts share, so that a restart computes the same keys. */
interface Job {
  readonly environment: Environment;
  readonly engine: Engine;
  readonly evaluation: Evaluation;
  readonly invocation: Invocation;
  time?: Buffer;
}

export function runUnderLocks(
  call: Call,
  evaluation: Evaluation,
  environment: Environment,
  engine: Engine,
): void {
  const { script, keys, args } = evaluation;
  const invocation = {
    sha: script.sha,
    source: script.source,
    keys: keys.map((key) => spanOf(clientKey(key))),
    args: args.map(spanOf),
    seed: call.context.runtime.random(),
  };
  const job: Job = { environment, engine, evaluation, invocation };
  isolated((locked) => locked.work(() => new ScriptAttempt(locked, job).start()))(call);
}

class ScriptAttempt implements ScriptHost {
  readonly #call: Call;
  readonly #job: Job;
  readonly #out: ReplyWriter;
  readonly #startMs: number;
  /** The slots of its commands' first arguments, which estimate how many keys it uses. */
  readonly #slots = new Set<number>();
  #polledAtMs = 0;
  /** Undefined if the script runs alone on its connection, and so may use any key. */
  readonly #allowedKeys: ReadonlySet<string> | undefined;
  readonly #commands: Command[] = [];
  /** How many of them the current run has called. */
  #position = 0;
  #hasDiverged = false;
  #run: Run;
  #database: number;
  #steps = 0;
  #recordedBytes = 0;

  constructor(call: Call, job: Job) {
    this.#call = call;
    this.#job = job;
    this.#out = new ReplyWriter(call.context.buffers, call.out.protocol, 0);
    this.#startMs = call.context.runtime.monotonicMs();
    this.#database = call.database;
    this.#run = new Run(job.invocation, this);
    if (job.evaluation.script.usesDeclaredKeys)
      this.#allowedKeys = new Set(job.invocation.keys.map((key) => key.latin1));
  }

  start(): void {
    this.#paused(this.#job.engine.start(this.#run, this.#out));
  }

  call(args: readonly Buffer[], protocol: Protocol): Buffer | undefined {
    const recorded = this.#commands[this.#position++];
    if (recorded === undefined) {
      this.#commands.push({ args, protocol, reply: undefined, wasResumed: false });
      if (args.length > 1) this.#slots.add(slotOf(args[1]!, 0, Math.min(args[1]!.length, 256)));
      for (const arg of args) this.#record(arg);
      return undefined;
    }
    this.#hasDiverged =
      args.length !== recorded.args.length || args.some((arg, i) => !arg.equals(recorded.args[i]!));
    return this.#hasDiverged || recorded.wasResumed ? undefined : recorded.reply;
  }

  isPermitted(args: readonly Buffer[]): Buffer {
    const { context, session } = this.#call;
    const spec = commandOf(context.commands, args);
    if (typeof spec === "string") return errorReply("ERR Invalid command passed to redis.acl_check_cmd()");
    const isPermitted =
      session.user !== undefined && permissionRefusal(session.user, spec, args) === undefined;
    return Buffer.from(isPermitted ? "#t\r\n" : "#f\r\n");
  }

  log(level: number, message: string): void {
    if (this.#position === this.#commands.length)
      this.#job.environment.log(this.#job.invocation.sha, level, message);
  }

  #paused(failure: string | undefined): void {
    this.#steps += this.#run.steps;
    const error = failure ?? this.#violation();
    if (error !== undefined || !this.#run.isSuspended) {
      this.#end(error);
      return;
    }
    const call = this.#call;
    const command = this.#commands[this.#position - 1]!;
    if (command.reply !== undefined) {
      call.work(() => this.#resume(command));
      return;
    }
    const out = new ReplyBuffer<Handler>(call.context.buffers, command.protocol);
    const ended = (): void => {
      command.reply = this.#record(out.drain());
      const error = call.attempt!.transaction.error?.message ?? out.limitError;
      if (error === undefined) call.work(() => this.#resume(command));
      else this.#end(error);
    };
    this.#execute(call.part(ended, out), command.args);
  }

  #violation(): string | undefined {
    const { isSuspended } = this.#run;
    if (this.#hasDiverged || (!isSuspended && this.#position < this.#commands.length))
      return `${limitPrefix}the script called different commands when it was replayed`;
    if (!isSuspended) return undefined;
    if (this.#steps > totalStepsMax) return limitError("step");
    if (this.#commands.length > commandsMax) return limitError("command");
    if (this.#recordedBytes > recordedBytesMax) return limitError("memory");
    const elapsedMs = this.#call.context.runtime.monotonicMs() - this.#startMs;
    return elapsedMs > durationMsMax || this.#holdsOthersUp(elapsedMs) ? limitError("time") : undefined;
  }

  #holdsOthersUp(elapsedMs: number): boolean {
    if (elapsedMs < Math.max(contendedMs.min, this.#polledAtMs + contendedMs.pollEvery)) return false;
    const perKey = elapsedMs < contendedMs.max ? modest.commandsPerKey : 0;
    if (this.#steps <= stepsMax && this.#commands.length <= modest.commands + perKey * this.#slots.size)
      return false;
    this.#polledAtMs = elapsedMs;
    return this.#call.attempt!.transaction.pollContention();
  }

  #resume(command: Command): void {
    const { engine, invocation } = this.#job;
    command.wasResumed = engine.canResume(this.#run, command.reply!);
    if (command.wasResumed) {
      this.#paused(engine.resume(this.#run, command.reply!, this.#out));
      return;
    }
    engine.abandon(this.#run);
    this.#run = new Run(invocation, this);
    this.#position = 0;
    this.start();
  }

  #execute(part: Call, args: readonly Buffer[]): void {
    const job = this.#job;
    const spec = this.#admit(args);
    if (typeof spec === "string") part.error(spec);
    else if (spec.name === "select") {
      this.#database = parseDatabase(args[1]!) as number;
      part.ok();
    } else if (spec.name === "time") {
      job.time ??= job.environment.time(part.context.runtime.wallMs());
      part.out.raw(job.time);
      part.end();
    } else part.handle({ spec, args: storedArgs(spec, args, this.#database), database: this.#database });
  }

  /** The command, or an error's text. */
  #admit(args: readonly Buffer[]): CommandSpec | string {
    const spec = this.#job.environment.commandOf(args, this.#job.evaluation.isReadOnly);
    if (typeof spec === "string") return spec;
    const allowed = this.#allowedKeys;
    if (
      allowed !== undefined &&
      keyPositions(spec, args)?.some((i) => !allowed.has(args[i]!.toString("latin1")))
    )
      return "ERR Script attempted to access an undeclared key";
    return (
      refusal(this.#call.session, spec, args)
        ?.replace(/^NOPERM/, "ERR ACL failure in script:")
        .replace(/^MOVED.*/, "ERR Script attempted to access a non local key in a cluster node") ?? spec
    );
  }

  #record(bytes: Buffer): Buffer {
    this.#recordedBytes += bufferOverheadBytes + bytes.length;
    this.#call.hold(bufferOverheadBytes + bytes.length);
    return bytes;
  }

  #end(error: string | undefined): void {
    const call = this.#call;
    this.#job.engine.abandon(this.#run);
    call.hold(-this.#recordedBytes);
    if (error === undefined) writeScriptReply(call.out, this.#out.drain());
    else call.out.error(error);
    this.#out.reset();
    call.end();
  }
}

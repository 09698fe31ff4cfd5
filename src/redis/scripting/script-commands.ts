/**
 * Executes the commands of a script under its transaction's locks. A batch runs in waves: the commands of one wave are sent
 * together, and keep their order within each slot.
 */
import { slotOf } from "../../ring/partition-map/slots.ts";
import { clientKey } from "../../storage/databases.ts";
import type { Call, Handler } from "../execution/call.ts";
import { commandOf, refusal } from "../execution/dispatch.ts";
import { limitFailure } from "../execution/isolation.ts";
import { eachResult } from "../execution/multi-key.ts";
import { joined } from "../execution/operation-list.ts";
import { permissionRefusal } from "../execution/permission.ts";
import type { Plan } from "../execution/plan.ts";
import { ReplyBuffer } from "../execution/reply-buffer.ts";
import { planOf, writeReply } from "../execution/reply-plan.ts";
import { PlanWriter } from "../execution/reply-plan-writer.ts";
import { isErrorReply } from "../lua/conversions.ts";
import { limitError } from "../lua/engine.ts";
import { Need, type ScriptCommand } from "../lua/run.ts";
import type { CommandSpec } from "../registry/command-table.ts";
import { keyPositions } from "../registry/key-positions.ts";
import { parseDatabase, storedArgs } from "../registry/stored-keys.ts";
import { type Environment, isPublish, timeReply } from "./environment.ts";
import type { Evaluation } from "./evaluation.ts";
import { type Prefetched, ReadAhead, readAheadKeysMin, type Series } from "./read-ahead.ts";
import type { ScriptTimeout } from "./timeout.ts";

/** The limit on multi-step commands in one wave, each of which may hold a large value. */
const handlersMax = 16;
/** Messages are kept until the script commits. */
const publishedBytesMax = 64 * 1024 * 1024;
const messageOverheadBytes = 500;
/** The limit on the arguments of deferred commands, each of which counts as {@link argumentOverheadBytes} more. */
const deferredBytesMax = 1024 * 1024;
const argumentOverheadBytes = 256;

export interface BatchResult {
  /** Why the script must be rolled back: a limit error, or the failure of its transaction. */
  failure: string | undefined;
  /** A command has failed after the script continued on the assumption that it would succeed. */
  isMispredicted: boolean;
  /** The reply to the last command, if the script waits for it. */
  reply: Buffer | undefined;
}

/** An admitted command. */
interface Step {
  readonly command: ScriptCommand;
  /** Undefined if the command may use any key. */
  readonly slots: readonly number[] | undefined;
  /** Adjacent plans are executed together. */
  readonly work: Plan | Handler;
  /** Whether the command may move data from one partition to another. */
  readonly mayMove?: boolean;
  /** Set for a read that the script waits for, and whose successors may be read ahead. */
  readonly series?: Series | undefined;
}

export class ScriptCommands {
  /** Once set, no further wave is sent, and the batch fails with this error. */
  failure: string | undefined;
  readonly #call: Call;
  readonly #environment: Environment;
  readonly #evaluation: Evaluation;
  readonly #timeout: ScriptTimeout;
  /** Undefined if the script runs alone on its connection, and so may use any key. */
  readonly #allowedKeys: ReadonlySet<string> | undefined;
  readonly #readAhead: ReadAhead | undefined;
  /** The steps that haven't been sent. */
  readonly #deferred: Step[] = [];
  #deferredBytes = 0;
  #database: number;
  #time: Promise<Buffer> | undefined;
  #publishedBytes = 0;

  constructor(call: Call, environment: Environment, evaluation: Evaluation, timeout: ScriptTimeout) {
    this.#timeout = timeout;
    this.#call = call;
    this.#environment = environment;
    this.#evaluation = evaluation;
    this.#database = call.database;
    if (evaluation.script.usesDeclaredKeys)
      this.#allowedKeys = new Set(evaluation.keys.map((key) => clientKey(key).toString("latin1")));
    // Client tracking has to see each command.
    if (evaluation.keys.length >= readAheadKeysMin && call.session.tracking === undefined)
      this.#readAhead = new ReadAhead(call, environment.definitions, evaluation.keys);
  }

  /** Whether the next batch begins with commands of earlier ones. */
  get hasDeferred(): boolean {
    return this.#deferred.length > 0;
  }

  /** Frees what was read ahead. */
  end(): void {
    this.#readAhead?.clear();
  }

  /** `isAwaited`: the script waits for the reply to the last command. */
  execute(commands: readonly ScriptCommand[], isAwaited: boolean, done: (result: BatchResult) => void): void {
    const result: BatchResult = { failure: undefined, isMispredicted: false, reply: undefined };
    const isBatched = this.#deferred.length + commands.length > 1;
    for (const [i, command] of commands.entries()) {
      const step = this.#stepOf(command, isBatched, isAwaited && i === commands.length - 1);
      if (step instanceof Uint8Array) result.reply = step;
      else this.#defer(step);
    }
    // A reply that was read ahead doesn't depend on the steps before it, so they can join a larger batch.
    const steps =
      result.reply === undefined || this.#deferredBytes > deferredBytesMax ? this.#takeDeferred() : [];
    const awaited = isAwaited && result.reply === undefined ? steps.at(-1) : undefined;
    if (this.#publishedBytes > publishedBytesMax) this.failure = limitError("memory");
    let series = awaited?.series;
    const continueAt = (from: number): void => {
      if (from < steps.length) result.failure ??= this.failure;
      result.failure = this.#call.attempt!.transaction.error?.message ?? result.failure;
      const isOver = from === steps.length && series === undefined;
      if (isOver || result.failure !== undefined || result.isMispredicted) {
        done(result);
        return;
      }
      const wave = waveAt(steps, from);
      const answered = (): void => {
        if (wave.length === 0) series = undefined;
        this.#timeout.commandsAnswered();
        this.#call.work(() => continueAt(from + wave.length));
      };
      this.#timeout.commandsSent();
      if (wave.length > 0) this.#send(wave, awaited, result, answered);
      else this.#readAhead!.fetch(series!, answered);
    };
    continueAt(0);
  }

  #defer(step: Step): void {
    this.#deferred.push(step);
    for (const { length } of step.command.args) this.#deferredBytes += argumentOverheadBytes + length;
  }

  #takeDeferred(): Step[] {
    this.#deferredBytes = 0;
    return this.#deferred.splice(0);
  }

  #send(wave: readonly Step[], awaited: Step | undefined, result: BatchResult, ended: () => void): void {
    const call = this.#call;
    const { transaction } = call.attempt!;
    let pending = wave.length;
    const partFor = (step: Step): Call => {
      const out = new ReplyBuffer<Handler>(call.context.buffers, step.command.protocol);
      const moves = Number(step.mayMove === true);
      transaction.movesInFlight += moves;
      return call.part(() => {
        transaction.movesInFlight -= moves;
        const reply = out.drain();
        result.failure ??= out.limitError;
        if (step === awaited) result.reply = reply;
        else result.isMispredicted ||= step.command.need === Need.success && isErrorReply(reply);
        if (--pending === 0) ended();
      }, out);
    };
    const plans: Plan[] = [];
    const writers: PlanWriter[] = [];
    for (const step of wave) {
      if (typeof step.work === "function") step.work(partFor(step));
      else {
        plans.push(step.work);
        writers.push(new PlanWriter(partFor(step), [step.work], "one"));
      }
    }
    if (plans.length > 0) executeTogether(call, plans, writers, () => this.#progressed());
  }

  /** A wave with large replies takes many rounds. They count as separate waits, and the timeout ends them. */
  #progressed(): void {
    this.#timeout.commandsAnswered();
    this.#timeout.commandsSent();
    if (this.failure !== undefined) this.#call.attempt!.transaction.abort(limitFailure(this.failure));
  }

  /** Returns the reply instead if it was read ahead. `isBatched`: there are other commands, whose order matters. */
  #stepOf(command: ScriptCommand, isBatched: boolean, isAwaited: boolean): Step | Buffer {
    const local = (work: Handler): Step => ({ command, slots: [], work });
    if (command.need === Need.permission) return local((part) => checkPermission(part, command.args));
    const spec = this.#admit(command.args);
    if (typeof spec === "string") return local((part) => part.error(spec));
    const { onWrite } = this.#evaluation;
    if (onWrite !== undefined && (spec.flags.has("write") || isPublish(spec))) {
      this.failure = "ERR the probe has reached a write";
      onWrite();
    }
    if (spec.name === "time") return local((part) => this.#replyWithTime(part));
    if (spec.name === "select") {
      this.#database = parseDatabase(command.args[1]!) as number;
      return local((part) => part.ok());
    }
    const database = this.#database;
    const args = storedArgs(spec, command.args, database);
    if (isPublish(spec)) this.#publishedBytes += messageOverheadBytes + args[1]!.length + args[2]!.length;
    this.#readAhead?.invalidate(spec, args);
    const series = isAwaited ? this.#readAhead?.seriesOf(spec, args) : undefined;
    const prefetched = series && this.#readAhead!.take(series);
    if (prefetched !== undefined) return this.#replyOf(spec, command, prefetched);
    const handler: Handler = (part) => part.handle({ spec, args, database });
    const positions = keyPositions(spec, args) ?? [];
    const { across, isolation = "strict" } = this.#environment.definitions[spec.name]!;
    const mayMove =
      (positions.length > 1 || spec.name === "move") &&
      across !== undefined &&
      isolation === "strict" &&
      spec.flags.has("write");
    // The destination of MOVE is not among its keys.
    if (!isBatched || spec.coversKeyspace || spec.name === "move")
      return { command, slots: undefined, work: handler, mayMove, series };
    const slots = positions.map((i) => slotOf(args[i]!));
    const plan = this.#joinablePlan(spec, args);
    return { command, slots, work: plan ?? handler, mayMove: mayMove && plan === undefined, series };
  }

  /** Counts the call, because the command bypasses its handler. */
  #replyOf({ name }: CommandSpec, { protocol }: ScriptCommand, { plan, result }: Prefetched): Buffer {
    const { context } = this.#call;
    const out = new ReplyBuffer<Handler>(context.buffers, protocol);
    context.counts.of(name).calls++;
    writeReply({ out, context }, plan, result);
    return out.drain();
  }

  /** Counts the call, because the command then bypasses its handler. Client tracking has to see each command. */
  #joinablePlan(spec: CommandSpec, args: readonly Buffer[]): Plan | undefined {
    const call = this.#call;
    const planner = this.#environment.definitions[spec.name]!.plan;
    const plan = planner && call.session.tracking === undefined ? planOf(call, planner, args) : undefined;
    if (typeof plan !== "object" || plan.mayEscalate === true || plan.operations.length === 0)
      return undefined;
    call.context.counts.of(spec.name).calls++;
    return plan;
  }

  /** Returns the command or an error message. */
  #admit(args: readonly Buffer[]): CommandSpec | string {
    const spec = this.#environment.commandOf(args, this.#evaluation.isReadOnly);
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

  /** As in Redis, time stands still during a script. */
  #replyWithTime(part: Call): void {
    this.#time ??= part
      .attempt!.transaction.chooseTime((earliestMicros) =>
        this.#environment.time(part.context.runtime.wallMs(), earliestMicros),
      )
      .then(timeReply);
    void this.#time.then((reply) => {
      part.out.raw(reply);
      part.end();
    });
  }
}

/**
 * The longest sequence of steps that can be sent together. Plans keep their order, whereas a handler needs
 * its slots to itself.
 */
function waveAt(steps: readonly Step[], from: number): Step[] {
  const planned = new Set<number>();
  const handled = new Set<number>();
  let handlers = 0;
  let end = from;
  for (; end < steps.length; end++) {
    const { slots, work } = steps[end]!;
    if (slots === undefined) break;
    const isHandler = typeof work === "function";
    if (slots.some((slot) => handled.has(slot) || (isHandler && planned.has(slot)))) break;
    if (isHandler && slots.length > 0 && ++handlers > handlersMax) break;
    for (const slot of slots) (isHandler ? handled : planned).add(slot);
  }
  return steps.slice(from, Math.max(end, from + 1));
}

/** Gives each writer the results of the plan at its position. */
function executeTogether(
  call: Call,
  plans: readonly Plan[],
  writers: readonly PlanWriter[],
  progressed: () => void,
): void {
  let [at, count] = [0, 0];
  eachResult(
    call,
    joined(plans.map(({ operations }) => operations)),
    (result) => {
      progressed();
      writers[at]!.next(result);
      if (++count < plans[at]!.operations.length) return;
      count = 0;
      writers[at++]!.end(undefined);
    },
    (error) => {
      for (const writer of writers.slice(at)) writer.end(error);
    },
  );
}

function checkPermission(call: Call, args: readonly Buffer[]): void {
  const { context, session } = call;
  const spec = commandOf(context.commands, args);
  if (typeof spec === "string") {
    call.error("ERR Invalid command passed to redis.acl_check_cmd()");
    return;
  }
  const isPermitted = session.user !== undefined && permissionRefusal(session.user, spec, args) === undefined;
  call.out.raw(Buffer.from(isPermitted ? "#t\r\n" : "#f\r\n"));
  call.end();
}

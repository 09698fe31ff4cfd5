/** Runs a script on the main thread, as a coroutine that yields at each command. Thousands can be suspended at once. */
import type { RedisContext } from "../../execution/session.ts";
import type { Engine } from "../../lua/engine.ts";
import { stepsMax } from "../../lua/instance.ts";
import { Run, type ScriptCommand, type ScriptHost } from "../../lua/run.ts";
import { ReplyWriter } from "../../resp/writer.ts";
import { CommandBuffer, discardedReply } from "./command-buffer.ts";
import type { Runner, RunnerListener, RunnerOptions } from "./runner.ts";

/** What each command adds to the budget, up to `stepsMax`. A script that computes more than this per command needs a thread. */
const stepsPerCommand = 5_000;

/**
 * Why a script needs a worker thread: it computed for too long, or it called a command where Lua 5.1 can't yield,
 * such as inside `pcall`.
 */
export type ThreadReason = "long" | "cannotYield";

export interface CoroutineListener extends RunnerListener {
  /** The script can't continue on the main thread. `reason` is undefined if the script itself is not the cause. */
  needsThread(reason: ThreadReason | undefined): void;
}

export class CoroutineRunner implements Runner, ScriptHost {
  readonly #context: RedisContext;
  readonly #engine: Engine;
  readonly #listener: CoroutineListener;
  readonly #run: Run;
  readonly #buffer: CommandBuffer;
  readonly #out: ReplyWriter;
  #steps = stepsMax;

  constructor(context: RedisContext, engine: Engine, options: RunnerOptions, listener: CoroutineListener) {
    this.#context = context;
    this.#engine = engine;
    this.#listener = listener;
    this.#run = new Run(options.invocation, this);
    this.#buffer = new CommandBuffer(options.checks);
    this.#out = new ReplyWriter(context.buffers, options.protocol, 0);
  }

  start(): void {
    this.#paused(this.#engine.start(this.#run, this.#out, this.#steps));
  }

  resume(reply: Buffer): void {
    if (!this.#engine.canResume(this.#run)) this.#listener.needsThread(undefined);
    else this.#paused(this.#engine.resume(this.#run, reply, this.#out, this.#steps));
  }

  stop(): void {
    this.#engine.abandon(this.#run);
    this.#out.reset();
  }

  call(command: ScriptCommand): Buffer | undefined {
    return this.#buffer.add(command) ? discardedReply : undefined;
  }

  log(level: number, message: string): void {
    this.#listener.log(level, message);
  }

  monotonicMs(): number {
    return this.#context.runtime.monotonicMs();
  }

  #paused(failure: string | undefined): void {
    const run = this.#run;
    const commands = this.#buffer.take();
    this.#steps = Math.min(this.#steps - run.steps + commands.length * stepsPerCommand, stepsMax);
    if (failure !== undefined) this.#listener.needsThread("long");
    else if (!run.isSuspended) this.#listener.finished(commands, this.#out.drain(), false);
    else if (run.yielded === undefined) this.#listener.needsThread("cannotYield");
    else this.#listener.suspended(commands);
  }
}

/**
 * Runs a script under slot locks, within `--script-timeout`, at its client's node or at the owner to which it
 * was forwarded. It normally starts as a coroutine. If it needs a worker thread, its transaction is rolled
 * back and rerun there.
 */
import type { Attempts, Transaction } from "../../node/transactions/transaction.ts";
import { clientKey } from "../../storage/databases.ts";
import { spanOf } from "../../storage/span.ts";
import type { Call } from "../execution/call.ts";
import { isolated } from "../execution/isolation.ts";
import { type Engine, limitError } from "../lua/engine.ts";
import type { Invocation, ScriptCommand } from "../lua/run.ts";
import type { Environment } from "./environment.ts";
import { type Evaluation, writeScriptReply } from "./evaluation.ts";
import { shortCommandsMax } from "./runners/command-buffer.ts";
import { type CoroutineListener, CoroutineRunner, type ThreadReason } from "./runners/coroutine-runner.ts";
import type { Runner } from "./runners/runner.ts";
import type { ThreadPool } from "./runners/thread-pool.ts";
import { ThreadRunner } from "./runners/thread-runner.ts";
import { type BatchResult, ScriptCommands } from "./script-commands.ts";
import { ScriptTimeout, type TimeoutListener } from "./timeout.ts";

/**
 * A long script waits this long for a slot, plus the time that it has run. That outlasts a transaction that
 * is itself waiting for the script. Of two scripts that wait for each other, the one that has done less gives
 * up first.
 */
const lockWaitMs = 400;
/** A script that ends sooner in a thread starts on the main thread again next time, unless it took too many steps for that. */
const shortRunMs = 20;

export interface ScriptResources {
  readonly environment: Environment;
  readonly engine: Engine;
  readonly threads: ThreadPool;
  /** Tells all nodes that their clients may be waiting for a script. */
  extendDeadlines(): void;
}

/** What earlier attempts of a transaction have found out about its scripts. */
interface Findings {
  needsThread: boolean;
  /** See `Checks`. */
  checkedFrom: number;
}

const findingsOf = new WeakMap<Attempts, Findings>();

export function runUnderLocks(call: Call, evaluation: Evaluation, resources: ScriptResources): void {
  const { script, keys, args } = evaluation;
  // All attempts get the same seed, so that they compute the same keys.
  const invocation = {
    sha: script.sha,
    source: script.source,
    keys: keys.map((key) => spanOf(clientKey(key))),
    args: args.map(spanOf),
    seed: call.context.runtime.random(),
  };
  isolated((locked) =>
    locked.work(() => new ScriptAttempt(locked, evaluation, invocation, resources).start()),
  )(call);
}

class ScriptAttempt implements CoroutineListener, TimeoutListener {
  readonly #call: Call;
  readonly #transaction: Transaction;
  readonly #evaluation: Evaluation;
  readonly #resources: ScriptResources;
  readonly #findings: Findings;
  readonly #commands: ScriptCommands;
  readonly #runner: Runner;
  readonly #timeout: ScriptTimeout;
  #state: "computing" | "executing" | "ended" = "computing";
  /** The index of the first command in the batch that is executed next. */
  #batchFrom = 0;

  constructor(call: Call, evaluation: Evaluation, invocation: Invocation, resources: ScriptResources) {
    const { environment, engine, threads } = resources;
    const { context } = call;
    const { transaction } = call.attempt!;
    const findings = findingsOf.get(transaction.attempts) ?? {
      needsThread: false,
      checkedFrom: Number.POSITIVE_INFINITY,
    };
    findingsOf.set(transaction.attempts, findings);
    const { isSpeculative } = transaction.attempts;
    const checks = { checkedFrom: findings.checkedFrom, isSpeculative };
    const options = { invocation, protocol: call.out.protocol, checks };
    this.#call = call;
    this.#transaction = transaction;
    this.#evaluation = evaluation;
    this.#resources = resources;
    this.#findings = findings;
    this.#runner =
      findings.needsThread || !isSpeculative || evaluation.script.threadReason !== undefined
        ? new ThreadRunner(threads, options, this)
        : new CoroutineRunner(context, engine, options, this);
    this.#timeout = new ScriptTimeout(
      context.runtime,
      environment.timeoutMs,
      context.service.transactions!.requestDeadlineMs,
      this,
    );
    this.#commands = new ScriptCommands(call, environment, evaluation, this.#timeout);
  }

  start(): void {
    this.#enter("computing");
    this.#runner.start();
  }

  suspended(commands: readonly ScriptCommand[]): void {
    this.#execute(commands, true, ({ reply }) => {
      const { failure } = this.#commands;
      this.#enter("computing");
      if (failure === undefined) this.#runner.resume(reply!);
      else this.#fail(failure);
    });
  }

  finished(commands: readonly ScriptCommand[], reply: Buffer, isHeavy: boolean): void {
    const { script } = this.#evaluation;
    if (script.threadReason === "long" && !isHeavy && this.#timeout.elapsedMs < shortRunMs)
      script.threadReason = undefined;
    this.#execute(commands, false, () => {
      writeScriptReply(this.#call.out, reply);
      this.#end();
    });
  }

  failed(error: string): void {
    if (this.#state === "computing") this.#fail(error);
  }

  needsThread(reason: ThreadReason | undefined): void {
    this.#evaluation.script.threadReason ??= reason;
    this.#findings.needsThread = true;
    this.#rerun("the script had to move to a thread");
  }

  log(level: number, message: string): void {
    this.#resources.environment.log(this.#evaluation.script.sha, level, message);
  }

  queued(isQueued: boolean): void {
    this.#timeout.isPaused = isQueued;
  }

  isSlow(): void {
    this.#resources.extendDeadlines();
  }

  /** Commands in flight are awaited: if they are late because a node has failed, the transaction restarts instead. */
  timedOut(): void {
    const { context, timeoutMs } = this.#resources.environment;
    // The library has no option for this limit, but derives it from the request deadline.
    const source = context.reword === undefined ? "--script-timeout" : "`requestDeadlineMs` allows";
    this.#commands.failure = `${limitError("time")} (${source} ${timeoutMs}ms)`;
    this.failed(this.#commands.failure);
  }

  #enter(state: "computing" | "executing" | "ended"): void {
    this.#state = state;
    this.#transaction.isComputing = state === "computing";
  }

  #execute(
    commands: readonly ScriptCommand[],
    isAwaited: boolean,
    then: (result: BatchResult) => void,
  ): void {
    if (!this.#commands.hasDeferred) this.#batchFrom = this.#timeout.commands;
    this.#timeout.commands += commands.length;
    if (this.#timeout.commands > shortCommandsMax) this.#transaction.continueAsLong(this.#lockWaitMs);
    this.#enter("executing");
    const executed = (result: BatchResult): void => {
      if (result.isMispredicted && this.#transaction.error === undefined) this.#mispredicted();
      else if (result.failure !== undefined) this.#fail(result.failure);
      else then(result);
    };
    this.#call.work(() => this.#commands.execute(commands, isAwaited, executed));
  }

  readonly #lockWaitMs = (): number => {
    const { elapsedMs, leftMs } = this.#timeout;
    return Math.ceil(Math.min(lockWaitMs + elapsedMs, Math.max(leftMs, 1)));
  };

  /** The rerun waits for each command from the batch's first on, and a second rerun waits for all commands. */
  #mispredicted(): void {
    const findings = this.#findings;
    findings.checkedFrom = findings.checkedFrom === Number.POSITIVE_INFINITY ? this.#batchFrom : 0;
    this.#rerun("the script had to be rerun after a command failed");
  }

  #rerun(reason: string): void {
    this.#transaction.rerun(reason);
    this.#end();
  }

  #fail(error: string): void {
    this.#call.out.error(error);
    this.#end();
  }

  #end(): void {
    this.#enter("ended");
    this.#timeout.end();
    this.#commands.end();
    this.#transaction.continueAsUsual();
    this.#runner.stop();
    this.#call.end();
  }
}

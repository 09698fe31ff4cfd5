/** A script that runs under slot locks, on the main thread or in a worker thread. */
import type { Invocation, ScriptCommand } from "../../lua/run.ts";
import type { Protocol } from "../../resp/writer.ts";
import type { Checks } from "./command-buffer.ts";

export interface RunnerOptions {
  readonly invocation: Invocation;
  /** The protocol of the script's reply. */
  readonly protocol: Protocol;
  readonly checks: Checks;
}

export interface RunnerListener {
  /** The script waits for the reply to the last of these commands. */
  suspended(commands: readonly ScriptCommand[]): void;
  /**
   * The script has returned or raised an error. Its reply counts once these commands have been executed. `isHeavy`: it took
   * more steps than the main thread allows.
   */
  finished(commands: readonly ScriptCommand[], reply: Buffer, isHeavy: boolean): void;
  /** The script has exceeded a limit. */
  failed(error: string): void;
  /** The script starts or stops waiting for a thread, or for memory, that other scripts are using. */
  queued(isQueued: boolean): void;
  log(level: number, message: string): void;
}

export interface Runner {
  start(): void;
  resume(reply: Buffer): void;
  /** Frees the runner in any state. The listener is not called afterwards. */
  stop(): void;
}

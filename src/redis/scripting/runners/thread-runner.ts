/** Runs a script in a worker thread, where it may compute for as long as its timeout allows and block at any command. */
import { messageOf } from "../../../base/errors.ts";
import type { Timer } from "../../../base/runtime.ts";
import { limitPrefix } from "../../../engine/results/result.ts";
import type { Runner, RunnerListener, RunnerOptions } from "./runner.ts";
import type { Thread, ThreadListener } from "./thread.ts";
import { decodeCommands, encodeStart, type ThreadMessage, transferable } from "./thread-messages.ts";
import type { ThreadPool } from "./thread-pool.ts";

/** After this time a script counts as long. */
const shortMs = 100;

export class ThreadRunner implements Runner, ThreadListener {
  readonly #pool: ThreadPool;
  readonly #options: RunnerOptions;
  readonly #listener: RunnerListener;
  /** `stopping`: a stop has been requested, but the script is still running. */
  #state: "new" | "started" | "stopping" | "ended" = "new";
  #thread: Thread | undefined;
  #needsMemory = false;
  #shortTimer: Timer | undefined;
  /** `requested`: the runner still holds its permit from `threads`. */
  #longPermit: "none" | "requested" | "granted" = "none";

  constructor(pool: ThreadPool, options: RunnerOptions, listener: RunnerListener) {
    this.#pool = pool;
    this.#options = options;
    this.#listener = listener;
  }

  start(): void {
    this.#state = "started";
    this.#listener.queued(true);
    this.#pool.threads.acquire(this.#threadGranted);
  }

  resume(reply: Buffer): void {
    this.#thread!.send(transferable(reply));
  }

  stop(): void {
    if (this.#state !== "started") return;
    this.#state = "stopping";
    if (this.#thread === undefined) this.#end();
    else this.#thread.stop();
  }

  received(message: ThreadMessage): void {
    const listener = this.#listener;
    const isStopping = this.#state === "stopping";
    if (message.kind === "finished" || message.kind === "failed") this.#end();
    if (isStopping) return;
    switch (message.kind) {
      case "suspended":
        listener.suspended(decodeCommands(message.commands));
        break;
      case "finished":
        listener.finished(decodeCommands(message.commands), Buffer.from(message.reply), message.isHeavy);
        break;
      case "failed":
        listener.failed(message.error);
        break;
      case "log":
        listener.log(message.level, message.message);
        break;
      case "memory":
        if (this.#needsMemory) this.#memoryGranted();
        else {
          this.#needsMemory = true;
          listener.queued(true);
          this.#pool.largeMemory.acquire(this.#memoryGranted);
        }
    }
  }

  crashed(thrown: unknown): void {
    this.received({
      kind: "failed",
      error: `${limitPrefix}the script's thread failed: ${messageOf(thrown)}`,
    });
  }

  readonly #threadGranted = (): void => {
    this.#listener.queued(false);
    this.#thread = this.#pool.take();
    this.#thread.listener = this;
    this.#thread.start(encodeStart(this.#options));
    this.#shortTimer = this.#pool.runtime.after(shortMs, () => {
      this.#longPermit = "requested";
      this.#pool.longThreads.acquire(this.#longGranted);
    });
  };

  readonly #longGranted = (): void => {
    this.#longPermit = "granted";
    this.#pool.threads.release(this.#threadGranted);
  };

  readonly #memoryGranted = (): void => {
    if (this.#state !== "started") return;
    this.#listener.queued(false);
    this.#thread!.send(new ArrayBuffer(0));
  };

  /** Called once the runner's thread, if it has one, is no longer running the script. */
  #end(): void {
    const thread = this.#thread;
    this.#state = "ended";
    this.#shortTimer?.cancel();
    if (thread !== undefined && this.#needsMemory) {
      void thread.terminate(this.#pool.runtime).then(() => this.#release());
      return;
    }
    if (thread !== undefined) this.#pool.giveBack(thread);
    this.#release();
  }

  #release(): void {
    if (this.#needsMemory) this.#pool.largeMemory.release(this.#memoryGranted);
    if (this.#longPermit !== "none") this.#pool.longThreads.release(this.#longGranted);
    if (this.#longPermit !== "granted") this.#pool.threads.release(this.#threadGranted);
  }
}

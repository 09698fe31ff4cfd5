/** Runs a script in a worker thread, where it may compute for as long as its timeout allows and block at any command. */
import { messageOf } from "../../../base/errors.ts";
import type { Timer } from "../../../base/runtime.ts";
import { limitPrefix } from "../../../cache/keyspace/result.ts";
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
  #state: "new" | "started" | "finished" | "stopped" = "new";
  #thread: Thread | undefined;
  #needsMemory = false;
  #shortTimer: Timer | undefined;
  /** `requested`: it still has its permit of `threads`. */
  #longPermit: "none" | "requested" | "granted" = "none";

  constructor(pool: ThreadPool, options: RunnerOptions, listener: RunnerListener) {
    this.#pool = pool;
    this.#options = options;
    this.#listener = listener;
  }

  start(): void {
    this.#state = "started";
    this.#pool.threads.acquire(this.#threadGranted);
  }

  resume(reply: Buffer): void {
    this.#thread!.send(transferable(reply));
  }

  stop(): void {
    const state = this.#state;
    this.#state = "stopped";
    if (state === "new" || state === "stopped") return;
    this.#shortTimer?.cancel();
    const thread = this.#thread;
    if (thread === undefined) this.#release();
    else if (state === "finished" && !this.#needsMemory) {
      this.#pool.giveBack(thread);
      this.#release();
    } else void thread.terminate().then(() => this.#release());
  }

  received(message: ThreadMessage): void {
    const listener = this.#listener;
    switch (message.kind) {
      case "suspended":
        listener.suspended(decodeCommands(message.commands));
        break;
      case "finished":
        this.#state = "finished";
        this.stop();
        listener.finished(decodeCommands(message.commands), Buffer.from(message.reply));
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
          this.#pool.largeMemory.acquire(this.#memoryGranted);
        }
    }
  }

  crashed(thrown: unknown): void {
    this.#listener.failed(`${limitPrefix}the script's thread failed: ${messageOf(thrown)}`);
  }

  readonly #threadGranted = (): void => {
    this.#thread = this.#pool.take();
    this.#thread.listener = this;
    this.#thread.send(encodeStart(this.#options));
    this.#shortTimer = this.#pool.runtime.after(shortMs, () => {
      this.#longPermit = "requested";
      this.#pool.longThreads.acquire(this.#longGranted);
    });
  };

  readonly #longGranted = (): void => {
    this.#longPermit = "granted";
    this.#pool.threads.release(this.#threadGranted);
  };

  readonly #memoryGranted = (): void => this.#thread!.send(new ArrayBuffer(0));

  #release(): void {
    if (this.#needsMemory) this.#pool.largeMemory.release(this.#memoryGranted);
    if (this.#longPermit !== "none") this.#pool.longThreads.release(this.#longGranted);
    if (this.#longPermit !== "granted") this.#pool.threads.release(this.#threadGranted);
  }
}

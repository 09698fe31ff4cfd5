/** A node's worker threads for scripts. They start on demand, and end after a while without work. */
import type { Runtime, Timer } from "../../../base/runtime.ts";
import type { Log } from "../../../telemetry/log.ts";
import { Thread } from "./thread.ts";

const idleMs = 30_000;

/** Admits a limited number of holders, in arrival order. */
export class Permits {
  readonly #waiting = new Set<() => void>();
  #free: number;

  constructor(count: number) {
    this.#free = count;
  }

  /** Calls `granted` now or later. Its holder must call {@link release}. */
  acquire(granted: () => void): void {
    if (this.#free === 0) this.#waiting.add(granted);
    else {
      this.#free--;
      granted();
    }
  }

  /** Gives up the permit, or the place in the queue. */
  release(granted: () => void): void {
    if (this.#waiting.delete(granted)) return;
    const [next] = this.#waiting;
    if (next === undefined) this.#free++;
    else {
      this.#waiting.delete(next);
      next();
    }
  }
}

export class ThreadPool {
  /** {@link take} needs one of these. */
  readonly threads: Permits = new Permits(4);
  /** A script that runs long trades its permit for one of these, so that it doesn't keep short ones waiting. */
  readonly longThreads: Permits = new Permits(4);
  /** Only one script at a time may use more than the initial 16 MiB of Lua memory. */
  readonly largeMemory: Permits = new Permits(1);
  readonly runtime: Runtime;
  readonly #log: Log;
  readonly #idle: { readonly thread: Thread; readonly timer: Timer }[] = [];
  #isClosed = false;

  constructor(runtime: Runtime, log: Log) {
    this.runtime = runtime;
    this.#log = log;
  }

  take(): Thread {
    const idle = this.#idle.pop();
    idle?.timer.cancel();
    return idle === undefined || idle.thread.isTerminated ? new Thread(this.#log) : idle.thread;
  }

  /** Takes back a thread whose script has finished. */
  giveBack(thread: Thread): void {
    thread.listener = undefined;
    if (this.#isClosed) void thread.terminate(this.runtime);
    // The oldest is first, and its timer is the next to fire.
    else
      this.#idle.push({
        thread,
        timer: this.runtime.after(idleMs, () => void this.#idle.shift()!.thread.terminate(this.runtime)),
      });
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    for (const { timer } of this.#idle) timer.cancel();
    await Promise.all(this.#idle.splice(0).map(({ thread }) => thread.terminate(this.runtime)));
  }
}

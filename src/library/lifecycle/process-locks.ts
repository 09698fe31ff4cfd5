/** What a process keeps track of about its locks. */
import { RecentMap } from "../../base/recent-map.ts";
import { type Runtime, settledWithin } from "../../base/runtime.ts";

/** A running call of `withLock`. */
export interface LockCall {
  /** Aborts the work's signal, and resolves when the work has ended and its lock is released. Absent until the lock is held. */
  stop?: () => Promise<void>;
  /** Sends the release synchronously. Only for an exit, after which the work can't continue. */
  abandon?: () => void;
  /** Whether the work may have started a child process that is still running. Absent until the lock is held. */
  hasChild?: () => boolean;
}

/** How long a closing cache waits for aborted work. Work that ignores its signal keeps its lock. */
const stopMsMax = 1_000;
/** A process that has taken a lock back to back for `runMsMax` pauses for `yieldMs`, in which a woken waiter can take it. */
const runMsMax = 100;
const yieldMs = 10;
const runsKept = 256;

export class ProcessLocks {
  readonly calls: Set<LockCall> = new Set();
  /** The locks whose release is being repeated. */
  repeatedReleases = 0;
  readonly #runtime: Runtime;
  /** By key, this process's latest run of consecutive holds, on the monotonic clock. */
  readonly #runs = new RecentMap<{ readonly fromMs: number; readonly untilMs: number }>(runsKept);

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  /** Records a release of the lock that was requested at `askedAtMs`. A wait counts towards the run, because others may be waiting too. */
  released(key: string, askedAtMs: number): void {
    const last = this.#runs.get(key);
    const continues =
      last !== undefined && askedAtMs - last.untilMs < yieldMs && last.untilMs - last.fromMs <= runMsMax;
    this.#runs.set(key, {
      fromMs: continues ? last.fromMs : askedAtMs,
      untilMs: this.#runtime.monotonicMs(),
    });
  }

  /** How long the next attempt should pause. A releaser would otherwise always beat the waiter, which must first be woken. */
  pauseMsOf(key: string): number {
    const last = this.#runs.get(key);
    if (last === undefined || last.untilMs - last.fromMs <= runMsMax) return 0;
    return Math.max(last.untilMs + yieldMs - this.#runtime.monotonicMs(), 0);
  }

  stopAll(): Promise<void> {
    return settledWithin(
      this.#runtime,
      Promise.all(Array.from(this.calls, (call) => call.stop?.())),
      stopMsMax,
    );
  }

  abandonAll(): void {
    for (const call of this.calls) if (call.hasChild?.() !== true) call.abandon?.();
    this.calls.clear();
  }
}

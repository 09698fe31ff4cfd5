/** Ties a ring's state to the signals and the exit of its process. */
import { counted } from "../base/counted.ts";
import type { Runtime } from "../base/runtime.ts";
import { watchFatalSignals } from "../process/fatal-signals.ts";
import { onProcessExit, warnAtExit } from "../process/process-exit.ts";
import { ShutdownSignals } from "../process/shutdown-signals.ts";
import type { Log } from "../telemetry/log.ts";
import { Readiness, type ReadyRing } from "./readiness.ts";

interface BoundRing extends ReadyRing {
  readonly hasOthers: boolean;
  readonly isStalled: boolean;
  /** How many partitions have state that `onRelease` hasn't saved. */
  readonly unsaved: number;
  ownedPartitions(): number[];
  drain(): Promise<void>;
  close(): Promise<void>;
  releaseOnStandby(): Promise<void>;
}

export class ProcessBinding {
  readonly #ring: BoundRing;
  readonly #closed: Promise<void>;
  readonly #runtime: Runtime;
  readonly #log: Log;
  #signals: ShutdownSignals | undefined;
  #bound: Promise<void> | undefined;

  constructor(ring: BoundRing, closed: Promise<void>, runtime: Runtime, log: Log) {
    this.#ring = ring;
    this.#closed = closed;
    this.#runtime = runtime;
    this.#log = log;
  }

  /** `bindToProcess` for a ring without a cache. Resolves when it is ready or closed. */
  bind(): Promise<void> {
    if (this.#bound !== undefined) return this.#bound;
    this.#followSignals();
    const readiness = new Readiness(this.#ring, this.#runtime, this.#log);
    void this.#closed.then(() => readiness.close());
    this.#bound = Promise.race([readiness.first, this.#closed]);
    return this.#bound;
  }

  /** Runs `onRelease` before a signal ends the process, and warns at any exit without it. A cache follows SIGTERM and SIGINT itself. */
  saveBeforeExit(hasCache: boolean): void {
    const ring = this.#ring;
    if (!hasCache) this.#followSignals();
    const unwatch = watchFatalSignals(() =>
      (hasCache ? ring.releaseOnStandby() : ring.close()).catch(() => {}),
    );
    const unfollow = onProcessExit((step) => {
      if (step !== "leave" || ring.unsaved === 0) return;
      const message = `the process is ending before onRelease has finished for ${counted(ring.unsaved, "partition")}: await close() before exiting`;
      this.#log.error({ event: "release-incomplete", err: new Error(message) }, message);
      warnAtExit({ message });
    });
    void this.#closed.then(unwatch).then(unfollow);
  }

  #followSignals(): void {
    if (this.#signals !== undefined) return;
    const [ring, closed] = [this.#ring, this.#closed];
    const drain = async (): Promise<void> => {
      // An application that has listeners and hasn't called `bindToProcess` decides when the ring closes.
      if (this.#bound === undefined) return;
      // The application's listeners can still call the members that stay. If none does, the ring closes first: the
      // process may exit at any moment, and the next members would wait for it.
      await ring.drain();
      if (!ring.isClient && (!ring.hasOthers || ring.ownedPartitions().length > 0)) await ring.close();
    };
    this.#signals = new ShutdownSignals({
      runtime: this.#runtime,
      closed,
      terminate: () => ring.close(),
      drain,
      handle: ring,
    });
    void closed.then(() => this.#signals!.close());
  }
}

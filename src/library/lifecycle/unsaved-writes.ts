/** Saves the entries of a process's backed caches before it ends. No process knows whether it is the last, so each does. */

import { InFlight } from "../../base/in-flight.ts";
import { keptAlive } from "../../base/runtime.ts";
import { onProcessExit } from "../../process/process-exit.ts";
import type { BackedCacheStatus } from "../../reports/report.ts";
import { backedStatusOf } from "../../reports/unsaved-report.ts";
import { redactedMessageOf } from "../../telemetry/redaction.ts";
import type { NodeHandle } from "../node/node-handle.ts";
import { warnAtExit } from "./exit-report.ts";

/** Less than the time for which a signal is held back. */
const flushMsMax = 8_000;
/** A row that the database always rejects delays every shutdown by this long. */
const retryMsMax = 3_000;

export interface Flushable {
  /** Whether this process knows of an entry that may be unsaved. */
  readonly hasUnsaved: boolean;
  /** Saves all writes that were acknowledged before. Begins no retry after `retryMs`. */
  flush(timeoutMs: number, retryMs: number): Promise<void>;
}

export class UnsavedWrites {
  /** By the name of the backed cache. */
  readonly savers: Map<string, Flushable> = new Map();
  /** The writes that aren't acknowledged yet. */
  writes: InFlight = new InFlight();
  /** From now on, a write is saved before it is acknowledged. */
  isStopping = false;
  isFlushing = false;
  readonly #handle: NodeHandle;
  #stopped: Promise<void> | undefined;
  #hasNewWrites = false;
  #unfollowExit: (() => void) | undefined;

  constructor(handle: NodeHandle) {
    this.#handle = handle;
  }

  /** Call it when a write is left to be saved later. */
  written(): void {
    this.#hasNewWrites = true;
    if (this.#unfollowExit !== undefined || !this.#hasProcess) return;
    process.on("beforeExit", this.#beforeExit);
    this.#unfollowExit = onProcessExit((step) => step === "leave" && this.#warnIfLast());
  }

  /** Flushes once, because the application may close its database afterwards. Never rejects. Undefined if nothing needs it. */
  stop(): Promise<void> | undefined {
    this.isStopping = true;
    if (this.savers.size === 0) return undefined;
    this.#stopped ??= this.#flush();
    return this.#stopped;
  }

  /** Requires a node that has joined. */
  async statuses(): Promise<BackedCacheStatus[]> {
    const reports = (await this.#handle.unsaved()).map(backedStatusOf);
    const none = { unsaved_entries: 0, unsaved_bytes: 0, failing_entries: 0, oldest_unsaved_seconds: 0 };
    return Array.from(
      this.savers.keys(),
      (name) => reports.find((one) => one.name === name) ?? { name, ...none },
    );
  }

  close(): void {
    process.off("beforeExit", this.#beforeExit);
    this.#unfollowExit?.();
    this.#unfollowExit = () => {};
  }

  readonly #beforeExit = (): void => {
    if (this.#hasNewWrites && this.#unsavedNames.length > 0)
      void keptAlive(this.#handle.runtime, this.#flush());
  };

  /** False in a simulation. */
  get #hasProcess(): boolean {
    return this.#handle.runtime.keepAlive !== undefined;
  }

  get #unsavedNames(): string[] {
    return [...this.savers].filter(([, { hasUnsaved }]) => hasUnsaved).map(([name]) => name);
  }

  async #flush(): Promise<void> {
    const earlier = this.writes;
    this.writes = new InFlight();
    this.#hasNewWrites = false;
    this.isFlushing = true;
    const flushes = Array.from(this.#handle.joining === undefined ? this.savers : [], ([name, saver]) =>
      saver.flush(flushMsMax, retryMsMax).catch((error) => this.#warn(name, redactedMessageOf(error))),
    );
    await Promise.all([...flushes, earlier.count > 0 && earlier.idle()]);
    this.isFlushing = false;
  }

  #warnIfLast(): void {
    if (this.#handle.nodeCount > 1 || this.#stopped !== undefined) return;
    for (const name of this.#unsavedNames) this.#warn(name, "await flush() or cache.close() before exiting");
  }

  #warn(name: string, why: string): void {
    const message = `the process is ending while "${name}" has unsaved entries, which are lost unless another node or a data folder keeps them: ${why}`;
    this.#handle.log.warn({ event: "flush-incomplete", name }, message);
    if (this.#hasProcess) warnAtExit({ message });
  }
}

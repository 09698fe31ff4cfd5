/**
 * What a process's backed caches share: the search for overdue entries, and the flush before the process ends. No process knows
 * whether it is the last, so each flushes.
 */

import { RingcacheError } from "../../base/errors.ts";
import { InFlight } from "../../base/in-flight.ts";
import { inNeutralContext } from "../../base/neutral-context.ts";
import { keptAlive, settledWithin, sleep } from "../../base/runtime.ts";
import { watchFatalSignals } from "../../process/fatal-signals.ts";
import { failProcess, warnAtExit } from "../../process/process-exit.ts";
import type { BackedCacheStatus } from "../../reports/report.ts";
import { backedStatusOf, type UnsavedReport } from "../../reports/unsaved-report.ts";
import { redactedMessageOf } from "../../telemetry/redaction.ts";
import type { NodeHandle } from "../node/node-handle.ts";

/** The search asks every member, so larger clusters search less often. */
const searchMs = { min: 1_000, perNode: 250, max: 5_000 };
/** The least time for the last flush, even if `drainTimeoutMs` is shorter. */
const flushMsMin = 8_000;

export interface Flushable {
  /** Whether this process knows of an entry that may be unsaved. */
  readonly hasUnsaved: boolean;
  /** Saves all writes that were acknowledged before. */
  flush(timeoutMs: number, isLast: boolean): Promise<void>;
  hurry(coversAll: boolean): Promise<void>;
  /** Gets the result of each search. */
  found(report: UnsavedReport | undefined): void;
}

export class UnsavedWrites {
  /** By the name of the backed cache. */
  readonly savers: Map<string, Flushable> = new Map();
  /** The writes that aren't acknowledged yet. */
  writes: InFlight = new InFlight();
  /** The latest write time of this process, which its next write must exceed. */
  latestWriteUs = 0;
  /** From now on, a write is saved before it is acknowledged. */
  isStopping = false;
  isFlushing = false;
  readonly #handle: NodeHandle;
  #stopped: Promise<void> | undefined;
  /** The event loop may empty again after a flush that has failed. */
  #mayFlushAtExit = true;
  /** The error of the last flush. */
  #error: unknown;
  #unfollow: (() => void) | undefined;

  constructor(handle: NodeHandle) {
    this.#handle = handle;
  }

  add(name: string, saver: Flushable): void {
    if (this.savers.size === 0) void inNeutralContext(() => this.#keepSearching());
    this.savers.set(name, saver);
  }

  /** Flushes when the event loop empties, and before SIGHUP or SIGUSR2 ends the process. Returns whether it has begun to. */
  followProcess(): boolean {
    if (this.#unfollow !== undefined || !this.#hasProcess) return false;
    process.on("beforeExit", this.#beforeExit);
    this.#unfollow = watchFatalSignals(() => this.stop());
    return true;
  }

  /** Call it when a write is left to be saved later. */
  written(): void {
    this.#mayFlushAtExit = true;
  }

  /** Flushes once, because the application may close its database afterwards. Never rejects. Undefined if nothing needs it. */
  stop(): Promise<void> | undefined {
    this.isStopping = true;
    if (this.savers.size === 0) return undefined;
    this.#stopped ??= keptAlive(this.#handle.runtime, this.#flush());
    return this.#stopped;
  }

  /** Requires a node that has joined. */
  async statuses(): Promise<BackedCacheStatus[]> {
    const reports = await this.#search();
    const none = { unsaved_entries: 0, unsaved_bytes: 0, failing_entries: 0, oldest_unsaved_seconds: 0 };
    return Array.from(this.savers.keys(), (name) =>
      backedStatusOf(reports.get(name) ?? { name, ...none, partitions: [] }),
    );
  }

  /** Call it when the node has left, or the process exits without that. A loss makes the exit code 1. */
  reportExit(): void {
    const { loss, joining } = this.#handle;
    if (loss !== undefined) {
      this.reported(loss);
      failProcess();
    } else if (
      joining === undefined &&
      this.#handle.facts.isLast &&
      this.#error === undefined &&
      !this.isStopping
    ) {
      for (const [name, { hasUnsaved }] of this.savers) if (hasUnsaved) this.#warnOfUnsaved(name, advice);
    }
  }

  /** Returns the error with which the node has left. If that is a loss, it warns, and adds the last flush's error as the cause. */
  reported(error: unknown): unknown {
    if (!(error instanceof RingcacheError) || error.code !== "SAVE_FAILED") return error;
    this.#warn(
      this.#error === undefined && this.savers.size > 0 ? `${error.message}: ${advice}` : error.message,
    );
    return new RingcacheError("SAVE_FAILED", error.message, { cause: this.#error });
  }

  close(): void {
    process.off("beforeExit", this.#beforeExit);
    this.#unfollow?.();
    this.#unfollow = () => {};
  }

  /** The last member may hold the entries of a process that has died. */
  readonly #beforeExit = (): void => {
    const { joining, runtime } = this.#handle;
    if (joining !== undefined || !this.#mayFlushAtExit) return;
    const isNeeded =
      this.#handle.facts.isLast || [...this.savers.values()].some(({ hasUnsaved }) => hasUnsaved);
    if (isNeeded) void keptAlive(runtime, this.#flush());
  };

  /** False in a simulation. */
  get #hasProcess(): boolean {
    return this.#handle.runtime.keepAlive !== undefined;
  }

  async #search(): Promise<Map<string, UnsavedReport>> {
    return new Map((await this.#handle.unsaved()).map((report) => [report.name, report]));
  }

  async #keepSearching(): Promise<void> {
    const handle = this.#handle;
    for (;;) {
      const nodes = handle.joining === undefined ? handle.nodeCount : 1;
      await sleep(handle.runtime, Math.min(Math.max(nodes * searchMs.perNode, searchMs.min), searchMs.max));
      if (this.isStopping) return;
      const reports = handle.joining === undefined && (await this.#search().catch(() => undefined));
      if (reports) for (const [name, saver] of this.savers) saver.found(reports.get(name));
    }
  }

  async #flush(): Promise<void> {
    const earlier = this.writes;
    this.writes = new InFlight();
    [this.#mayFlushAtExit, this.#error, this.isFlushing] = [false, undefined, true];
    const flushes = Array.from(this.#handle.joining === undefined ? this.savers : [], ([name, saver]) =>
      saver.flush(Math.max(this.#handle.facts.drainTimeoutMs, flushMsMin), true).catch((error) => {
        this.#error = error;
        this.#warnOfUnsaved(name, redactedMessageOf(error));
      }),
    );
    // A write of a table may be waiting for a database that never answers.
    const { runtime, requestDeadlineMs } = this.#handle;
    const writes =
      earlier.count > 0 && settledWithin(runtime, earlier.idle(), flushMsMin + requestDeadlineMs);
    await Promise.all([...flushes, writes]);
    this.isFlushing = false;
  }

  #warnOfUnsaved(name: string, why: string): void {
    const message = `the process is ending while "${name}" has unsaved entries, which are lost unless another node or a data folder keeps them: ${why}`;
    this.#warn(message, name);
  }

  #warn(message: string, name?: string): void {
    this.#handle.log.warn({ event: "flush-incomplete", name }, message);
    if (this.#hasProcess) warnAtExit({ message });
  }
}

const advice = "await flush() or cache.close() before exiting";

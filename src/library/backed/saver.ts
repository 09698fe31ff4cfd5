/**
 * Decides when a process saves a backed cache's entries. A *due* pass saves the partitions that it has written to, after `delay`.
 * An *overdue* pass takes the entries whose writer has died or has failed to save them. A *forced* pass serves all waiting flushes.
 */

import { backoff } from "../../base/backoff.ts";
import { RingcacheError } from "../../base/errors.ts";
import { type Runtime, raceTimeout, sleep, type Timer } from "../../base/runtime.ts";
import type { ClaimTerms } from "../../engine/operations/backed.ts";
import type { UnsavedReport } from "../../reports/unsaved-report.ts";
import { partitionOf, slotOf } from "../../ring/partition-map/slots.ts";
import { warnUnlessLogged } from "../../telemetry/default-log.ts";
import { LogThrottle } from "../../telemetry/log-throttle.ts";
import { redactedMessageOf } from "../../telemetry/redaction.ts";
import type { Flushable } from "../lifecycle/unsaved-writes.ts";
import type { BackedScope } from "./backed-scope.ts";
import { allPartitionsOf, findUnsaved } from "./claims.ts";
import { SavePass } from "./save-pass.ts";
import { saveMsMax, saveWrite } from "./saving.ts";

/** An entry is overdue this long after its `delay`. */
const graceMs = 1_000;
/** After a pass without any success, the pause for each of its calls. */
const outagePauseMs = 100;
/** The shortest wait for entries that another process is saving. */
const skippedMsMin = 100;
const flushPauseMs = backoff({ firstMs: 50, maxMs: 1_000 });
/** A last flush retries for this long without progress, so a row that is always rejected delays every shutdown by as much. */
const retryMsMax = 3_000;
/** It waits this long for a call that hangs, if another member keeps the entries. */
const stalledMsMax = 8_000;
const logEveryMs = 60_000;

export class Saver<V> implements Flushable {
  /** That of the latest definition, as after a hot reload. */
  #scope: BackedScope<V>;
  readonly #runtime: Runtime;
  /** The partitions for the next due pass. */
  readonly #due = new Set<number>();
  #timer: Timer | undefined;
  /** The last due pass, and the one that hasn't begun yet. Likewise for forced passes. */
  #lastDue = Promise.resolve();
  #nextDue: Promise<void> | undefined;
  #lastForced: Promise<unknown> = Promise.resolve();
  #nextForced: Promise<SavePass<V>> | undefined;
  #forced: SavePass<V> | undefined;
  readonly #running = new Map<SavePass<V>, Promise<void>>();
  #flushes = 0;
  #coversAll = false;
  #isSavingOverdue = false;
  #isBehind = false;
  readonly #logThrottle = new LogThrottle(logEveryMs);
  #hasWarned = false;

  /** Returns the process's only saver for the scope's name. Throws OPTION_INVALID. */
  static of<V>(scope: BackedScope<V>): Saver<V> {
    const { host, namespace } = scope;
    const saver = (host.unsaved.savers.get(namespace) as Saver<V> | undefined) ?? new Saver(scope);
    const [before, table] = [saver.#scope.rules.table, scope.rules.table];
    if (before && table && before.id !== table.id)
      throw new RingcacheError(
        "OPTION_INVALID",
        `"${namespace}" already names the backed cache of ${before.id}`,
      );
    saver.#scope = scope;
    host.unsaved.add(namespace, saver);
    host.saveBeforeExit();
    return saver;
  }

  private constructor(scope: BackedScope<V>) {
    this.#scope = scope;
    this.#runtime = scope.host.runtime;
  }

  get hasUnsaved(): boolean {
    return (
      this.#due.size > 0 || this.#isBehind || [...this.#running.keys()].some((pass) => !pass.isCancelled)
    );
  }

  /** Call it when a write has been committed. */
  written(key: Buffer): void {
    const { host, rules } = this.#scope;
    host.unsaved.written();
    this.#schedule(partitionOf(slotOf(key), host.handle.facts.partitionCount), rules.delayMs);
  }

  /** Begins the next due pass without its delay, and resolves when it has ended. With `coversAll`, it takes other processes' entries too. */
  hurry(coversAll = false): Promise<void> {
    this.#coversAll ||= coversAll;
    this.#timer?.cancel();
    this.#timer = undefined;
    if (this.#nextDue === undefined)
      this.#lastDue = this.#nextDue = this.#lastDue.then(() => this.#saveDue());
    return this.#nextDue;
  }

  /** Resolves when the running passes have ended. */
  async idle(): Promise<void> {
    await Promise.all(this.#running.values());
  }

  found(report: UnsavedReport | undefined): void {
    if (report === undefined) this.#isBehind = false;
    const overdueSeconds = (this.#scope.rules.delayMs + graceMs) / 1_000;
    const overdue = report?.partitions.filter(([, ageSeconds]) => ageSeconds > overdueSeconds) ?? [];
    if (overdue.length > 0 && !this.#isSavingOverdue) void this.#saveOverdue(overdue.map(([one]) => one));
  }

  /** Requires a node that has joined. A last flush, with `isLast`, also ends when it makes no progress. */
  async flush(timeoutMs: number, isLast = false): Promise<void> {
    const runtime = this.#runtime;
    const [startedUs, untilMs] = [1_000 * (runtime.wallMs() + 1), runtime.monotonicMs() + timeoutMs];
    let left = allPartitionsOf(this.#scope);
    let progressMs = runtime.monotonicMs();
    let error: RingcacheError | undefined;
    const noteProgress = (pass: SavePass<V> | undefined): number => {
      // Other processes may keep writing, so only earlier entries count.
      if (pass !== undefined && pass.oldestSavedUs <= startedUs)
        progressMs = Math.max(progressMs, pass.savedAtMs);
      return progressMs;
    };
    const endsAtMs = (): number => {
      const stalledMs = this.#scope.host.handle.facts.isLast ? saveMsMax : stalledMsMax;
      return isLast ? Math.min(untilMs, noteProgress(this.#forced) + stalledMs) : untilMs;
    };
    this.#flushes++;
    try {
      for (let retries = 0; runtime.monotonicMs() < endsAtMs(); retries++) {
        const pass = await unlessTimeIsUp(runtime, this.#forcedPass(), endsAtMs);
        error = (pass ?? this.#forced)?.error ?? error;
        if (pass === undefined) break;
        const { unfinished } = pass;
        left = left.filter((partition) => unfinished.has(partition));
        if (left.length === 0) return;
        if (error?.code === "CLOSED" || (isLast && runtime.monotonicMs() > noteProgress(pass) + retryMsMax))
          break;
        await sleep(runtime, Math.min(flushPauseMs(retries), Math.max(untilMs - runtime.monotonicMs(), 0)));
      }
    } finally {
      this.#flushEnded();
    }
    throw error ?? this.#timeoutError();
  }

  /** Like {@link flush}, for one key. */
  flushKey(name: string, timeoutMs: number): Promise<void> {
    const scope = this.#scope;
    let error: RingcacheError | undefined;
    let isOver = false;
    const saving = async (): Promise<void> => {
      for (let retries = 0; !isOver; retries++) {
        const write = await findUnsaved(scope, scope.key(name), { timeout: timeoutMs / 1_000 });
        if (write === undefined) return;
        try {
          return await saveWrite(scope, name, write);
        } catch (thrown) {
          error = thrown as RingcacheError;
        }
        // The row may reference one that is unsaved too.
        if (retries === 0) void this.hurry(true);
        await sleep(this.#runtime, flushPauseMs(retries));
      }
    };
    return raceTimeout(this.#runtime, saving(), timeoutMs, () => {
      isOver = true;
      throw error ?? this.#timeoutError();
    });
  }

  #timeoutError(): RingcacheError {
    const message = `"${this.#scope.namespace}" was not saved in time`;
    return new RingcacheError("DEADLINE_EXCEEDED", message, { outcome: "unknown" });
  }

  /** A forced pass that begins after this call. It replaces the other passes, which end after their current batch. */
  #forcedPass(): Promise<SavePass<V>> {
    this.#nextForced ??= this.#lastForced.then(async () => {
      this.#nextForced = undefined;
      for (const other of this.#running.keys()) other.isCancelled = true;
      this.#due.clear();
      this.#isBehind = true;
      const pass = new SavePass(this.#scope, allPartitionsOf(this.#scope), { isForced: true });
      this.#forced = pass;
      await this.#run(pass);
      if (pass.unfinished.size === 0) this.#isBehind = false;
      return pass;
    });
    this.#lastForced = this.#nextForced;
    return this.#nextForced;
  }

  /** A later flush doesn't wait for a pass that nobody needs, because its call may hang. */
  #flushEnded(): void {
    if (--this.#flushes > 0) return;
    if (this.#forced !== undefined) this.#forced.isCancelled = true;
    this.#forced = this.#nextForced = undefined;
    this.#lastForced = Promise.resolve();
  }

  #schedule(partition: number, delayMs: number): void {
    this.#due.add(partition);
    if (this.#nextDue === undefined) this.#timer ??= this.#runtime.after(delayMs, () => void this.hurry());
  }

  async #saveDue(): Promise<void> {
    const { host, rules } = this.#scope;
    // A later write may reference one in a partition that this pass doesn't cover.
    const untilUs = (!this.#coversAll && host.unsaved.latestWriteUs) || undefined;
    const partitions = this.#coversAll ? allPartitionsOf(this.#scope) : [...this.#due];
    [this.#nextDue, this.#coversAll] = [undefined, false];
    if (partitions.length === 0 || host.isClosing) return;
    this.#due.clear();
    const pass = await this.#runInBackground(partitions, { untilUs });
    for (const partition of pass.isCancelled ? [] : pass.claims.skipped)
      this.#schedule(partition, Math.max(rules.delayMs, skippedMsMin));
    if (pass.futileCalls > 1) await sleep(this.#runtime, pass.futileCalls * outagePauseMs);
  }

  /** It waits for a due pass, whose entries may look overdue. No due pass waits for it, because bad rows make it slow. */
  async #saveOverdue(partitions: readonly number[]): Promise<void> {
    this.#isSavingOverdue = true;
    await this.idle();
    // A process with another database must not claim the entries, which would keep the right ones from saving them.
    const { sourceCheck, host } = this.#scope;
    if (sourceCheck !== undefined) await sourceCheck.prepare(false)?.catch(() => {});
    if (!host.unsaved.isStopping && sourceCheck?.isRefused !== true) {
      const pass = await this.#runInBackground(partitions, {});
      await sleep(this.#runtime, pass.futileCalls * outagePauseMs);
    }
    this.#isSavingOverdue = false;
  }

  async #runInBackground(partitions: readonly number[], terms: ClaimTerms): Promise<SavePass<V>> {
    const pass = new SavePass(this.#scope, partitions, terms);
    await this.#run(pass);
    if (pass.isCancelled) return pass;
    this.#isBehind ||= pass.unfinished.size > 0;
    if (pass.hasFailedAgain && !this.#hasWarned) {
      this.#hasWarned = true;
      warnUnlessLogged(this.#scope.host.handle.log, this.#messageOf(pass.error!), "RINGCACHE_DATA");
    }
    return pass;
  }

  async #run(pass: SavePass<V>): Promise<void> {
    const running = pass.run();
    this.#running.set(pass, running);
    await running;
    this.#running.delete(pass);
    if (pass.error?.code !== "SAVE_FAILED" || this.#logThrottle.admit(this.#runtime.monotonicMs()) === 0)
      return;
    const { host, namespace: name } = this.#scope;
    const err = new Error(redactedMessageOf(pass.error.cause));
    host.handle.log.warn({ event: "save-failed", name, err }, this.#messageOf(pass.error));
  }

  #messageOf({ cause }: RingcacheError): string {
    return `could not save entries of "${this.#scope.namespace}": ${redactedMessageOf(cause)}. They stay in the cache and are retried, and cache.status() has the error`;
  }
}

/** Resolves with undefined at `endsAtMs()` on the monotonic clock. That time may move, but `work` must not reject. */
function unlessTimeIsUp<T>(
  runtime: Runtime,
  work: Promise<T>,
  endsAtMs: () => number,
): Promise<T | undefined> {
  return new Promise((resolve) => {
    let timer: Timer | undefined;
    const check = (): void => {
      const leftMs = endsAtMs() - runtime.monotonicMs();
      if (leftMs > 0) timer = runtime.after(Math.ceil(leftMs), check);
      else resolve(undefined);
    };
    check();
    void work.then(resolve).finally(() => timer?.cancel());
  });
}

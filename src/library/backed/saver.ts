/**
 * Decides when a process saves a backed cache's entries. It saves the partitions that it has written to after `delay`, and
 * asks the members for overdue entries, whose writer has died or has failed to save them.
 */

import { backoff } from "../../base/backoff.ts";
import { RingcacheError } from "../../base/errors.ts";
import { type Runtime, raceTimeout, sleep, type Timer } from "../../base/runtime.ts";
import { markSavedOf } from "../../engine/operations/backed.ts";
import type { Version } from "../../engine/operations/types/entries.ts";
import { partitionOf, slotOf } from "../../ring/partition-map/slots.ts";
import { redactedMessageOf } from "../../telemetry/redaction.ts";
import type { Encoded } from "../encoding/codec.ts";
import type { Flushable } from "../lifecycle/unsaved-writes.ts";
import type { BackedScope } from "./backed-scope.ts";
import type { BackedRules } from "./options.ts";
import { SavePass } from "./save-pass.ts";
import { changeOf, saveChanges } from "./saving.ts";

/** An entry is overdue this long after its `delay`. */
const graceMs = 1_000;
/** The search for overdue entries asks every member, so larger clusters search less often. */
const searchMs = { min: 1_000, perNode: 250, max: 5_000 };
/** The pause after a pass that the database has refused. */
const outagePauseMs = 1_000;
/** The shortest wait for entries that another process is saving. */
const skippedMsMin = 100;
const flushPauseMs = backoff({ firstMs: 50, maxMs: 1_000 });
const logEveryMs = 60_000;

export class Saver<V> implements Flushable {
  readonly #scope: BackedScope<V>;
  readonly #rules: BackedRules<V>;
  readonly #runtime: Runtime;
  /** The partitions for the next background pass. */
  readonly #due = new Set<number>();
  /** Set from the first due partition until its pass begins. */
  #timer: Timer | undefined;
  #passes = Promise.resolve();
  #running = 0;
  #isBehind = false;
  #loggedAtMs = Number.NEGATIVE_INFINITY;

  constructor(scope: BackedScope<V>, rules: BackedRules<V>) {
    this.#scope = scope;
    this.#rules = rules;
    this.#runtime = scope.host.runtime;
    scope.host.unsaved.savers.set(scope.namespace, this);
    void this.#keepSearching();
  }

  get hasUnsaved(): boolean {
    return this.#due.size > 0 || this.#running > 0 || this.#isBehind;
  }

  /** Call it when a write has been committed. */
  written(key: Buffer): void {
    const { host } = this.#scope;
    host.unsaved.written();
    this.#schedule(partitionOf(slotOf(key), host.handle.facts.partitionCount), this.#rules.delayMs);
  }

  /** Saves one committed write. Rejects with SAVE_FAILED. */
  async saveNow(name: string, { bytes: value, flags, plainBytes }: Encoded, version: Version): Promise<void> {
    const scope = this.#scope;
    const key = scope.key(name);
    try {
      await saveChanges(scope, this.#rules, [
        await changeOf(scope, name, { value, flags, plainBytes }, version),
      ]);
    } catch (error) {
      this.written(key);
      throw error;
    }
    await scope.execute(markSavedOf(key, version, this.#rules.expiry), ignored).catch(ignored);
  }

  /** Requires a node that has joined. */
  async flush(timeoutMs: number, retryMs = timeoutMs): Promise<void> {
    const runtime = this.#runtime;
    const retriesEndMs = runtime.monotonicMs() + retryMs;
    const all = Array.from({ length: this.#scope.host.handle.facts.partitionCount }, (_, i) => i);
    let pass = new SavePass(this.#scope, this.#rules, all, true);
    let error: RingcacheError | undefined;
    const saving = async (): Promise<void> => {
      for (let retries = 0; ; retries++) {
        await this.#run(pass);
        if (pass.unfinished.size === 0) return;
        error = pass.error ?? error;
        await sleep(runtime, flushPauseMs(retries));
        if (pass.isCancelled || error?.code === "CLOSED" || runtime.monotonicMs() > retriesEndMs) throw error;
        pass = new SavePass(this.#scope, this.#rules, pass.unfinished, true);
      }
    };
    this.#due.clear();
    await raceTimeout(runtime, saving(), timeoutMs, () => {
      pass.isCancelled = true;
      const message = `"${this.#scope.namespace}" was not saved within ${timeoutMs} ms`;
      throw error ?? pass.error ?? new RingcacheError("DEADLINE_EXCEEDED", message, { outcome: "unknown" });
    });
  }

  #schedule(partition: number, delayMs: number): void {
    this.#due.add(partition);
    this.#timer ??= this.#runtime.after(delayMs, () => {
      this.#passes = this.#passes.then(() => this.#saveDue());
    });
  }

  async #saveDue(): Promise<void> {
    this.#timer = undefined;
    if (this.#due.size === 0 || this.#scope.host.isClosing) return;
    const pass = new SavePass(this.#scope, this.#rules, this.#due, false);
    this.#due.clear();
    await this.#run(pass);
    for (const partition of pass.skipped)
      this.#schedule(partition, Math.max(this.#rules.delayMs, skippedMsMin));
    if (pass.hasGivenUp) await sleep(this.#runtime, outagePauseMs);
  }

  async #run(pass: SavePass<V>): Promise<void> {
    this.#running++;
    await pass.run();
    this.#running--;
    this.#isBehind = pass.unfinished.size > 0;
    const nowMs = this.#runtime.monotonicMs();
    if (pass.error?.code !== "SAVE_FAILED" || nowMs < this.#loggedAtMs + logEveryMs) return;
    this.#loggedAtMs = nowMs;
    const { host, namespace } = this.#scope;
    const err = new Error(redactedMessageOf(pass.error.cause));
    const message = `could not save entries of "${namespace}": ${err.message}. They stay in the cache and are retried, and cache.status() has the error`;
    host.handle.log.warn({ event: "save-failed", name: namespace, err }, message);
  }

  /** Ends when the process stops, or defines the cache again, as after a hot reload. */
  async #keepSearching(): Promise<void> {
    const { host, namespace } = this.#scope;
    const { handle, unsaved } = host;
    for (;;) {
      const nodes = handle.joining === undefined ? handle.nodeCount : 1;
      await sleep(this.#runtime, Math.min(Math.max(nodes * searchMs.perNode, searchMs.min), searchMs.max));
      if (unsaved.isStopping || unsaved.savers.get(namespace) !== this) return;
      if (handle.joining !== undefined) continue;
      const reports = await handle.unsaved().catch(() => []);
      const { partitions = [] } = reports.find(({ name }) => name === namespace) ?? {};
      const overdue = partitions.filter(
        ([, ageSeconds]) => ageSeconds * 1_000 > this.#rules.delayMs + graceMs,
      );
      if (overdue.length === 0 || unsaved.isStopping) continue;
      this.#passes = this.#passes.then(() =>
        this.#run(
          new SavePass(
            this.#scope,
            this.#rules,
            overdue.map(([partition]) => partition),
            false,
          ),
        ),
      );
      await this.#passes;
    }
  }
}

function ignored(): void {}

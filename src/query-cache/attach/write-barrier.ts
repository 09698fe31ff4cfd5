/** Delays a write's reply until no process can answer from before it. It never fails the write. */
import { keptAlive, type Runtime, raceTimeout } from "../../base/runtime.ts";
import { isRefused } from "../../library/node/joining.ts";
import type { QueryBackend } from "../../library/query-backend.ts";
import { Effect } from "../analysis/effect.ts";
import type { Changed, Freshness } from "../freshness.ts";
import type { Signals } from "../signals.ts";
import type { UnloggedTables } from "./unlogged-tables.ts";

/** Just over the default `maxLag`, after which every process sees a write even if its signal has failed. */
const waitMsMax = 1_010;
/** In an outage, only one write per `waitMsMax` waits, for this long. More would exhaust the application's pool. */
const trialMs = 100;

export interface BarrierParts {
  readonly backend: QueryBackend<unknown>;
  readonly signals: Signals;
  readonly unlogged: UnloggedTables;
  /** The freshness of the results in this process, and of those in the cluster. */
  readonly local: Freshness<unknown>;
  readonly shared: Freshness<unknown>;
}

export class WriteBarrier {
  isClosed = false;
  readonly #parts: BarrierParts;
  readonly #runtime: Runtime;
  /** The start of the first wait that has timed out since the cluster last answered. */
  #failingSinceMs = Infinity;
  #nextTrialAtMs = 0;

  constructor(parts: BarrierParts, runtime: Runtime) {
    this.#parts = parts;
    this.#runtime = runtime;
  }

  /** Whether writes to the database of this name certainly change no result. */
  isOtherDatabase(database: string | undefined): boolean {
    return (
      !this.isClosed && database !== undefined && (this.#parts.signals.database ?? database) !== database
    );
  }

  /** Makes this process catch up before its next hit, because it may have seen a commit. */
  suspendHits(changed: Changed): void {
    this.#parts.local.suspend(changed);
    this.#parts.shared.suspend(changed);
  }

  /** See `UnloggedTables.hasAll`. Its check needs the cluster, so before the join every write counts as logged. */
  areUnlogged(targets: readonly string[]): boolean | Promise<boolean> {
    const { backend, unlogged } = this.#parts;
    return !this.isClosed && backend.host.handle.joining === undefined && unlogged.hasAll(targets);
  }

  /** Tells all processes of a commit, unless it `isUnlogged`, and returns what its reply must wait for. */
  wait(effect: Effect, isUnlogged: boolean | Promise<boolean>, limitMs: number): Promise<void> | undefined {
    if (this.isClosed) return undefined;
    this.suspendHits(effect >= Effect.catalog ? "catalog" : "rows");
    if (effect >= Effect.catalog) this.#parts.unlogged.suspend();
    return isUnlogged === true ? undefined : this.#waitForSignal(effect, isUnlogged, limitMs);
  }

  /** Like {@link wait} for a write whose `check` suspends the hits if necessary, provided that it `isUnlogged`. */
  async waitChecked(check: Promise<void>, isUnlogged: Promise<boolean>, limitMs: number): Promise<void> {
    let isKnown = false;
    const known = isUnlogged.then((answer) => (isKnown = answer));
    await Promise.all([check, this.#waitForSignal(Effect.write, known, limitMs)]);
    if (!isKnown) this.suspendHits("rows");
  }

  #waitForSignal(
    effect: Effect,
    isUnlogged: false | Promise<boolean>,
    limitMs: number,
  ): Promise<void> | undefined {
    const nowMs = this.#runtime.monotonicMs();
    const succeeded = new Promise<void>((resolve) => {
      const onSuccess = (): void => {
        this.#failingSinceMs = Infinity;
        resolve();
      };
      this.#signal(effect, isUnlogged).then(onSuccess, () => this.isClosed && resolve());
    });
    const waitMs = Math.min(limitMs, this.#allowedWaitMs(nowMs));
    if (waitMs <= 0) return undefined;
    const giveUp = (): void => {
      // A node that a write has started may take longer than this to join, which is no outage.
      const { provisional, joining } = this.#parts.backend.host.handle;
      if (provisional !== undefined && joining?.status.isOverdue === false) return;
      this.#failingSinceMs = Math.min(this.#failingSinceMs, nowMs);
    };
    return keptAlive(this.#runtime, raceTimeout(this.#runtime, succeeded, waitMs, giveUp));
  }

  async #signal(effect: Effect, isUnlogged: false | Promise<boolean>): Promise<void> {
    const { backend, signals, local } = this.#parts;
    if (await isUnlogged) return;
    // Without a member, no process has hits. One that joins after this lookup catches up first.
    const { provisional } = backend.host.handle;
    if (provisional !== undefined && (await provisional.isAlone())) return;
    await signals.send(effect < Effect.catalog ? "rows" : "catalog");
    // The next statement is assessed with the new definitions.
    if (effect === Effect.ddl) await local.sync().catch(() => {});
  }

  #allowedWaitMs(nowMs: number): number {
    // The members use no results while they know of a refused node.
    const { joining } = this.#parts.backend.host.handle;
    if (joining !== undefined && isRefused(joining.status)) return 0;
    // A catch-up that a read has started also ends an outage.
    if (nowMs - this.#parts.local.lagMs > this.#failingSinceMs) this.#failingSinceMs = Infinity;
    if (this.#failingSinceMs === Infinity) return waitMsMax;
    if (nowMs < this.#nextTrialAtMs) return 0;
    this.#nextTrialAtMs = nowMs + waitMsMax;
    return trialMs;
  }
}

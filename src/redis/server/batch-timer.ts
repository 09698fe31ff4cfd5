/**
 * Finds the slow requests of a batch. Reading the clock would cost a GET a few percent, so it is read only after requests
 * whose time depends on the data. The batch's remaining time, such as a disk sync, counts for its last request.
 */
import { noBytes } from "../../engine/keyspace/limits.ts";
import type { Batch } from "../../node/routing/batch.ts";
import { Span } from "../../storage/span.ts";
import type { ReplyGroup } from "../execution/reply-group.ts";
import type { Session } from "../execution/session.ts";
import { logSlow, slowThresholdMs } from "../execution/slow-commands.ts";

/** With a lower threshold, every request is timed. */
const resolutionMs = 1;

export class BatchTimer {
  readonly #batch: Batch;
  readonly #key = new Span();
  #thresholdMs = 0;
  #sinceMs = 0;
  /** The last request: its connection, and its first operation's number. */
  #session: Session | undefined;
  #operation = 0;

  constructor(batch: Batch) {
    this.#batch = batch;
  }

  begin(nowMs: number): void {
    this.#sinceMs = nowMs;
  }

  executed(
    session: Session & { readonly group: ReplyGroup | undefined },
    operation: number,
    mayBeSlow: boolean,
  ): void {
    if (this.#session === undefined) this.#thresholdMs = slowThresholdMs(session);
    this.#session = session;
    this.#operation = operation;
    const { group } = session;
    if (group !== undefined) this.#batch.keyInto(operation, group.lastKey);
    if (!mayBeSlow && this.#thresholdMs >= resolutionMs) return;
    this.#batch.keyInto(operation, this.#key);
    // A group makes its own entry, for the time that it waits.
    this.#lap(session, session.context.runtime.monotonicMs(), group === undefined ? 0 : resolutionMs);
  }

  /** Call it while the batch still has its keys. */
  beforeSave(): void {
    this.#batch.keyInto(this.#operation, this.#key);
  }

  end(nowMs: number): void {
    if (this.#session !== undefined) this.#lap(this.#session, nowMs, resolutionMs);
    this.#session = undefined;
    this.#key.of(noBytes);
  }

  #lap(session: Session, nowMs: number, leastMs: number): void {
    const durationMs = nowMs - this.#sinceMs;
    this.#sinceMs = nowMs;
    if (durationMs >= Math.max(this.#thresholdMs, leastMs))
      logSlow(session, session.lastCommand, this.#key, durationMs);
  }
}

/**
 * Requests of one connection that follow each other, of which at least one has to wait: one call for all of them. Each reply is
 * written as soon as all before it are.
 */

import type { RingcacheError } from "../../base/errors.ts";
import { noBytes } from "../../cache/keyspace/limits.ts";
import { kept, type Result } from "../../cache/keyspace/result.ts";
import type { Listener } from "../../cache/protocol/answers.ts";
import { unreportedBytesMax } from "../../net/buffer-budget.ts";
import { slotOf } from "../../ring/partition-map/slots.ts";
import { copyBytes, Span } from "../../storage/span.ts";
import type { Call } from "./call.ts";
import { logSlow, slowThresholdMs } from "./slow-commands.ts";
import { type Reply, writeFailure } from "./write-result.ts";

/** In place of a slot: the request was carried out in its turn, and only its reply waits. */
const carriedOut = -1;
/** Of the pooled buffer in which small values wait for earlier replies. */
const stashBytes = 8 * 1024;

export class ReplyGroup implements Listener {
  readonly #call: Call;
  /** More requests may join. */
  #isOpen = false;
  /** How many there are, and how many of them are written. */
  #count = 0;
  #written = 0;
  /** By number: what came before its turn. */
  readonly #early: (Result | undefined)[] = [];
  /** The same for failures, whose result is null. */
  #errors: Map<number, RingcacheError> | undefined;
  /** Of those. */
  waitingBytes = 0;
  #stash: Buffer | undefined;
  #stashedBytes = 0;
  /** By number: the slot of its key, or {@link carriedOut}. */
  readonly #slots: number[] = [];
  /** By number, until it is written. */
  readonly #replies: (Reply | undefined)[] = [];
  /** By number, for the slow log. Reused. */
  readonly #keys: Span[] = [];
  /** The request that the others have waited for last. */
  #slowest = 0;
  #slowestCommand = "";
  /** About how many bytes its requests have. */
  requestBytes = 0;
  /** Some of them write, and aren't carried out in their turn. */
  hasWrites = false;

  /** It may be used again when all are written, after {@link begin}. */
  constructor(call: Call) {
    this.#call = call;
  }

  begin(): this {
    this.#isOpen = true;
    this.#count = 0;
    this.#written = 0;
    this.hasWrites = false;
    this.waitingBytes = 0;
    this.requestBytes = 0;
    this.#errors = undefined;
    return this;
  }

  /** Nobody will read the replies. */
  drop(): void {
    for (let i = this.#written; i < this.#count; i++) this.#early[i] &&= null;
  }

  /** How many requests it has. */
  get size(): number {
    return this.#count;
  }

  /** No more will join. */
  close(): void {
    this.#call.startedMs = this.#call.context.runtime.monotonicMs();
    this.#isOpen = false;
    this.#endIfWritten();
  }

  /**
   * The number of the next one, which must be told later, or in this turn. `slot`: of the key, if it isn't
   * carried out in this turn.
   */
  add(reply: Reply, slot: number = carriedOut, isWrite = false): number {
    this.#slots[this.#count] = slot;
    this.#replies[this.#count] = reply;
    this.#early[this.#count] = undefined;
    this.hasWrites ||= isWrite;
    return this.#count++;
  }

  /** Where to note the key of the request that was added last. */
  get lastKey(): Span {
    while (this.#keys.length < this.#count) this.#keys.push(new Span());
    return this.#keys[this.#count - 1]!;
  }

  /** Whether the key may be among those that wait to be carried out. */
  isAbout(key: Buffer): boolean {
    const slot = slotOf(key);
    for (let i = this.#written; i < this.#count; i++) if (this.#slots[i] === slot) return true;
    return false;
  }

  done(number: number, result: Result): void {
    if (number !== this.#written) {
      this.#early[number] = this.#call.session.isClosed ? null : this.#kept(result);
      const sizeBytes = result instanceof Span ? result.length : 0;
      this.waitingBytes += sizeBytes;
      if (sizeBytes >= unreportedBytesMax) this.#call.caller.callWaits();
      return;
    }
    this.#write(result, false);
    this.#advance();
  }

  #kept(result: Result): Result {
    const at = this.#stashedBytes;
    if (!(result instanceof Span) || result.isOwn || at + result.length > stashBytes) return kept(result);
    this.#stash ??= this.#call.context.buffers.take(stashBytes);
    copyBytes(result.bytes, result.from, result.to, this.#stash, at);
    this.#stashedBytes += result.length;
    return new Span().of(this.#stash, at, this.#stashedBytes);
  }

  /** The reply whose turn it is. */
  #write(result: Result, stays: boolean): void {
    // Of what nobody will read there is no result any more.
    if (!this.#call.session.isClosed) this.#replies[this.#written]!.write(this.#call, result, stays);
  }

  failed(number: number, error: RingcacheError): void {
    if (number !== this.#written) {
      this.#early[number] = null;
      this.#errors = (this.#errors ?? new Map()).set(number, error);
      return;
    }
    writeFailure(this.#call, error);
    this.#advance();
  }

  /** One more is written: so are those that were only waiting for it. */
  #advance(): void {
    this.#slowest = this.#written;
    this.#slowestCommand = this.#replies[this.#written]!.command;
    this.#ended();
    while (this.#written < this.#count) {
      const result = this.#early[this.#written];
      if (result === undefined) break;
      this.#early[this.#written] = undefined;
      if (result instanceof Span) this.waitingBytes -= result.length;
      const error = this.#errors?.get(this.#written);
      if (error === undefined)
        this.#write(result, result instanceof Span ? result.bytes !== this.#stash : true);
      else writeFailure(this.#call, error);
      this.#ended();
    }
    this.#endIfWritten();
  }

  /** Its reply is written: what it was asked with is kept no longer. */
  #ended(): void {
    const { out, context } = this.#call;
    if (out.errors > 0) context.counts.takeErrors(out, this.#replies[this.#written]!.command);
    this.#replies[this.#written++] = undefined;
  }

  #endIfWritten(): void {
    if (this.#isOpen || this.#written < this.#count) return;
    if (this.#stash !== undefined) this.#call.context.buffers.give(this.#stash);
    this.#stash = undefined;
    this.#stashedBytes = 0;
    this.#logIfSlow();
    for (let i = 0; i < this.#count; i++) this.#keys[i]?.of(noBytes);
    this.#call.end();
  }

  /** One entry for the group, so that a pipeline doesn't displace the rest of the log. */
  #logIfSlow(): void {
    const { session, context, startedMs } = this.#call;
    const durationMs = context.runtime.monotonicMs() - startedMs;
    if (this.#count > 0 && durationMs >= slowThresholdMs(session))
      logSlow(session, this.#slowestCommand, this.#keys[this.#slowest], durationMs);
  }
}

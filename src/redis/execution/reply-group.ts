/**
 * Represents consecutive requests of one connection, at least one of which has to wait, as a single call.
 * Each reply is written as soon as all earlier ones have been.
 */

import type { RingcacheError } from "../../base/errors.ts";
import { noBytes } from "../../engine/keyspace/limits.ts";
import { detached, type Result } from "../../engine/results/result.ts";
import { unreportedBytesMax } from "../../net/buffer-budget.ts";
import type { Listener } from "../../node/protocol/answers.ts";
import { copyBytes, Span } from "../../storage/span.ts";
import type { ReplyWriter } from "../resp/writer.ts";
import type { RedisContext, Session } from "./session.ts";
import { logSlow, slowThresholdMs } from "./slow-commands.ts";
import { type Reply, writeFailure } from "./write-result.ts";

/** The size of the pooled buffer in which small values wait for earlier replies. */
const stashBytes = 8 * 1024;

/** The call that holds the group's place in its connection's reply order. */
interface GroupCall {
  readonly session: Session;
  readonly context: RedisContext;
  readonly caller: { callWaits(): void };
  readonly out: ReplyWriter;
  readonly isClusterAware: boolean;
  startedMs: number;
  end(): void;
}

export class ReplyGroup implements Listener {
  readonly #call: GroupCall;
  /** Whether more requests may join. */
  #isOpen = false;
  /** The number of requests, and the number of replies written. */
  #count = 0;
  #written = 0;
  /** By request number: results that arrived before those of earlier requests. */
  readonly #early: (Result | undefined)[] = [];
  /** Errors that arrived early. Their entry in {@link #early} is null. */
  #errors: Map<number, RingcacheError> | undefined;
  /** The total size of the early results. */
  waitingBytes = 0;
  #stash: Buffer | undefined;
  #stashedBytes = 0;
  /** By request number, until the reply is written. */
  readonly #replies: (Reply | undefined)[] = [];
  /** By request number, for the slow log. The spans are reused. */
  readonly #keys: Span[] = [];
  /** The request that the others had to wait for longest, and that wait. */
  #slowest = 0;
  #slowestCommand = "";
  #slowestMs = 0;
  /** When the last reply was written, or the group was closed, on the monotonic clock. */
  #advancedMs = 0;
  /** The approximate size of the group's requests. */
  requestBytes = 0;

  /** Once all replies are written, the group can be reused by calling {@link begin}. */
  constructor(call: GroupCall) {
    this.#call = call;
  }

  begin(): this {
    this.#isOpen = true;
    this.#count = 0;
    this.#written = 0;
    this.waitingBytes = 0;
    this.requestBytes = 0;
    this.#errors = undefined;
    return this;
  }

  /** Discards buffered results after the client has disconnected. */
  drop(): void {
    for (let i = this.#written; i < this.#count; i++) this.#early[i] &&= null;
  }

  /** The number of requests. */
  get size(): number {
    return this.#count;
  }

  /** Declares that no more requests will join. */
  close(): void {
    this.#call.startedMs = this.#call.context.runtime.monotonicMs();
    this.#advancedMs = this.#call.startedMs;
    this.#slowestMs = 0;
    this.#isOpen = false;
    this.#endIfWritten();
  }

  /** Adds a request and returns its number, under which its result must be reported in this tick or later. */
  add(reply: Reply): number {
    this.#replies[this.#count] = reply;
    this.#early[this.#count] = undefined;
    return this.#count++;
  }

  /** The span in which to record the key of the most recently added request. */
  get lastKey(): Span {
    while (this.#keys.length < this.#count) this.#keys.push(new Span());
    return this.#keys[this.#count - 1]!;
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
    if (!this.#isOpen && result instanceof Span && result.length >= unreportedBytesMax)
      this.#call.caller.callWaits();
  }

  #kept(result: Result): Result {
    const at = this.#stashedBytes;
    if (!(result instanceof Span) || result.isOwn || at + result.length > stashBytes) return detached(result);
    this.#stash ??= this.#call.context.buffers.take(stashBytes);
    copyBytes(result.bytes, result.from, result.to, this.#stash, at);
    this.#stashedBytes += result.length;
    return new Span().of(this.#stash, at, this.#stashedBytes);
  }

  /** Writes the next reply in request order. */
  #write(result: Result, isStable: boolean): void {
    // The results for a closed connection have been discarded.
    if (!this.#call.session.isClosed) this.#replies[this.#written]!.write(this.#call, result, isStable);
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

  /** After a reply is written, also writes the buffered ones that were waiting for it. */
  #advance(): void {
    const waitedMs = this.#isOpen ? 0 : this.#call.context.runtime.monotonicMs() - this.#advancedMs;
    this.#advancedMs += waitedMs;
    if (this.#isOpen || waitedMs >= this.#slowestMs) {
      this.#slowest = this.#written;
      this.#slowestCommand = this.#replies[this.#written]!.command;
      this.#slowestMs = waitedMs;
    }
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

  /** Counts the errors of the reply just written, and releases its request. */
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

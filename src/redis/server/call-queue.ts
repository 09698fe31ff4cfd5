/**
 * Holds a connection's requests from the start of their execution until their replies are in its output, in
 * request order.
 */

import { mayUseUndeclaredKeys } from "../commands/data/eval.ts";
import { Call, type Caller } from "../execution/call.ts";
import { mayPostpone } from "../execution/dispatch.ts";
import type { ReplyGroup } from "../execution/reply-group.ts";
import type { Session } from "../execution/session.ts";
import type { CommandSpec } from "../registry/command-table.ts";
import type { ReplyWriter } from "../resp/writer.ts";
import { PendingSlots } from "./pending-slots.ts";

/** The number of finished calls kept for reuse. */
const spareMax = 32;
/** The array is compacted once this many entries at its front are unused. */
const emptyMax = 1_024;

export class CallQueue {
  /** The approximate size of the queued requests. */
  sizeBytes = 0;
  /**
   * Reply bytes buffered behind earlier replies: the last result of {@link measure}, plus the replies of
   * calls queued since.
   */
  waitingBytes = 0;
  readonly #session: Session;
  readonly #caller: Caller;
  readonly #out: ReplyWriter;
  /** In request order, from `#head` onward. The first call has not ended. */
  #calls: Call[] = [];
  #head = 0;
  readonly #spare: Call[] = [];
  /** The call between {@link begin} and {@link leave}, which is not in the queue yet. */
  #current: Call | undefined;
  /** Push messages that arrived while {@link #current} was set. */
  #pushes: ((out: ReplyWriter) => void)[] = [];
  readonly #pending = new PendingSlots();
  /** A call that runs alone. All later requests wait until it has ended. */
  #alone: Call | undefined;
  /** The requests of closed groups, beyond the first of each. */
  #grouped = 0;
  /** The latest call that was postponed, until it has ended. */
  #lastPostponed: Call | undefined;

  constructor(session: Session, caller: Caller) {
    this.#session = session;
    this.#caller = caller;
    this.#out = session.out;
  }

  get length(): number {
    return this.#calls.length - this.#head;
  }

  /** As {@link length}, but a group counts with all its requests. */
  get requests(): number {
    return this.length + this.#grouped;
  }

  get isOneGroup(): boolean {
    return this.length === 1 && this.#calls[this.#head]!.group !== undefined;
  }

  /** Whether a batched request could overtake one that is in the queue. */
  get hasPendingSlots(): boolean {
    return !this.#pending.isEmpty;
  }

  /** Whether every request has been answered. */
  get isIdle(): boolean {
    return this.length === 0 && this.#current === undefined;
  }

  /** Whether further requests must wait for a call that runs alone. */
  get isBlocked(): boolean {
    return this.#alone !== undefined;
  }

  /** Whether the request might overtake one that is in the queue. */
  mustWait(spec: CommandSpec, args: readonly Buffer[]): boolean {
    if (this.#lastPostponed !== undefined && spec.group === "scripting") return true;
    if (this.length === 0 || spec.order === "free") return false;
    return isAlone(this.#session, spec, args) || this.#pending.has(spec, args);
  }

  /** Returns the call for a request that is about to execute. {@link leave} must follow in the same tick. */
  begin(muted: boolean): Call {
    const call = this.#spare.pop() ?? new Call(this.#session, this.#caller);
    call.ended = false;
    call.muted = muted;
    call.direct = this.length === 0 && !muted;
    this.#current = call;
    return call;
  }

  /**
   * Called when the handler has returned. The call either has its reply in the output already, or is added to
   * the queue. `sizeBytes` is the size of the request.
   */
  leave(call: Call, sizeBytes: number): void {
    this.#current = undefined;
    this.#place(call, sizeBytes);
    if (this.#pushes.length === 0) return;
    const pushes = this.#pushes;
    this.#pushes = [];
    for (const write of pushes) this.push(write);
  }

  #place(call: Call, sizeBytes: number): void {
    if (call.ended && this.length === 0) {
      if (!call.direct) call.takeOwn(call.muted ? undefined : this.#out);
      this.#giveBack(call);
      return;
    }
    if (!call.ended) {
      if (isAlone(this.#session, call.spec, call.args)) this.#alone = call;
      else if (this.#caller.pipeline === undefined) this.#pending.add(call);
      if (this.length === 0) this.#goDirect(call);
    }
    call.sizeBytes = sizeBytes;
    this.sizeBytes += sizeBytes;
    this.waitingBytes += call.waitingBytes;
    this.#calls.push(call);
  }

  /** Takes the place of starting the handler of a call that has just begun. */
  postpone(call: Call): void {
    call.isPostponed = true;
    this.#lastPostponed = call;
  }

  /** Starts the next postponed call. Returns false if there is none, or if an earlier call hasn't ended. */
  startPostponed(): boolean {
    if (this.#lastPostponed === undefined) return false;
    let call = this.#calls[this.#head];
    // Only a closed connection has such calls at the front.
    while (call !== undefined && (call.ended || call.isAbandoned)) call = this.#calls[++this.#head];
    if (call?.isPostponed !== true) return false;
    call.isPostponed = false;
    this.#caller.handle(call);
    return true;
  }

  /** Makes a call that has just begun represent a group of requests. */
  group(call: Call): ReplyGroup {
    const group = call.startGroup();
    this.leave(call, 0);
    return group;
  }

  /** Closes the most recently started group to further requests. */
  closeGroup(group: ReplyGroup): void {
    this.#grouped += group.size - 1;
    this.sizeBytes += group.requestBytes;
    group.close();
  }

  /** Queues a push message behind the replies to earlier requests. */
  push(write: (out: ReplyWriter) => void): void {
    if (this.#current !== undefined) {
      this.#pushes.push(write);
      return;
    }
    if (this.length === 0 || this.#alone?.followsPushes === true) {
      write(this.#out);
      return;
    }
    const call = this.#spare.pop() ?? new Call(this.#session, this.#caller);
    call.muted = false;
    call.direct = false;
    write(call.out);
    call.ended = true;
    this.waitingBytes += call.waitingBytes;
    this.#calls.push(call);
  }

  /** Recomputes and returns the reply bytes that are buffered behind earlier replies. */
  measure(): number {
    let sum = 0;
    for (let i = this.#head; i < this.#calls.length; i++) sum += this.#calls[i]!.waitingBytes;
    this.waitingBytes = sum;
    return sum;
  }

  /** Discards all output after the client has disconnected. */
  drop(): void {
    this.#out.reset();
    for (let i = this.#head; i < this.#calls.length; i++) this.#calls[i]!.drop();
  }

  /**
   * Called when a call's reply has been written. Returns true if the queue has advanced, so that there may be
   * output to send or requests to resume.
   */
  ended(call: Call): boolean {
    if (call === this.#current) return false;
    if (call === this.#alone) this.#alone = undefined;
    if (call === this.#lastPostponed) this.#lastPostponed = undefined;
    this.#pending.delete(call);
    if (call !== this.#calls[this.#head]) return false;
    this.#advance();
    return true;
  }

  /** Removes the finished calls at the front, and moves their replies to the output. */
  #advance(): void {
    for (let call = this.#calls[this.#head]; call?.ended === true; call = this.#calls[this.#head]) {
      this.#head++;
      call.takeOwn(call.muted ? undefined : this.#out);
      this.sizeBytes -= call.sizeBytes + (call.group?.requestBytes ?? 0);
      if (call.group !== undefined) this.#grouped -= call.group.size - 1;
      this.#giveBack(call);
    }
    const first = this.#calls[this.#head];
    if (first !== undefined) this.#goDirect(first);
    if (first === undefined || this.#head >= emptyMax) {
      this.#calls = this.#calls.slice(this.#head);
      this.#head = 0;
    }
  }

  /** Lets the first call write directly to the output, after moving its buffered part there. */
  #goDirect(call: Call): void {
    if (call.muted || call.direct) return;
    call.takeOwn(this.#out);
    call.direct = true;
  }

  /** Called when the client has read most of the output. Resumes the first call if it was waiting for room. */
  resume(): void {
    const first = this.#calls[this.#head];
    if (first?.direct === true) first.resume();
  }

  #giveBack(call: Call): void {
    call.forget();
    if (this.#spare.length < spareMax) this.#spare.push(call);
  }
}

export function isAlone(session: Session, spec: CommandSpec | undefined, args: readonly Buffer[]): boolean {
  if (spec?.order === "alone") return true;
  if (spec?.order === "after") return !mayPostpone(session, spec);
  return (
    spec?.group === "scripting" && spec.hasKeys && mayUseUndeclaredKeys(session.context, spec.name, args)
  );
}

/** The requests of a connection from when they are carried out until their replies, in their order, are in its output. */

import { mayUseUndeclaredKeys } from "../commands/data/eval.ts";
import { Call, type Caller } from "../execution/call.ts";
import type { ReplyGroup } from "../execution/reply-group.ts";
import type { Session } from "../execution/session.ts";
import type { CommandSpec } from "../registry/command-table.ts";
import type { ReplyWriter } from "../resp/writer.ts";
import { PendingKeys } from "./pending-keys.ts";

/** Calls that are kept for the requests to come. */
const spareMax = 32;
/** A request of more arguments waits for all before it, and all wait for it: that takes no time for each of its keys. */
const argumentsMax = 1_000;
/** So many places at the front may be empty before they are given up. */
const emptyMax = 1_024;

export class CallQueue {
  /** About how many bytes the requests in it have. */
  sizeBytes = 0;
  /** Of replies that wait for those before them, as {@link measure} has found, and with those that came in the turn of their requests. */
  waitingBytes = 0;
  readonly #session: Session;
  readonly #caller: Caller;
  readonly #out: ReplyWriter;
  /** In the order of their requests, from `#head` on; the first has not ended. */
  #calls: Call[] = [];
  #head = 0;
  readonly #spare: Call[] = [];
  /** The one that is in its first turn: not in the queue yet. */
  #current: Call | undefined;
  /** What wasn't asked for and came in that turn. */
  #pushes: ((out: ReplyWriter) => void)[] = [];
  readonly #pending = new PendingKeys();
  /** Everything waits until this one has ended. */
  #alone: Call | undefined;
  /** The requests of closed groups, beyond the first of each. */
  #grouped = 0;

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

  /** A request in a batch could overtake one that is in the queue. */
  get hasPendingKeys(): boolean {
    return this.#pending.hasSingles;
  }

  /** Nothing was asked that has no reply yet. */
  get isIdle(): boolean {
    return this.length === 0 && this.#current === undefined;
  }

  /** Nothing may be carried out for now. */
  get isBlocked(): boolean {
    return this.#alone !== undefined;
  }

  /** Whether the request might overtake one that is in the queue. */
  mustWait(spec: CommandSpec, args: readonly Buffer[]): boolean {
    if (this.length === 0 || spec.order === "free") return false;
    return isAlone(this.#session, spec, args) || this.#pending.has(spec, args);
  }

  /** For the next request, which is carried out now; {@link leave} follows in the same turn. */
  begin(muted: boolean): Call {
    const call = this.#spare.pop() ?? new Call(this.#session, this.#caller);
    call.ended = false;
    call.muted = muted;
    call.direct = this.length === 0 && !muted;
    this.#current = call;
    return call;
  }

  /**
   * The request's first turn is over: either it has its reply, or it takes its place in the queue. `sizeBytes`: the request's.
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
      else this.#pending.add(call);
      if (this.length === 0) this.#goDirect(call);
    }
    call.sizeBytes = sizeBytes;
    this.sizeBytes += sizeBytes;
    this.waitingBytes += call.waitingBytes;
    this.#calls.push(call);
  }

  /** The call, which was just begun, becomes that of a group of requests. */
  group(call: Call): ReplyGroup {
    const group = call.startGroup();
    this.leave(call, 0);
    return group;
  }

  /** No more requests join the group, which is the last that was begun. */
  closeGroup(group: ReplyGroup): void {
    this.#grouped += group.size - 1;
    this.sizeBytes += group.requestBytes;
    group.close();
  }

  /** What wasn't asked for goes behind the replies to what was asked before. */
  push(write: (out: ReplyWriter) => void): void {
    if (this.#current !== undefined) {
      this.#pushes.push(write);
      return;
    }
    if (this.length === 0) {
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

  /** Returns how many bytes of replies wait for those before them. */
  measure(): number {
    let sum = 0;
    for (let i = this.#head; i < this.#calls.length; i++) sum += this.#calls[i]!.waitingBytes;
    this.waitingBytes = sum;
    return sum;
  }

  /** The client is gone: what was written for it is of no use. */
  drop(): void {
    this.#out.reset();
    for (let i = this.#head; i < this.#calls.length; i++) this.#calls[i]!.drop();
  }

  /** A call's reply is written; true if it wasn't in its first turn, so that there may be something to send or go on with. */
  ended(call: Call): boolean {
    if (call === this.#current) return false;
    if (call === this.#alone) this.#alone = undefined;
    this.#pending.delete(call);
    if (call !== this.#calls[this.#head]) return false;
    this.#advance();
    return true;
  }

  /** Takes the calls that have ended from the front. */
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

  /** Its reply is the next to be sent: what there is of it goes first. */
  #goDirect(call: Call): void {
    if (call.muted || call.direct) return;
    call.takeOwn(this.#out);
    call.direct = true;
  }

  /** The client has taken most of what was written: the first reply, if it waits for that, goes on. */
  resume(): void {
    const first = this.#calls[this.#head];
    if (first?.direct === true) first.resume();
  }

  #giveBack(call: Call): void {
    call.forget();
    if (this.#spare.length < spareMax) this.#spare.push(call);
  }
}

function isAlone({ context }: Session, spec: CommandSpec | undefined, args: readonly Buffer[]): boolean {
  if (spec?.order === "alone" || args.length > argumentsMax) return true;
  return spec?.group === "scripting" && spec.hasKeys && mayUseUndeclaredKeys(context, spec.name, args);
}

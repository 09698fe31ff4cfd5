/** One request of a connection, until its reply is written: what a handler gets. */

import type { RingcacheError } from "../../base/errors.ts";
import { invariant } from "../../base/invariant.ts";
import type { Request } from "../../cache/keyspace/operation.ts";
import type { Done } from "../../cache/protocol/answers.ts";
import type { Transaction } from "../../cache/transactions/transaction.ts";
import { unreportedBytesMax } from "../../net/buffer-budget.ts";
import { spanOf } from "../../storage/span.ts";
import type { CommandSpec } from "../registry/command-table.ts";
import { keyPositions } from "../registry/key-positions.ts";
import { ReplyWriter } from "../resp/writer.ts";
import type { RedisContext } from "./context.ts";
import { ReplyGroup } from "./reply-group.ts";
import type { Queued, Session } from "./session.ts";
import { logSlow, slowThresholdMs } from "./slow-commands.ts";
import { writeFailure, writeResult } from "./write-result.ts";

/** As long as nothing else is said, a small reply. */
const ownSizeBytes = 256;
const noArgs: readonly Buffer[] = [];

/**
 * Carries one request out. It takes what it needs of `call.args` before it waits for anything, writes one whole reply to
 * `call.out` in one go, then calls `call.end()`, now or in a later turn, exactly once; `call.ok()` and the like do both.
 */
export type Handler = (call: Call) => void;

/** By full name in lower case: `get`, `client|id`. */
export type Handlers = Readonly<Record<string, Handler>>;

/** Whoever carries calls out. */
export interface Caller {
  /** Has the command's handler begin. */
  handle(call: Call): void;
  /** Its reply is written. */
  callEnded(call: Call): void;
  /** It waits for {@link Call.resume}, or holds much that waits for other replies. */
  callWaits(): void;
}

/** One attempt to execute a call under slot locks: see `isolation.ts`. */
export interface Attempt {
  readonly transaction: Transaction;
  /** Accounts for the reply so far, and aborts the transaction if that is too large or has a limit error. */
  checkReply(): void;
  /** Runs the handler after the commit. Its reply, if any, goes at the current position. */
  defer(handler: Handler): void;
  /** A handler has thrown. */
  fail(thrown: unknown): void;
}

export class Call {
  readonly session: Session;
  readonly caller: Caller;
  /** What was asked for, the command's name first; views that stay as they are until the call has ended. */
  args: readonly Buffer[] = noArgs;
  /** The keys in {@link args} already have its prefix. */
  database = 0;
  /** Undefined for a request that is answered before it has led to a command. */
  spec: CommandSpec | undefined;
  /** When its execution began, on the monotonic clock. */
  startedMs = 0;
  /** For an operation whose result is the reply. */
  readonly onResult: Done;
  /** The connection's own: no earlier request is unanswered. */
  direct = false;
  ended = true;
  /** Nobody is to see the reply. */
  muted = false;
  /** About how many bytes it holds while it waits. */
  sizeBytes = 0;
  /** The hashes of its keys, if another request with one of them has to wait for it. */
  pendingKeys: readonly number[] | undefined;
  /** It may touch its keys again in a later tick, even if they are on this node. */
  isMultiStep = false;
  /** Undefined: it holds no locks. */
  attempt: Attempt | undefined;
  /** It stands for several requests. */
  group: ReplyGroup | undefined;
  /** For {@link group}, again and again. */
  #group: ReplyGroup | undefined;
  #own: ReplyWriter | undefined;
  /** See {@link hold}. */
  #heldBytes = 0;
  /** Of which it is a part. */
  #whole: Call | undefined;
  /** Takes the reply instead of the connection. */
  #buffer: ReplyWriter | undefined;
  #partEnded: (() => void) | undefined;
  /** Waits for {@link resume}. */
  #paused: (() => void) | undefined;

  constructor(session: Session, caller: Caller) {
    this.session = session;
    this.caller = caller;
    this.onResult = (error, result) => {
      if (error !== undefined) this.fail(error);
      else {
        writeResult(this.out, result);
        this.end();
      }
    };
  }

  get context(): RedisContext {
    return this.session.context;
  }

  get isClusterAware(): boolean {
    return this.session.isClusterAware;
  }

  /** Of its reply, what isn't in the connection's output. */
  get waitingBytes(): number {
    return (this.#own?.size ?? 0) + (this.group?.waitingBytes ?? 0) + this.#heldBytes;
  }

  /** So many bytes more, or fewer, wait until they can be written. */
  hold(sizeBytes: number): void {
    if (this.#whole !== undefined) {
      this.#whole.hold(sizeBytes);
      return;
    }
    this.#heldBytes += sizeBytes;
    if (sizeBytes >= unreportedBytesMax) this.caller.callWaits();
  }

  /** Where the reply goes. To be asked for anew after every wait: it changes as earlier requests are answered. */
  get out(): ReplyWriter {
    if (this.#buffer !== undefined) return this.#buffer;
    const { session } = this;
    const out = this.direct ? session.out : (this.#whole?.out ?? this.#ownOut());
    // The client is gone: replies to what it has asked still come.
    if (session.isClosed) out.reset();
    return out;
  }

  #ownOut(): ReplyWriter {
    this.#own ??= new ReplyWriter(this.context.buffers, this.session.protocol, ownSizeBytes);
    this.#own.protocol = this.session.protocol;
    return this.#own;
  }

  /** The reply is written. */
  end(): void {
    invariant(!this.ended, "a call was completed twice");
    this.ended = true;
    const { out } = this;
    if (out.errors > 0 && this.#buffer === undefined) this.context.counts.takeErrors(out, this.spec?.name);
    const partEnded = this.#partEnded;
    if (partEnded === undefined) {
      this.#logIfSlow();
      this.caller.callEnded(this);
    } else partEnded();
  }

  #logIfSlow(): void {
    const { spec, args, session } = this;
    if (spec === undefined) return;
    const durationMs = this.context.runtime.monotonicMs() - this.startedMs;
    if (durationMs < slowThresholdMs(session)) return;
    const first = spec.hasKeys ? keyPositions(spec, args)?.[0] : undefined;
    logSlow(session, spec.name, first === undefined ? undefined : spanOf(args[first]!), durationMs);
  }

  /**
   * For a reply that is written in parts: calls `then` once there is room for the next, now or in a later turn. What nobody will see is
   * dropped.
   */
  whenRoom(then: () => void): void {
    if (this.#buffer !== undefined) {
      this.attempt?.checkReply();
      then();
      return;
    }
    if (this.#whole !== undefined) {
      this.#whole.whenRoom(then);
      return;
    }
    const { session, out } = this;
    const isUnseen = this.muted || session.isClosed;
    if (this.muted) out.reset();
    const waitingBytes = this.direct ? session.unsentBytes : out.size;
    if (isUnseen || waitingBytes < this.context.limits.unsentBytesMax) then();
    else {
      this.#paused = then;
      this.caller.callWaits();
    }
  }

  /** Carries a piece of the request out when it is its turn. */
  work(piece: () => void): void {
    const { session, context } = this;
    context.scheduler.run(session, piece, (thrown) => {
      this.attempt?.fail(thrown);
      session.fail(thrown);
    });
  }

  /** The client is gone, and the call neither writes nor holds locks: it need not end. */
  get isAbandoned(): boolean {
    return this.session.isClosed && this.attempt === undefined && this.spec?.flags.has("readonly") === true;
  }

  /** Executes the request, under the call's locks if it has any. Handlers reach the data only through this. */
  execute(request: Request, done: Done): void {
    (this.attempt?.transaction ?? this.context.door).execute(request, done);
  }

  /** For the connection: there is room. */
  resume(): void {
    const then = this.#paused;
    this.#paused = undefined;
    then?.();
  }

  ok(): void {
    this.out.ok();
    this.end();
  }

  simple(text: string): void {
    this.out.simple(text);
    this.end();
  }

  integer(value: number | bigint): void {
    this.out.integer(value);
    this.end();
  }

  bulk(bytes: Buffer): void {
    this.out.bulk(bytes);
    this.end();
  }

  text(text: string): void {
    this.out.text(text);
    this.end();
  }

  null(): void {
    this.out.null();
    this.end();
  }

  /** `text` begins with its code, as in `ERR syntax error`. */
  error(text: string): void {
    this.out.error(text);
    this.end();
  }

  /** What the cache layer could not do. */
  fail(error: RingcacheError): void {
    writeFailure(this, error);
    this.end();
  }

  /** A call for a part of this one's work. Its reply goes to `buffer`, or where this one's does. */
  part(
    ended: () => void,
    buffer: ReplyWriter | undefined = this.#buffer,
    attempt: Attempt | undefined = this.attempt,
  ): Call {
    const call = new Call(this.session, this.caller);
    call.spec = this.spec;
    call.args = this.args;
    call.database = this.database;
    call.attempt = attempt;
    call.ended = false;
    call.#whole = this;
    call.#buffer = buffer;
    call.#partEnded = ended;
    return call;
  }

  /** Makes a {@link part} execute another request, which has passed the admission check. */
  handle({ spec, args, database = this.database }: Queued): void {
    this.database = database;
    this.spec = spec;
    this.args = args;
    this.caller.handle(this);
  }

  /** Runs each step as a {@link part}, one after the other, and then ends. */
  inSteps<Step>(steps: readonly Step[], run: (part: Call, step: Step) => void): void {
    const next = (i: number): void => {
      const isLast = i === steps.length - 1;
      const ended = (): void => (isLast ? this.end() : this.whenRoom(() => this.work(() => next(i + 1))));
      if (i === steps.length || this.attempt?.transaction.error !== undefined) this.end();
      else run(this.part(ended), steps[i]!);
    };
    next(0);
  }

  /** For an effect that can't be rolled back, such as a published message. */
  afterCommit(effect: () => void): void {
    if (this.attempt === undefined) effect();
    else {
      this.attempt.defer((part) => {
        effect();
        part.end();
      });
    }
  }

  /** It is to stand for several requests. */
  startGroup(): ReplyGroup {
    this.#group ??= new ReplyGroup(this);
    this.group = this.#group.begin();
    return this.group;
  }

  /** For the connection: the client is gone, and nobody will read what is written. */
  drop(): void {
    this.#own?.reset();
    this.group?.drop();
    // The rest of its transaction is still due.
    if (this.spec?.name === "exec") this.resume();
  }

  /** For the connection: lets go of what it held. */
  forget(): void {
    this.args = noArgs;
    this.spec = undefined;
    this.group = undefined;
    this.#paused = undefined;
    this.isMultiStep = false;
    this.#heldBytes = 0;
    this.sizeBytes = 0;
    this.direct = false;
    if (this.#own !== undefined && this.#own.size > 0) this.#own.reset();
  }

  /** For the connection: what was written while earlier requests were unanswered; then it is forgotten. */
  takeOwn(into: ReplyWriter | undefined): void {
    if (this.#own === undefined || this.#own.size === 0) return;
    if (into === undefined) this.#own.reset();
    else into.take(this.#own);
  }
}

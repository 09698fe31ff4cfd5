/** The object that a command handler receives. It represents one request of a connection until its reply is written. */

import type { RingcacheError } from "../../base/errors.ts";
import { invariant } from "../../base/invariant.ts";
import type { Request } from "../../engine/keyspace/operation.ts";
import type { Result } from "../../engine/results/result.ts";
import { unreportedBytesMax } from "../../net/buffer-budget.ts";
import type { Done, Listener } from "../../node/protocol/answers.ts";
import type { Pipeline, Task } from "../../node/transactions/pipeline.ts";
import type { Transaction } from "../../node/transactions/transaction.ts";
import { spanOf } from "../../storage/span.ts";
import type { CommandSpec } from "../registry/command-table.ts";
import { keyPositions } from "../registry/key-positions.ts";
import { ReplyWriter } from "../resp/writer.ts";
import { ReplyGroup } from "./reply-group.ts";
import type { Queued, RedisContext, Session } from "./session.ts";
import { logSlow, slowThresholdMs } from "./slow-commands.ts";
import { writeFailure, writeResult } from "./write-result.ts";

/** The initial size of a call's own reply buffer, which assumes a small reply. */
const ownSizeBytes = 256;
const noArgs: readonly Buffer[] = [];

/**
 * Executes one request. A handler takes what it needs from `call.args` before it waits for anything, and
 * writes one complete reply to `call.out` without pausing. It then calls `call.end()` exactly once, in this
 * tick or a later one. Helpers such as `call.ok()` both write the reply and end the call.
 */
export type Handler = (call: Call) => void;

/** By full name in lower case: `get`, `client|id`. */
export type Handlers = Readonly<Record<string, Handler>>;

/** The connection that executes a call. */
export interface Caller {
  readonly pipeline?: Pipeline | undefined;
  /** Starts the command's handler. */
  handle(call: Call): void;
  /** Called when the call's reply has been written. */
  callEnded(call: Call): void;
  /** Called when a call waits for {@link Call.resume}, or buffers a lot of data behind earlier replies. */
  callWaits(): void;
  /** Whether there is memory for the next part of the reply. If not, {@link Call.resume} follows. */
  mayContinue?(call: Call): boolean;
}

/** One attempt to execute a call under slot locks: see `isolation.ts`. */
export interface Attempt {
  readonly transaction: Transaction;
  /** Messages are published through {@link defer}, and not before the locks are released. */
  defersMessages?: boolean;
  /** Accounts for the reply so far, and aborts the transaction if that is too large or has a limit error. */
  checkReply(): void;
  /** Runs the handler after the commit. Its reply, if any, goes at the current position. */
  defer(handler: Handler): void;
  /** A handler has thrown. */
  fail(thrown: unknown): void;
}

function listenerOf(done: Done): Listener {
  return {
    done: (_, result, node = "") => done(undefined, result, node),
    failed: (_, error) => done(error, null, ""),
  };
}

export class Call {
  readonly session: Session;
  readonly caller: Caller;
  /**
   * The request's arguments, starting with the command name. They are views that remain valid until the call
   * has ended.
   */
  args: readonly Buffer[] = noArgs;
  /** The keys in {@link args} already have this database's prefix. */
  database = 0;
  /** Undefined for a request that is answered before its command has been resolved. */
  spec: CommandSpec | undefined;
  /** When execution began, on the monotonic clock. */
  startedMs = 0;
  /** The callback for an operation whose result is the reply. */
  readonly onResult: Done;
  /** Whether the reply goes straight to the connection's output, because no earlier request is unanswered. */
  direct = false;
  ended = true;
  /** Whether the reply is discarded (CLIENT REPLY). */
  muted = false;
  /** For a tracking client: whether the reads of this request are tracked. */
  isTracked = false;
  /** Called if the reply is an error. */
  onError: (() => void) | undefined;
  /** Whether push messages go ahead of what the call has yet to write. Only for a call that runs alone. */
  followsPushes = false;
  /** Approximate memory that the call holds while it waits. */
  sizeBytes = 0;
  /** Orders the call's one request among those of its connection. Undefined if nothing has to, or the call runs exclusively. */
  pipeline: Pipeline | undefined;
  /** Without a pipeline: the slot whose later requests must wait for this call. */
  pendingSlot: number | undefined;
  /** Whether the call may access its keys again in a later tick, even if they are on this node. */
  isMultiStep = false;
  /** Its handler starts once the earlier calls of its connection have ended. */
  isPostponed = false;
  /** Undefined if the call holds no locks. */
  attempt: Attempt | undefined;
  /** Set if the call represents several requests. */
  group: ReplyGroup | undefined;
  /** The instance that is reused for {@link group}. */
  #group: ReplyGroup | undefined;
  #own: ReplyWriter | undefined;
  /** See {@link hold}. */
  #heldBytes = 0;
  /** The call of which this one is a {@link part}. */
  #parent: Call | undefined;
  /** If set, the reply is written here instead of to the connection. */
  #buffer: ReplyWriter | undefined;
  #partEnded: (() => void) | undefined;
  /** The continuation that waits for {@link resume}. */
  #paused: (() => void) | undefined;
  /** Set while the connection's pipeline waits for this call. */
  #taskEnded: Parameters<Task>[0] | undefined;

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

  get isPart(): boolean {
    return this.#parent !== undefined;
  }

  get isClusterAware(): boolean {
    return this.session.isClusterAware;
  }

  /** Reply bytes that are not in the connection's output yet. */
  get waitingBytes(): number {
    return (this.#own?.size ?? 0) + (this.group?.waitingBytes ?? 0) + this.#heldBytes;
  }

  /** Accounts for bytes that are held until they can be written. A negative size releases them. */
  hold(sizeBytes: number): void {
    if (this.#parent !== undefined) {
      this.#parent.hold(sizeBytes);
      return;
    }
    this.#heldBytes += sizeBytes;
    if (sizeBytes >= unreportedBytesMax) this.caller.callWaits();
  }

  /**
   * The writer for the reply. Read this property again after every wait, because it changes as earlier
   * requests are answered.
   */
  get out(): ReplyWriter {
    if (this.#buffer !== undefined) return this.#buffer;
    const { session } = this;
    const out = this.direct ? session.out : (this.#parent?.out ?? this.#ownOut());
    // Results still arrive after the client has disconnected, so discard what was written.
    if (session.isClosed) out.reset();
    return out;
  }

  #ownOut(): ReplyWriter {
    this.#own ??= new ReplyWriter(this.context.buffers, this.session.protocol, ownSizeBytes);
    this.#own.protocol = this.session.protocol;
    return this.#own;
  }

  /** Completes the call after its reply has been written. */
  end(): void {
    invariant(!this.ended, "a call was completed twice");
    this.ended = true;
    this.#endTask();
    const { out } = this;
    if (out.errors > 0 && this.#buffer === undefined) {
      this.context.counts.takeErrors(out, this.spec?.name);
      this.onError?.();
    }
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
   * Backpressure for a reply that is written in parts: calls `then`, now or in a later tick, once there is
   * room for the next part. Output for a muted call or a closed connection is dropped.
   */
  whenRoom(then: () => void): void {
    if (this.#buffer !== undefined) {
      this.attempt?.checkReply();
      then();
      return;
    }
    if (this.#parent !== undefined) {
      this.#parent.whenRoom(then);
      return;
    }
    const { session, out } = this;
    const isUnseen = this.muted || session.isClosed;
    if (this.muted) out.reset();
    const waitingBytes = this.direct ? session.unsentBytes : out.size;
    const hasRoom = waitingBytes < this.context.limits.unsentBytesMax;
    if (isUnseen || (hasRoom && this.caller.mayContinue?.(this) !== false)) then();
    else {
      this.#paused = then;
      this.caller.callWaits();
    }
  }

  /** Runs one chunk of the request through the scheduler. */
  work(chunk: () => void): void {
    const { session, context } = this;
    context.scheduler.run(session, chunk, (thrown) => {
      this.attempt?.fail(thrown);
      session.fail(thrown);
    });
  }

  /** Whether the call need not finish: the client has disconnected, and the call neither writes nor holds locks. */
  get isAbandoned(): boolean {
    return this.session.isClosed && this.attempt === undefined && this.spec?.flags.has("readonly") === true;
  }

  /** Executes the request, under the call's locks if it has any. Handlers reach the data only through this. */
  execute<R extends Result>(request: Request<R>, done: Done<R>): void {
    if (this.pipeline !== undefined) this.pipeline.execute(request, listenerOf(done as Done), 0);
    else (this.attempt?.transaction ?? this.context.service).execute(request, done as Done);
  }

  /**
   * Runs a handler that may execute more than one request. It starts when the connection's earlier commands have taken
   * effect, and later ones wait until this call has ended.
   */
  exclusively(handler: Handler): void {
    if (this.pipeline === undefined) handler(this);
    else this.pipeline.run(this.taskOf(handler));
  }

  taskOf(handler: Handler): Task {
    return (ended, error) => {
      this.pipeline = undefined;
      if (this.isAbandoned) return ended();
      this.#taskEnded = ended;
      if (error === undefined) handler(this);
      else this.fail(error);
    };
  }

  #endTask(error?: RingcacheError): void {
    const ended = this.#taskEnded;
    this.#taskEnded = undefined;
    ended?.(error);
  }

  /** Called by the connection when its output has room again. */
  resume(): void {
    const then = this.#paused;
    if (then === undefined || this.caller.mayContinue?.(this) === false) return;
    this.#paused = undefined;
    then();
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

  /** Replies with an error from the cache layer. */
  fail(error: RingcacheError): void {
    this.#endTask(error);
    writeFailure(this, error);
    this.end();
  }

  /** Creates a child call for part of this call's work. Its reply goes to `buffer`, or else to this call's output. */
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
    call.isTracked = this.isTracked;
    call.onError = this.onError;
    call.ended = false;
    call.#parent = this;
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

  /** Makes the call represent several requests. */
  startGroup(): ReplyGroup {
    this.#group ??= new ReplyGroup(this);
    this.group = this.#group.begin();
    return this.group;
  }

  /** Called by the connection when the client has disconnected. Discards buffered replies. */
  drop(): void {
    this.#own?.reset();
    this.group?.drop();
    // The rest of the transaction must still be executed.
    if (this.spec?.name === "exec") this.resume();
    // Such a call never ends, but the writes behind it must take effect.
    if (this.isAbandoned || this.#paused !== undefined) this.#endTask();
  }

  /** Called by the connection to release everything that the call holds. */
  forget(): void {
    this.args = noArgs;
    this.spec = undefined;
    this.group = undefined;
    this.pipeline = undefined;
    this.#paused = undefined;
    this.isMultiStep = false;
    this.onError = undefined;
    this.followsPushes = false;
    this.#heldBytes = 0;
    this.sizeBytes = 0;
    this.direct = false;
    if (this.#own !== undefined && this.#own.size > 0) this.#own.reset();
  }

  /** Called by the connection. Moves the reply that was buffered behind earlier requests to `into`, or discards it. */
  takeOwn(into: ReplyWriter | undefined): void {
    if (this.#own === undefined || this.#own.size === 0) return;
    if (into === undefined) this.#own.reset();
    else into.take(this.#own);
  }
}

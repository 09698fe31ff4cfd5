/**
 * One client connection. It reads requests and writes their replies in request order, although they may
 * finish out of order. A request that finishes synchronously, with none unanswered before it, writes straight
 * to the connection's output; all others are queued. Memory is bounded: execution pauses while too many
 * requests are unanswered, too much output is unsent, or the node is short of buffer memory.
 */

import { messageOf } from "../../base/errors.ts";
import type { Timer } from "../../base/runtime.ts";
import { unclaimedBytesMax } from "../../net/admission.ts";
import { unreportedBytesMax } from "../../net/buffer-budget.ts";
import type { Pipeline } from "../../node/transactions/pipeline.ts";
import { Via } from "../../telemetry/metrics/operations.ts";
import type { User } from "../../users/user.ts";
import type { Call, Caller, Handlers } from "../execution/call.ts";
import { noteSelection } from "../execution/database.ts";
import {
  argumentsMax,
  closeIfHttp,
  commandOf,
  isAdmitted,
  isUnrestricted,
  mayPostpone,
  needsData,
  refusal,
} from "../execution/dispatch.ts";
import type { ReplyGroup } from "../execution/reply-group.ts";
import { type Queued, type RedisContext, Session, type SharedMessage } from "../execution/session.ts";
import type { CommandSpec } from "../registry/command-table.ts";
import { storedArgs } from "../registry/stored-keys.ts";
import type { ClientSocket } from "../resp/client-socket.ts";
import { Parsed, type RequestParser } from "../resp/parser.ts";
import type { ReplyWriter } from "../resp/writer.ts";
import { Backlog } from "./backlog.ts";
import { CallQueue, isAlone } from "./call-queue.ts";
import { RequestIntake, readSizeBytesMax, sizeOfArgs } from "./intake.ts";
import { mergeNext } from "./merged-requests.ts";
import { type RequestBatch, type Requester, Taken } from "./request-batch.ts";
import { Throttle } from "./throttle.ts";
import { ConnectionPace, type Ticks, type TickTask } from "./ticks.ts";

/**
 * The time slice of one client per tick. A small request can cause a lot of work, such as an APPEND to a
 * large value.
 */
const tickMs = 1;
/** How far a paused connection reads ahead while its client keeps reading replies. */
const aheadBytesMax = 1024 * 1024;
const recheckMs = 100;
const heldBytesMax = 16 * 1024;

export interface ConnectionOptions {
  readonly ticks: Ticks;
  readonly handlers: Handlers;
  readonly isOnClusterPort: boolean;
  /** Called when the last reply has been sent. The socket may stay open so that the client can read it. */
  readonly ended: () => void;
}

function isReadOnly(spec: CommandSpec | undefined): boolean {
  return spec?.flags.has("readonly") === true;
}

export class RedisConnection extends Session implements Requester, Caller, TickTask {
  readonly id: number;
  readonly socket: ClientSocket;
  readonly connectedMs: number;
  activeMs: number;
  readonly intake: RequestIntake;
  readonly #pace: ConnectionPace;
  readonly #handlers: Handlers;
  readonly #ended: () => void;
  readonly #calls: CallQueue;
  readonly #backlog: Backlog;
  readonly #throttle: Throttle;
  #pipeline: Pipeline | undefined;
  /** While a {@link RequestBatch} executes, the group to which this connection's next requests belong. */
  group: ReplyGroup | undefined;
  /**
   * Resumes work that waited for the client to read. It is scheduled rather than run, because this may be
   * called from within the write.
   */
  readonly #written = (): void => {
    if (this.#paused || this.unanswered > 0 || this.#throttle.hasShare) this.#pace.schedule();
  };
  /** A request that waits for earlier ones, or for memory. `sent` has its arguments before database prefixes were added. */
  #held: (Queued & { readonly sent: readonly Buffer[] }) | undefined;
  /** Whether all earlier requests had been answered and sent when this tick began. */
  #wasIdle = false;
  /** The next request waits for the node to join. */
  #awaitsJoin = false;
  /** Shared by all requests of a pipeline, which would otherwise wait one deadline each. */
  #joinDeadlineAtMs: number | undefined;
  #processing = false;
  #paused = false;
  /** Read-ahead input has been passed to the parser, for the next tick. */
  #hasNewInput = false;
  #ending = false;
  #inputEnded = false;
  isClosed = false;
  #linger: Timer | undefined;
  #recheck: Timer | undefined;

  constructor(
    id: number,
    socket: ClientSocket,
    context: RedisContext,
    { ticks, handlers, isOnClusterPort, ended }: ConnectionOptions,
  ) {
    super(context, isOnClusterPort);
    this.id = id;
    this.socket = socket;
    this.intake = new RequestIntake(socket, context.limits, context.budget, (sizeBytes) =>
      this.#throttle.mayReceive(sizeBytes),
    );
    this.intake.authenticated = this.authenticated;
    this.intake.onReceived = (count) => this.#received(count);
    this.#pace = new ConnectionPace(ticks, this);
    this.#handlers = handlers;
    this.#ended = ended;
    this.#calls = new CallQueue(this, this);
    this.#backlog = new Backlog(this, this.#calls);
    this.#throttle = new Throttle(this, this.#calls, () => this.#pace.schedule());
    this.connectedMs = context.runtime.monotonicMs();
    this.activeMs = this.connectedMs;
    socket.on("end", () => {
      this.#inputEnded = true;
      this.#pace.schedule();
    });
    socket.on("close", () => this.#cleanUp());
  }

  /** The number of unanswered calls. */
  get unanswered(): number {
    return this.#calls.length;
  }

  /** Undefined for a cluster client, whose requests keep their order only per slot, and until the node has joined. */
  get pipeline(): Pipeline | undefined {
    if (this.isClusterAware && !this.isBehind) return undefined;
    const { transactions } = this.context.service;
    this.#pipeline ??= transactions?.pipeline(Via.redis, {
      caller: this.id,
      paused: () => this.#pace.schedule(),
      failed: (thrown) => this.fail(thrown),
    });
    return this.#pipeline;
  }

  get isBehind(): boolean {
    return this.#pipeline?.isIdle === false;
  }

  get receivedBytes(): number {
    return this.intake.heldBytes;
  }

  get unsentBytes(): number {
    return this.out.size + this.socket.writableLength;
  }

  /** Whether a request is unanswered or a reply is unsent. */
  get isBusy(): boolean {
    const hasUnread = (this.#paused || this.#hasNewInput) && !this.#ending;
    return this.unanswered > 0 || this.#hasUnprocessed() || hasUnread || this.unsentBytes > 0;
  }

  /** Whether there are parsed requests that have not been executed. */
  #hasUnprocessed(): boolean {
    return this.#held !== undefined || this.intake.hasUnprocessed;
  }

  override signIn(user: User | undefined): void {
    super.signIn(user);
    this.intake.authenticated = user !== undefined;
  }

  endAfterReply(): void {
    this.#ending = true;
    this.intake.isDiscarding = true;
  }

  closeWithError(error: string): void {
    this.replies = "on";
    this.transaction = undefined;
    // No further requests are executed, and no further push messages are sent.
    this.#held = undefined;
    this.intake.abort();
    this.#throttle.close();
    this.releaseResources();
    this.#refuse(error);
    this.endAfterReply();
    this.#pace.schedule();
  }

  push(write: (out: ReplyWriter) => void): void {
    if (this.isClosed) return;
    this.#calls.push(write);
    const unsentBytes = this.unsentBytes + this.#calls.waitingBytes;
    if (unsentBytes > this.context.limits.pubsubOutputBytesMax) this.#backlog.overflow();
    else this.#pace.schedule();
  }

  pushShared(message: SharedMessage): void {
    if (this.isClosed) return;
    if (!this.#calls.isIdle) {
      this.push((out) => out.raw(message.bytes));
      return;
    }
    this.flush();
    this.context.statistics.bytesOut += message.bytes.length;
    this.#backlog.send(message, this.#written);
    if (this.unsentBytes > this.context.limits.pubsubOutputBytesMax) this.#backlog.overflow();
    else this.#backlog.reportUsage();
  }

  #received(count: number): void {
    this.context.statistics.bytesIn += count;
    // After a full read, further input waits until this input is processed. Part of a large argument needs no
    // processing, only buffering.
    if (this.#paused) {
      this.#backlog.reportUsage();
      this.#readAhead();
    } else if (count >= readSizeBytesMax && !this.intake.isWithinArgument) this.#pause();
    this.#pace.schedule();
  }

  offer(batch: RequestBatch): boolean {
    const { intake, context } = this;
    this.#wasIdle = this.#calls.length === 0 && this.out.size === 0;
    if (this.#processing || this.#ending || !this.isPlain || !this.mayBatch) return false;
    // A request with many arguments is offered in each tick until it runs, so the refusal must not depend on reading them.
    const held = this.#held?.sent;
    if (held !== undefined && (held.length > argumentsMax || this.#plan(batch, held) !== Taken.yes))
      return false;
    this.#held = undefined;
    for (let args = intake.nextReturned; args !== undefined; args = intake.nextReturned) {
      const taken = this.#plan(batch, args);
      if (taken !== Taken.yes) return taken === Taken.full;
      intake.consume();
      context.statistics.commands++;
    }
    const needsCheck = !isUnrestricted(this);
    const hasLeft = this.socket.hasLeft === true;
    for (let parser = intake.peek(); parser !== undefined; parser = intake.peek()) {
      if (parser.argc > argumentsMax || (needsCheck && !isAdmitted(this, parser))) return false;
      if (hasLeft && isReadOnly(context.commands.find(parser.arg(0)))) return false;
      const taken = this.#take(batch, parser);
      if (taken !== Taken.yes) return taken === Taken.full;
      intake.consume();
      context.statistics.commands++;
    }
    return false;
  }

  #plan(batch: RequestBatch, args: readonly Buffer[]): Taken {
    const sizeBytes = sizeOfArgs(args);
    const taken = this.#throttle.mayBatch(args, sizeBytes) ? batch.plan(this, args) : Taken.no;
    if (taken === Taken.yes) this.#throttle.started(sizeBytes);
    return taken;
  }

  #take(batch: RequestBatch, parser: RequestParser): Taken {
    const taken = this.#throttle.mayBatch(parser, parser.requestBytes) ? batch.take(this, parser) : Taken.no;
    if (taken === Taken.yes) this.#throttle.started(parser.requestBytes);
    return taken;
  }

  startGroup(): ReplyGroup {
    this.group = this.#calls.group(this.#begin());
    return this.group;
  }

  closeGroup(): void {
    const { group } = this;
    this.group = undefined;
    if (group !== undefined) this.#calls.closeGroup(group);
  }

  get isDirect(): boolean {
    const isFree = this.#calls.length === 0 && !this.intake.hasReturned;
    return isFree && this.unsentBytes < this.context.limits.unsentBytesMax;
  }

  get mayBatch(): boolean {
    if (this.#calls.length === 0) return this.isDirect;
    const hasRoom = this.#hasRoom() && this.unsentBytes < this.context.limits.unsentBytesMax;
    return hasRoom && !this.intake.hasReturned && !this.#calls.hasPendingSlots;
  }

  /** Processes received requests as far as the limits allow. */
  #continue(): void {
    if (this.#processing || this.isClosed) return;
    this.#processing = true;
    try {
      this.#process();
      this.#startPostponed();
    } finally {
      this.#processing = false;
    }
  }

  #process(): void {
    const { runtime } = this.context;
    this.#throttle.settle();
    const endMs = runtime.monotonicMs() + tickMs;
    while (!this.#ending && !this.isClosed) {
      const held = this.#held;
      const isLate = runtime.monotonicMs() >= endMs;
      if (isLate) this.#fallBehind();
      if (isLate || !this.#mayExecute() || (held && this.#mustWait(held.spec, held.args))) {
        this.#pause();
        return;
      }
      this.#held = undefined;
      const found = held === undefined ? this.intake.next() : Parsed.request;
      if (found === Parsed.more) continue;
      if (found === Parsed.nothing || found === Parsed.waiting) {
        if (found === Parsed.nothing) this.#resume();
        else this.#pause();
        return;
      }
      if (held !== undefined) this.run(held.spec, held.args);
      else if (found === Parsed.request) this.#request();
      else this.#unreadable(found);
    }
  }

  /** If it returns false, the request must be executed. */
  #mustWait(spec: CommandSpec, args: readonly Buffer[]): boolean {
    return (
      this.#calls.mustWait(spec, args) || !this.#throttle.mayExecute(spec, args, this.intake.requestBytes)
    );
  }

  mayContinue({ spec, args, direct }: Call): boolean {
    if (this.isClosed || spec === undefined) return true;
    return direct ? this.#throttle.mayContinue(spec, args) : !this.context.budget.clients.isFull;
  }

  /** Whether the unanswered requests allow another one. */
  #hasRoom(): boolean {
    const { limits } = this.context;
    const calls = this.#calls;
    if (calls.isBlocked || calls.requests >= limits.unansweredMax) return false;
    if (calls.sizeBytes >= limits.unansweredBytesMax) return false;
    return calls.length === 0 || calls.waitingBytes < limits.unsentBytesMax;
  }

  /** Whether another request may execute. Flushes the output if it has reached its limit. */
  #mayExecute(): boolean {
    const { limits } = this.context;
    if (this.#awaitsJoin || !this.#hasRoom()) return false;
    if (this.unsentBytes < limits.unsentBytesMax) return true;
    this.flush();
    // Continue in the next tick, or a client that reads as fast as this node writes would starve the others.
    if (this.unsentBytes < limits.unsentBytesMax) this.#pace.schedule();
    return false;
  }

  #pause(): void {
    if (this.#paused) return;
    this.#paused = true;
    this.intake.pause();
    this.#readAhead();
  }

  /**
   * A paused connection keeps reading, within bounds. Requests that stay in the kernel are lost if the client resets the
   * connection, and a blocking client reads no reply until it has sent its whole pipeline.
   */
  #readAhead(): void {
    const { budget, limits } = this.context;
    const isUnread = this.unsentBytes >= limits.unsentBytesMax;
    const isWanted = isUnread || (this.intake.aheadBytes < aheadBytesMax && !budget.clients.isFull);
    if (isWanted && budget.usedFraction < (isUnread ? 1 / 2 : 1 / 8)) {
      this.socket.resume();
      return;
    }
    this.socket.pause();
    if (!isUnread) return;
    // Nothing else would wake the connection of a blocking client when others free their memory.
    this.#recheck ??= this.context.runtime.after(recheckMs, () => {
      this.#recheck = undefined;
      if (this.#paused) this.#readAhead();
    });
  }

  #resume(): void {
    if (!this.#paused) return;
    this.#hasNewInput = this.intake.aheadBytes > 0;
    if (this.#hasNewInput) this.#pace.schedule();
    this.#paused = !this.intake.resume();
    if (!this.#paused) this.socket.resume();
  }

  #request(): void {
    const { args } = this.intake;
    if (this.#holdForJoin(args)) return;
    this.context.statistics.commands++;
    if (closeIfHttp(this, args[0]!)) return;
    const spec = commandOf(this.context.commands, args, this.context.counts);
    const refused = typeof spec === "string" ? spec : refusal(this, spec, args);
    if (typeof spec !== "string") noteSelection(this, spec, args, refused !== undefined);
    if (refused !== undefined) this.#refuse(refused);
    else if (typeof spec !== "string") this.#admit(spec, args);
  }

  /** Comes before the admission checks, which depend on the partition map. Returns false if the request goes ahead. */
  #holdForJoin(args: readonly Buffer[]): boolean {
    const { joinWait } = this.context.service;
    if (joinWait === undefined || !needsData(this, args)) return false;
    this.#joinDeadlineAtMs ??= joinWait.nextDeadlineAtMs();
    this.#awaitsJoin = joinWait.enter(this.#joinDeadlineAtMs, this.intake.requestBytes, () => {
      this.#awaitsJoin = false;
      this.#pace.schedule();
    });
    if (this.#awaitsJoin) this.intake.putBack();
    return this.#awaitsJoin;
  }

  #admit(spec: CommandSpec, sent: readonly Buffer[]): void {
    // Skip the reads of a disconnected client: the reply can't be delivered, and may be far larger than the
    // request.
    if (this.socket.hasLeft === true && this.transaction === undefined && isReadOnly(spec)) return;
    const database = this.transaction?.database ?? this.database;
    const mayMerge = spec.repliesPerArgument && this.transaction === undefined;
    const args = mayMerge ? mergeNext(this, this.intake, spec, sent) : storedArgs(spec, sent, database);
    if (this.transaction !== undefined && !spec.runsInMulti) {
      const isQueued = this.queue(this.transaction, { spec, args, database }, this.intake.requestBytes);
      if (isQueued) this.#answer((call) => call.simple("QUEUED"));
      else this.#refuse("ERR the transaction is too large");
    } else if (this.#mustWait(spec, args)) this.#held = { spec, args, sent };
    else this.run(spec, args);
  }

  run(spec: CommandSpec, args: readonly Buffer[], sizeBytes: number = this.intake.requestBytes): void {
    this.lastCommand = spec.name;
    const call = this.#begin();
    call.spec = spec;
    call.args = args;
    call.database = this.database;
    call.startedMs = this.context.runtime.monotonicMs();
    if (spec.order === "keys" && !isAlone(this, spec, args)) call.pipeline = this.pipeline;
    if (mayPostpone(this, spec)) this.#calls.postpone(call);
    else this.handle(call);
    this.#calls.leave(call, sizeBytes);
  }

  /** Also after the connection has closed, because later requests may have taken effect. */
  #startPostponed(): void {
    let endMs = 0;
    while (this.#calls.startPostponed()) {
      const nowMs = this.context.runtime.monotonicMs();
      endMs ||= nowMs + tickMs;
      if (nowMs < endMs) continue;
      this.#pace.fallBehind(nowMs);
      return;
    }
  }

  handle(call: Call): void {
    if (this.tracking !== undefined) this.context.tracked.recordRequest(call);
    this.#handlers[call.spec!.name]!(call);
  }

  #reworded(error: string): string {
    return this.context.reword?.(error) ?? error;
  }

  #refuse(error: string): void {
    if (this.transaction !== undefined) this.transaction.aborted = true;
    else if (this.tracking !== undefined) this.tracking.caching = undefined;
    this.#answer((call) => {
      call.out.errorLatin1(error);
      call.end();
    });
  }

  #answer(write: (call: Call) => void): void {
    const call = this.#begin();
    write(call);
    this.#calls.leave(call, this.intake.requestBytes);
    this.#throttle.skipped();
  }

  #unreadable(found: Parsed): void {
    if (found === Parsed.refused) {
      this.context.statistics.commands++;
      this.#refuse(this.#reworded(`ERR ${this.intake.refusal}`));
    } else this.closeWithError(`ERR ${this.intake.error}`);
  }

  #begin(): Call {
    const muted = this.replies !== "on";
    if (this.replies === "skip") this.replies = "on";
    return this.#calls.begin(muted);
  }

  callEnded(call: Call): void {
    // Requests that wait for this call resume together with the other input of this tick.
    if (this.isClosed) this.#pace.schedule();
    else if (this.#calls.ended(call) || call.waitingBytes >= unreportedBytesMax) this.callWaits();
  }

  callWaits(): void {
    if (this.isClosed) return;
    this.#pace.schedule();
    // A large reply must count before its memory is granted to anyone else.
    if (this.out.size > unclaimedBytesMax) this.#throttle.grown();
  }

  /** The connection has used up its time slice, so it continues at low priority. */
  #fallBehind(): void {
    this.#pause();
    this.#pace.fallBehind(this.context.runtime.monotonicMs());
  }

  tick(nowMs: number, hasMore: boolean): void {
    this.#pace.begin(nowMs);
    this.activeMs = nowMs;
    this.#hasNewInput = false;
    this.#startPostponed();
    if (this.isClosed) {
      this.#pipeline?.resume();
      return;
    }
    if (this.unanswered > 0) this.#calls.measure();
    // Nearly always, a batch has already executed all requests.
    const mayRest = !this.#paused && !this.#ending && !this.#inputEnded && this.#held === undefined;
    if (hasMore) this.#fallBehind();
    else if (!mayRest || !this.intake.isEmpty) {
      if (this.context.budget.isFreeing && !this.#ending) {
        this.#pause();
        this.#pace.schedule();
      } else this.#continue();
    }
    // The first replies of a pipeline go out with the rest of their group or transaction, which saves a socket write.
    const awaitsRest = this.#calls.isOneGroup || (this.#calls.isBlocked && this.lastCommand === "exec");
    const mayHold = this.#wasIdle && mayRest && awaitsRest && this.out.size < heldBytesMax;
    this.#wasIdle = false;
    if (!mayHold) this.flush();
    this.#backlog.reportUsage();
    if (this.unsentBytes < this.context.limits.unsentBytesMax) {
      this.#calls.resume();
      this.#pipeline?.resume();
    }
    this.#throttle.settle();
    if (this.#paused) this.#readAhead();
    if (this.unanswered > 0 || this.#hasUnprocessed()) return;
    if (!this.#paused && !this.#hasNewInput) this.#joinDeadlineAtMs = undefined;
    if (this.intake.isEmpty) this.intake.releaseBuffers();
    if (this.#ending || (this.#inputEnded && !this.#paused && !this.#hasNewInput)) this.#end();
  }

  flush(): void {
    const { out } = this;
    if (out.size === 0 || this.isClosed) return;
    this.context.statistics.bytesOut += out.size;
    this.#throttle.flushed(out.size);
    out.sendTo(this.socket, this.#written);
    if (this.unsentBytes > this.context.limits.outputBytesMax) this.#backlog.overflow();
  }

  /** Half-closes the socket and discards further input, so that the client can read its last reply. */
  #end(): void {
    if (this.#linger !== undefined) return;
    this.endAfterReply();
    this.#ended();
    this.intake.abort();
    this.#linger = this.context.runtime.after(this.context.limits.lingerMs, () => this.destroy());
    this.#resume();
    // Closed once the client has ended its side too.
    this.socket.end();
  }

  fail(thrown: unknown): void {
    this.context.log.error(
      { event: "defect-survived", where: "redis", err: thrown },
      `internal error while serving a Redis client: ${messageOf(thrown)}`,
    );
    this.destroy();
  }

  closeForMemory(): void {
    if (this.isBusy && this.transaction === undefined) {
      this.destroy();
      return;
    }
    this.closeWithError(
      this.#reworded("ERR closed: --max-buffers was exceeded and this client used the most"),
    );
  }

  destroy(): void {
    this.socket.destroy();
    this.#cleanUp();
  }

  #cleanUp(): void {
    if (this.isClosed) return;
    this.isClosed = true;
    this.#linger?.cancel();
    this.#recheck?.cancel();
    this.#held = undefined;
    this.intake.abort();
    this.#throttle.close();
    this.#calls.drop();
    if (this.unanswered > 0) this.#pace.schedule();
    this.runCleanups();
  }
}

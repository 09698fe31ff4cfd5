/**
 * Executes the common requests that all connections have sent in this tick: single-key requests that are one
 * operation, MGET and MSET. They are prepared together as a {@link Batch}, and replies are written directly
 * from storage. A request that needs more is returned to its connection, along with all later ones from that
 * connection. Commands with a fast decoder allocate nothing for their arguments. A PUBLISH among them is only
 * queued, so that the requests after it stay in the batch.
 */

import type { RingcacheError } from "../../base/errors.ts";
import { batchOperationsMax, keySizeBytesMax, noBytes } from "../../engine/keyspace/limits.ts";
import { Code } from "../../engine/keyspace/operation.ts";
import { ok, type Result } from "../../engine/results/result.ts";
import type { Listener } from "../../node/protocol/answers.ts";
import type { Batch } from "../../node/routing/batch.ts";
import type { Pipeline } from "../../node/transactions/pipeline.ts";
import { partitionOf } from "../../ring/partition-map/slots.ts";
import { hasPrefix, storedKey } from "../../storage/databases.ts";
import { Key } from "../../storage/span.ts";
import { dataCommands } from "../commands/data/data-commands.ts";
import { mgetNow } from "../commands/data/mget.ts";
import { admissionError, commandOf, mayPostpone } from "../execution/dispatch.ts";
import type { Plan } from "../execution/plan.ts";
import type { ReplyGroup } from "../execution/reply-group.ts";
import { planOf, writeReply } from "../execution/reply-plan.ts";
import type { Session } from "../execution/session.ts";
import { PlainReply, type Reply, type Target, writeFailure } from "../execution/write-result.ts";
import { BatchCounts, type CommandCounts } from "../registry/command-counts.ts";
import type { CommandSpec } from "../registry/command-table.ts";
import { keysRefusal, storedArgs } from "../registry/stored-keys.ts";
import { argumentsAt, type RequestParser } from "../resp/parser.ts";
import { BatchTimer } from "./batch-timer.ts";
import { FastCommand, fastCommandOf, OperationCommand } from "./fast-commands.ts";
import type { RequestIntake } from "./intake.ts";

/** Whether the batch accepted an offered request. */
export const Taken = { yes: 0, no: 1, full: 2 } as const;
export type Taken = (typeof Taken)[keyof typeof Taken];

/** The limit on the values that wait in one reply group. */
const valuesBytesMax = 1024 * 1024;
/**
 * The limit on replies written before any is sent. Beyond it, a connection that reads large values waits for
 * its own time slice.
 */
const repliesBytesMax = 1024 * 1024;
const largeReplyBytesMin = 16 * 1024;
/** The time per tick for one connection's planned requests, each of which may be slow. */
const plannedMs = 1;

/** A connection that contributes requests to the batch. */
export interface Requester extends Session {
  readonly intake: RequestIntake;
  /** Takes the requests that can't be executed now. Undefined for a cluster client. */
  readonly pipeline: Pipeline | undefined;
  /** Whether a request that executes now would overtake one in the pipeline. */
  readonly isBehind: boolean;
  /** Whether a request that executes now can write its reply immediately. */
  readonly isDirect: boolean;
  /** Whether the next requests may join a batch, even if earlier ones are unanswered. */
  readonly mayBatch: boolean;
  /** The group to which the connection's next requests of this tick belong. */
  readonly group: ReplyGroup | undefined;
  /** Starts a group for a request that has to wait, and for all that follow it in this tick. */
  startGroup(): ReplyGroup;
  closeGroup(): void;
  /** Gives an admitted request a call of its own. */
  run(spec: CommandSpec, args: readonly Buffer[], sizeBytes: number): void;
}

const plainReply: Reply = new PlainReply("");
const noConnections: readonly Requester[] = [];

/** A request whose plan is a single operation. */
class Planned implements Reply {
  readonly command: string;
  readonly args: readonly Buffer[];
  readonly #plan: Plan;

  constructor({ name }: CommandSpec, args: readonly Buffer[], plan: Plan) {
    this.command = name;
    this.args = args;
    this.#plan = plan;
  }

  write(to: Target, result: Result): void {
    writeReply(to, this.#plan, result);
  }
}

/** A request that its connection executes after all earlier ones. It has no operation. */
class Postponed extends PlainReply {
  readonly spec: CommandSpec;
  readonly args: readonly Buffer[];

  constructor(spec: CommandSpec, args: readonly Buffer[]) {
    super(spec.name);
    this.spec = spec;
    this.args = args;
  }
}

type BatchedRequest = FastCommand | OperationCommand | Planned | Postponed;

/** Writes the reply immediately. Used when no earlier request is unanswered. */
class DirectReply implements Listener {
  connection!: Requester;
  reply: Reply = plainReply;

  done(_number: number, result: Result): void {
    this.reply.write(this.connection, result);
  }

  failed(_number: number, error: RingcacheError): void {
    writeFailure(this.connection, error);
  }
}

/** The reply to an MSET, whose values are stored one by one. */
class MsetReply implements Listener {
  #left: number;
  #error: RingcacheError | undefined;
  #then: ((error: RingcacheError | undefined) => void) | undefined;

  constructor(count: number) {
    this.#left = count;
  }

  done(): void {
    this.#left--;
    if (this.#left === 0) this.#then?.(this.#error);
  }

  failed(_number: number, error: RingcacheError): void {
    this.#error ??= error;
    this.done();
  }

  /** Calls `then` once all values are stored, synchronously if they already are. */
  whenAll(then: (error: RingcacheError | undefined) => void): void {
    if (this.#left === 0) then(this.#error);
    else this.#then = then;
  }

  get isDone(): boolean {
    return this.#left === 0;
  }
}

export class RequestBatch {
  readonly #batch: Batch;
  readonly #partitions: number;
  readonly #counts: BatchCounts;
  readonly #timer: BatchTimer;
  readonly #direct = new DirectReply();
  #count = 0;
  /** The connection whose planned requests are executing, and its deadline on the monotonic clock. */
  #paced: Requester | undefined;
  #pacedUntilMs = 0;
  readonly #connections: Requester[] = [];
  readonly #requests: (BatchedRequest | undefined)[] = new Array<undefined>(batchOperationsMax).fill(
    undefined,
  );
  /** The buffer that holds a decoded request, and where it begins. */
  readonly #inputs: Buffer[] = new Array<Buffer>(batchOperationsMax).fill(noBytes);
  readonly #requestAt = new Int32Array(batchOperationsMax);
  readonly #sizeBytes = new Int32Array(batchOperationsMax);
  /** For each request, the index of its first operation and the index after its last. */
  readonly #first = new Int32Array(batchOperationsMax);
  readonly #end = new Int32Array(batchOperationsMax);

  constructor(batch: Batch, partitions: number, counts: CommandCounts) {
    this.#counts = new BatchCounts(counts);
    this.#timer = new BatchTimer(batch);
    this.#batch = batch;
    this.#partitions = partitions;
  }

  get isEmpty(): boolean {
    return this.#count === 0;
  }

  get #isFull(): boolean {
    return this.#count === batchOperationsMax || this.#batch.count === batchOperationsMax;
  }

  /** Adds the parser's current request if it can be batched. */
  take(connection: Requester, parser: RequestParser): Taken {
    const { argc } = parser;
    if (parser.isInline || argc < 2) return Taken.no;
    if (this.#isFull) return Taken.full;
    const { buffer } = parser;
    const fast = fastCommandOf(buffer, parser.from(0), parser.to(0));
    if (fast instanceof OperationCommand) return this.#decode(connection, parser, fast);
    const number = fast?.numberOf(parser) ?? Number.NaN;
    if (fast === undefined || connection.database !== 0 || Number.isNaN(number))
      return this.plan(connection, parser.args());
    const { code, values } = fast;
    const step = fast.repeats ? fast.step : argc;
    const toValue = fast.hasAmount ? 2 : 1;
    for (let arg = 1; arg < argc; arg += step) {
      if (hasPrefix(buffer, parser.from(arg), parser.to(arg))) return Taken.no;
    }
    const batch = this.#batch;
    if (batch.count + argc > batchOperationsMax) return Taken.full;
    const first = batch.count;
    for (let arg = 1; arg < argc; arg += step) {
      batch.add(code, buffer, parser.from(arg), parser.to(arg), number);
      if (values > 0) batch.setValue(parser.from(arg + toValue), parser.to(arg + toValue));
      if (values > 1) batch.setSecondValue(parser.from(arg + 2), parser.to(arg + 2));
    }
    return this.#add(connection, fast, first, parser.requestBytes, parser);
  }

  #decode(connection: Requester, parser: RequestParser, command: OperationCommand): Taken {
    const key = new Key().of(parser.buffer, parser.from(1), parser.to(1));
    const isValid =
      key.length > 0 && key.length <= keySizeBytesMax && !hasPrefix(key.bytes, key.from, key.to);
    if (isValid && connection.database !== 0) key.of(storedKey(connection.database, key.buffer));
    const operation = isValid ? command.operation(key, parser) : undefined;
    if (operation === undefined) return this.plan(connection, parser.args());
    this.#batch.addOperation(operation);
    return this.#add(connection, command, this.#batch.count - 1, parser.requestBytes, parser);
  }

  /** Records a request whose operations are the last in the batch, starting at `first`. */
  #add(
    connection: Requester,
    request: BatchedRequest,
    first: number,
    sizeBytes: number,
    parser?: RequestParser,
  ): Taken {
    const i = this.#count++;
    this.#connections[i] = connection;
    this.#requests[i] = request;
    this.#inputs[i] = parser?.buffer ?? noBytes;
    this.#requestAt[i] = parser?.requestAt ?? 0;
    this.#sizeBytes[i] = sizeBytes;
    this.#first[i] = first;
    this.#end[i] = this.#batch.count;
    return Taken.yes;
  }

  /** Adds a request if its plan is one operation on one key. `args` starts with the command name. */
  plan(connection: Requester, args: readonly Buffer[]): Taken {
    const { context } = connection;
    if (this.#isFull) return Taken.full;
    const spec = commandOf(context.commands, args);
    if (typeof spec === "string") return Taken.no;
    const sizeBytes = args.reduce((sum, { length }) => sum + length, 0);
    if (mayPostpone(connection, spec) && admissionError(connection, spec, args) === undefined)
      return this.#add(connection, new Postponed(spec, args), this.#batch.count, sizeBytes);
    const planner = dataCommands[spec.name]?.plan;
    if (planner === undefined || keysRefusal(spec, args) !== undefined) return Taken.no;
    const plan = planOf(connection, planner, storedArgs(spec, args, connection.database));
    if (typeof plan !== "object" || plan.after !== undefined || plan.operations.length !== 1) return Taken.no;
    const operation = plan.operations.at(0)!;
    if (operation.keys.length !== 1 || plan.reply === "values" || plan.mayEscalate === true) return Taken.no;
    this.#batch.addOperation(operation);
    return this.#add(connection, new Planned(spec, args, plan), this.#batch.count - 1, sizeBytes);
  }

  /** Executes the batch. Returns the connections that have used up their share of time or reply bytes. */
  run(): readonly Requester[] {
    let late = noConnections;
    const batch = this.#batch;
    this.#timer.begin(this.#counts.begin());
    batch.prepare();
    let repliesBytes = 0;
    this.#paced = undefined;
    for (let i = 0; i < this.#count; i++) {
      const connection = this.#connections[i]!;
      try {
        if (connection.isClosed) continue;
        const { size } = connection.out;
        const request = this.#requests[i];
        const isPlanned = request instanceof Planned;
        const isFull = repliesBytes >= repliesBytesMax;
        const isLate = isPlanned ? this.#isOutOfTime(connection) : isFull && this.#isLarge(i);
        // The size of other replies is unknown, so those requests execute outside the batch, where other
        // limits apply.
        const mayContinue =
          !isLate && (!isFull || request instanceof FastCommand) && this.#mayExecuteFor(connection);
        if (mayContinue && request instanceof Postponed) {
          connection.closeGroup();
          connection.run(request.spec, request.args, this.#sizeBytes[i]!);
        } else if (mayContinue && this.#execute(i, connection)) {
          if (connection.group !== undefined) connection.group.requestBytes += this.#sizeBytes[i]!;
          connection.lastCommand = this.#replyOf(i).command;
          this.#counts.add(connection.lastCommand, connection.out);
          const replyBytes = connection.out.size - size;
          repliesBytes += replyBytes;
          this.#timer.executed(connection, this.#first[i]!, isPlanned || replyBytes >= largeReplyBytesMin);
        } else this.#giveBack(i, connection);
        if (isLate) late = [...late, connection];
      } catch (thrown) {
        connection.fail(thrown);
      }
    }
    this.#timer.beforeSave();
    const isValid = batch.end();
    for (let i = 0; i < this.#count; i++) {
      const connection = this.#connections[i]!;
      this.#requests[i] = undefined;
      this.#inputs[i] = noBytes;
      // The batch's replies have not been sent yet, so closing the connection withholds them.
      if (!isValid) connection.destroy();
      connection.intake.batchEnded();
      connection.closeGroup();
    }
    this.#count = 0;
    this.#timer.end(this.#counts.end());
    return late;
  }

  /** Whether the connection's planned requests have used up their time. */
  #isOutOfTime(connection: Requester): boolean {
    const nowMs = connection.context.runtime.monotonicMs();
    if (connection === this.#paced) return nowMs >= this.#pacedUntilMs;
    this.#paced = connection;
    this.#pacedUntilMs = nowMs + plannedMs;
    return false;
  }

  #isLarge(i: number): boolean {
    const request = this.#requests[i];
    if (!(request instanceof FastCommand) || request.code !== Code.get) return false;
    let sizeBytes = 0;
    for (let n = this.#first[i]!; n < this.#end[i]!; n++) sizeBytes += this.#batch.valueBytes(n);
    return sizeBytes >= largeReplyBytesMin;
  }

  #mayExecuteFor(connection: Requester): boolean {
    const { group, intake } = connection;
    if (group === undefined) return connection.mayBatch;
    return !intake.hasReturned && group.waitingBytes < valuesBytesMax;
  }

  /** Returns false if the request had no effect and must be dispatched individually. */
  #execute(i: number, connection: Requester): boolean {
    if (connection.isClusterAware && !this.#isServed(i, connection)) return false;
    const fast = this.#requests[i];
    if (fast instanceof FastCommand && fast.repeats)
      return fast.code === Code.get ? this.#getEach(i, connection) : this.#setEach(i, connection);
    const batch = this.#batch;
    const first = this.#first[i]!;
    if (!batch.isHere(first) || connection.isBehind) return this.#route(i, first, connection);
    const reply = this.#replyOf(i);
    const group = groupOf(connection);
    if (group !== undefined) {
      batch.submit(first, group, group.add(reply));
      return true;
    }
    this.#direct.connection = connection;
    this.#direct.reply = reply;
    const waiting = batch.submit(first, this.#direct, 0);
    this.#direct.reply = plainReply;
    if (waiting !== undefined) {
      const started = connection.startGroup();
      // The first request of a group has the number 0 too.
      started.add(reply);
      waiting.listener = started;
    }
    return true;
  }

  /**
   * Whether Redis Cluster's rules let this node execute the request: its keys are in one slot, and this node
   * is that slot's master.
   */
  #isServed(i: number, { context: { mastership } }: Requester): boolean {
    const first = this.#first[i]!;
    const slot = this.#batch.slotOf(first);
    if (mastership?.serves(partitionOf(slot, this.#partitions)) !== true) return false;
    return this.#batch.isOneSlot(first, this.#end[i]!);
  }

  /**
   * Adds the request to its connection's pipeline. Returns false if it must be dispatched individually instead: the
   * client is cluster-aware, or the key is empty or too long.
   */
  #route(i: number, first: number, connection: Requester): boolean {
    const { pipeline } = connection;
    const operation = this.#batch.copyOf(first);
    const keyBytes = operation.keys[0]!.length;
    if (pipeline === undefined || keyBytes === 0 || keyBytes > keySizeBytesMax) return false;
    const group = connection.group ?? connection.startGroup();
    pipeline.execute(operation, group, group.add(this.#replyOf(i)));
    return true;
  }

  #getEach(i: number, { group, isDirect, out }: Requester): boolean {
    return group === undefined && isDirect && mgetNow(this.#batch, this.#first[i]!, this.#end[i]!, out);
  }

  #setEach(i: number, connection: Requester): boolean {
    const batch = this.#batch;
    const first = this.#first[i]!;
    const end = this.#end[i]!;
    if (connection.isBehind || !batch.mayWriteEach(first, end)) return false;
    // MSET is all or nothing, so check the memory for every value before storing the first.
    for (let n = first; n < end; n++) if (!batch.mayAdd(n)) return false;
    const stored = new MsetReply(end - first);
    for (let n = first; n < end; n++) batch.submit(n, stored, 0, true);
    this.#direct.connection = connection;
    const group = groupOf(connection) ?? (stored.isDone ? undefined : connection.startGroup());
    const listener = group ?? this.#direct;
    const number = group?.add(this.#replyOf(i)) ?? 0;
    stored.whenAll((error) => {
      if (error === undefined) listener.done(number, ok);
      else listener.failed(number, error);
    });
    return true;
  }

  #replyOf(i: number): Reply {
    const request = this.#requests[i]!;
    return request instanceof FastCommand ? request.reply : request;
  }

  /**
   * Returns the request to its connection. It and all later ones are dispatched individually or join the next
   * batch.
   */
  #giveBack(i: number, { intake, context }: Requester): void {
    context.statistics.commands--;
    intake.giveBack(this.#argsOf(i));
  }

  #argsOf(i: number): readonly Buffer[] {
    const request = this.#requests[i];
    if (request instanceof Planned || request instanceof Postponed) return request.args;
    return argumentsAt(this.#inputs[i]!, this.#requestAt[i]!);
  }
}

/** The group for the connection's next reply; undefined if the reply can be written immediately. */
function groupOf(connection: Requester): ReplyGroup | undefined {
  return connection.group ?? (connection.isDirect ? undefined : connection.startGroup());
}

/**
 * Runs a handler under slot locks. The handler is written as if it were alone, and may run several times: its reply is
 * buffered, and its writes are rolled back before a restart or if it replies with a limit error.
 */
import { messageOf, RingcacheError } from "../../base/errors.ts";
import { limitPrefix } from "../../engine/results/result.ts";
import { LockScope } from "../../node/transactions/lock-scope.ts";
import type { Transaction } from "../../node/transactions/transaction.ts";
import { keyPositions } from "../registry/key-positions.ts";
import { ReplyWriter } from "../resp/writer.ts";
import type { Attempt, Call, Handler } from "./call.ts";
import { whyNotJoined } from "./once-joined.ts";
import { ReplyBuffer } from "./reply-buffer.ts";
import type { Queued } from "./session.ts";

const mib = 1024 * 1024;
/** Beyond these, locks would stall most other clients or keep too much memory from eviction. */
const lockedSlotsMax = 8_192;
const lockedBytesMax = 32 * mib;
const replyBytesMax = 32 * mib;
/** About a millisecond of hashing keys, each of which counts as {@link keyOverheadBytes} more. */
const hashedBytesPerChunk = 256 * 1024;
const keyOverheadBytes = 64;

/**
 * How a command that takes several steps is isolated.
 * - `strict`: its writes depend on its reads, so it restarts or fails if it loses a lock.
 * - `reading`: as `strict`, for a command that only reads. Other readers need not wait for it.
 * - `resumable`: once it has written, it finishes even if it loses a lock.
 * - `bulk`: the same, and it takes no locks if it is very large.
 * - `shared`: as `bulk`, for a command that only reads. Other readers need not wait for it.
 */
export type Isolation = "strict" | "reading" | "resumable" | "bulk" | "shared";

export interface Isolated {
  readonly isolation: Isolation;
  /** The keys of these requests are locked, and so are the `watched` keys. */
  readonly requests: readonly Pick<Queued, "spec" | "args">[];
  readonly watched?: Iterable<Buffer>;
  readonly handler: Handler;
}

/** The handler, under locks on its command's keys. */
export function isolated(handler: Handler, isolation: Isolation = "strict"): Handler {
  return (call) => isolate(call, { isolation, requests: [{ spec: call.spec!, args: call.args }], handler });
}

/** If the call is already in a transaction, the handler joins it. Before the node has joined, the call fails. */
export function isolate(call: Call, work: Isolated): void {
  if (call.attempt !== undefined) {
    if (isStrict(work)) call.attempt.transaction.requireIsolation();
    work.handler(call);
    return;
  }
  call.isMultiStep = true;
  run(call, work).catch((thrown) => call.session.fail(thrown));
}

async function run(call: Call, work: Isolated): Promise<void> {
  const { transactions } = call.context.service;
  if (transactions === undefined) return call.fail(whyNotJoined(call.context)!);
  const scope = await scopeOf(call, work);
  if (scope === undefined) return work.handler(call);
  let last: BufferedAttempt | undefined;
  try {
    await transactions.run(
      {
        scope,
        isSpeculative: work.requests.some(({ spec }) => spec.group === "scripting"),
        isReadOnly: work.isolation === "reading" || work.isolation === "shared",
        execute: (request, done) => call.execute(request, done),
      },
      (transaction) => {
        last?.discard();
        if (isStrict(work)) transaction.requireIsolation();
        last = new BufferedAttempt(call, transaction);
        return last.run(work.handler);
      },
    );
  } catch (error) {
    last?.discard();
    if (!(error instanceof RingcacheError)) throw error;
    const mayStream = isBulk(work) && error.message === replyTooLarge && scope.slotCount > 1;
    return mayStream ? work.handler(call) : call.fail(error);
  }
  last!.deliver();
}

function isStrict({ isolation }: Isolated): boolean {
  return isolation === "strict" || isolation === "reading";
}

function isBulk({ isolation }: Isolated): boolean {
  return isolation === "bulk" || isolation === "shared";
}

/** Undefined: the work is too large to be locked. */
async function scopeOf(call: Call, work: Isolated): Promise<LockScope | undefined> {
  const scope = new LockScope(call.context.service.partitionCount);
  let sizeBytes = 0;
  for (const { args } of work.requests) for (const { length } of args) sizeBytes += length;
  const isTooLarge = (): boolean =>
    isBulk(work) && scope.slotCount > (sizeBytes > lockedBytesMax ? 1 : lockedSlotsMax);
  let hashedBytes = 0;
  for (const key of keysOf(work)) {
    scope.addKey(key);
    hashedBytes += keyOverheadBytes + key.length;
    if (hashedBytes < hashedBytesPerChunk) continue;
    if (isTooLarge()) return undefined;
    hashedBytes = 0;
    await new Promise<void>((resolve) => call.work(resolve));
  }
  if (isTooLarge()) return undefined;
  if (work.requests.some(({ spec }) => spec.coversKeyspace)) scope.addEverything();
  return scope;
}

function* keysOf({ requests, watched = [] }: Isolated): Generator<Buffer> {
  yield* watched;
  for (const { spec, args } of requests) for (const i of keyPositions(spec, args) ?? []) yield args[i]!;
}

const replyTooLarge = `the reply of a transaction is limited to ${replyBytesMax} bytes`;

/** Converts a command's limit error reply into the error that aborts its transaction. */
export function limitFailure(reply: string): RingcacheError {
  return new RingcacheError("OPERATION_TOO_LARGE", reply.replace(limitPrefix, "").replace(/^ERR /, ""));
}

class BufferedAttempt implements Attempt {
  readonly transaction: Transaction;
  readonly #call: Call;
  readonly #reply: ReplyBuffer<Handler>;
  #heldBytes = 0;
  #ended = (): void => {};

  constructor(call: Call, transaction: Transaction) {
    this.transaction = transaction;
    this.#call = call;
    this.#reply = new ReplyBuffer(call.context.buffers, call.session.protocol);
  }

  async run(handler: Handler): Promise<void> {
    await new Promise<void>((resolve) => {
      this.#ended = resolve;
      handler(this.#call.part(resolve, this.#reply, this));
    });
    this.#checkLimitError();
  }

  checkReply(): void {
    this.#checkLimitError();
    this.#hold(this.#reply.totalBytes);
    if (this.#heldBytes > replyBytesMax)
      this.transaction.abort(new RingcacheError("OPERATION_TOO_LARGE", replyTooLarge));
  }

  defer(handler: Handler): void {
    this.#reply.defer(handler);
  }

  fail(thrown: unknown): void {
    this.transaction.abort(new RingcacheError("INTERNAL", messageOf(thrown), { cause: thrown }));
    this.#ended();
  }

  discard(): void {
    this.#reply.discard();
    this.#hold(0);
  }

  /** Sends the reply, and runs what was deferred. */
  deliver(): void {
    this.#hold(0);
    this.#call.inSteps([...this.#reply.segments, this.#reply], (part, segment) => {
      if (!(segment instanceof ReplyWriter)) return segment(part);
      part.out.take(segment);
      part.end();
    });
  }

  #checkLimitError(): void {
    const { limitError } = this.#reply;
    if (limitError !== undefined) this.transaction.abort(limitFailure(limitError));
  }

  #hold(sizeBytes: number): void {
    this.#call.hold(sizeBytes - this.#heldBytes);
    this.#heldBytes = sizeBytes;
  }
}

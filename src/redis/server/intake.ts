/**
 * A connection's input, from received bytes to parsed requests. The input of a tick is processed at its end,
 * in a batch with that of other connections. Requests that the batch takes and then returns are processed
 * before any newer ones.
 */

import type { BufferBudget } from "../../net/buffer-budget.ts";
import type { ClientSocket } from "../resp/client-socket.ts";
import { argumentBytes, type RedisLimits } from "../resp/limits.ts";
import { Parsed, RequestParser } from "../resp/parser.ts";

/** Creating this many argument buffers takes about half a millisecond. */
const argumentsPerChunk = 4_096;
/** The most that Node reads at once. After a read of this size, more may follow in the same tick. */
export const readSizeBytesMax: number = 64 * 1024;
/** The memory overhead of a buffer, excluding its content. */
const chunkBytes = 512;
const noArgs: readonly Buffer[] = [];

/** The memory used by a request. */
export function sizeOfArgs(args: readonly Buffer[]): number {
  let sizeBytes = args.length * argumentBytes;
  for (const { length } of args) sizeBytes += length;
  return sizeBytes;
}

export class RequestIntake {
  /** The arguments of the request that {@link next} has found. */
  args: readonly Buffer[] = noArgs;
  /** The memory used by that request. */
  requestBytes = 0;
  /** The number of requests that batches have returned so far. */
  returns = 0;
  /** If true, further input is discarded. */
  isDiscarding = false;
  /** Called with the number of bytes received. */
  onReceived: (count: number) => void = () => {};
  readonly #parser: RequestParser;
  /** A parser result that has not been consumed yet. */
  #found: Parsed = Parsed.nothing;
  /** Requests that a batch has returned, as a stack with the next one on top. */
  #returnedStack: (readonly Buffer[])[] = [];
  /** Requests returned by the batch that is running, in request order. */
  #returned: (readonly Buffer[])[] = [];
  /** The argument buffers created so far for a very long request. */
  #partialArgs: Buffer[] = [];
  /** Chunks read ahead during a {@link pause}. Undefined while chunks go straight to the parser. */
  #ahead: Buffer[] | undefined;
  #aheadBytes = 0;

  constructor(
    socket: ClientSocket,
    limits: RedisLimits,
    budget: BufferBudget,
    mayReceive: (sizeBytes: number) => boolean,
  ) {
    this.#parser = new RequestParser(
      limits,
      (sizeBytes) => budget.hasRoomFor(sizeBytes),
      budget.sizeBytesMax,
    );
    this.#parser.mayReceive = mayReceive;
    socket.on("data", (chunk: Buffer) => this.#receive(chunk));
  }

  set authenticated(authenticated: boolean) {
    this.#parser.authenticated = authenticated;
  }

  /** The message for the client after {@link next} has found a protocol error. */
  get error(): string {
    return this.#parser.error;
  }

  /** The message for the client after {@link next} has found a refused request. */
  get refusal(): string {
    return this.#parser.refusal;
  }

  /** Discards all current and future input. */
  abort(): void {
    this.#returnedStack = [];
    this.#returned = [];
    this.#found = Parsed.nothing;
    this.#partialArgs = [];
    this.#ahead &&= [];
    this.#aheadBytes = 0;
    this.#parser.abort();
  }

  /** Request bytes received but not yet processed. */
  get heldBytes(): number {
    return this.#parser.heldBytes + this.#aheadBytes;
  }

  /** See {@link RequestParser.unfinished}. */
  get unfinished(): number {
    return this.#ahead === undefined ? this.#parser.unfinished : 0;
  }

  /** Whether there are parsed requests that have not been processed. */
  get hasUnprocessed(): boolean {
    return this.#returnedStack.length > 0 || this.#found !== Parsed.nothing;
  }

  /** Whether all input passed to the parser has been processed. */
  get isEmpty(): boolean {
    return !this.hasUnprocessed && this.#parser.heldBytes === 0;
  }

  /** Releases the input buffers, so that an idle connection holds none. Call it only if {@link isEmpty}. */
  releaseBuffers(): void {
    this.args = noArgs;
    this.#parser.releaseBuffer();
  }

  /** The running batch has given a request back, so it must give back all later ones too. */
  get hasReturned(): boolean {
    return this.#returned.length > 0;
  }

  /**
   * The next request, if a batch has returned it. It precedes the result of {@link peek}. Call {@link consume}
   * to consume it.
   */
  get nextReturned(): readonly Buffer[] | undefined {
    return this.#returnedStack.at(-1);
  }

  /** The size of the arguments of all such requests. */
  get returnedBytes(): number {
    let sizeBytes = 0;
    for (const args of this.#returnedStack) for (const { length } of args) sizeBytes += length;
    return sizeBytes;
  }

  #receive(chunk: Buffer): void {
    if (this.isDiscarding) return;
    if (this.#ahead === undefined) this.#parser.feed(chunk);
    else {
      this.#ahead.push(chunk);
      this.#aheadBytes += chunkBytes + chunk.length;
    }
    this.onReceived(chunk.length);
  }

  /** The size of the chunks read ahead since {@link pause}. */
  get aheadBytes(): number {
    return this.#aheadBytes;
  }

  /** From now on, chunks wait for {@link resume}. */
  pause(): void {
    this.#ahead ??= [];
  }

  /** Gives the parser about one read of the waiting chunks, or all of a large argument. False: more are waiting. */
  resume(): boolean {
    const ahead = this.#ahead ?? [];
    let [count, fedBytes] = [0, 0];
    for (; count < ahead.length && (fedBytes < readSizeBytesMax || this.isWithinArgument); count++) {
      this.#parser.feed(ahead[count]!);
      fedBytes += chunkBytes + ahead[count]!.length;
    }
    ahead.splice(0, count);
    this.#aheadBytes -= fedBytes;
    if (ahead.length === 0) this.#ahead = undefined;
    return ahead.length === 0;
  }

  /** See {@link RequestParser.isWithinArgument}. */
  get isWithinArgument(): boolean {
    return this.#parser.isWithinArgument;
  }

  /** Parses the next request into {@link args}. Each call takes bounded time: see {@link Parsed}. */
  next(): Parsed {
    if (this.#returnedStack.length > 0) {
      this.args = this.#returnedStack.pop()!;
      this.requestBytes = sizeOfArgs(this.args);
      return Parsed.request;
    }
    const found = this.#found === Parsed.nothing ? this.#parser.next() : this.#found;
    this.#found = Parsed.nothing;
    if (found === Parsed.request && this.#parser.argc > argumentsPerChunk) {
      if (!this.#makeArguments()) {
        this.#found = found;
        return Parsed.more;
      }
    } else this.args = found === Parsed.request ? this.#parser.args() : noArgs;
    this.requestBytes = this.#parser.requestBytes + this.args.length * argumentBytes;
    return found;
  }

  /** Makes {@link next} find the parser's current request again. Call {@link pause} before more input arrives. */
  putBack(): void {
    this.#found = Parsed.request;
  }

  /** Creates the next chunk of argument buffers. Returns true once all are in {@link args}. */
  #makeArguments(): boolean {
    const { argc } = this.#parser;
    const end = Math.min(this.#partialArgs.length + argumentsPerChunk, argc);
    while (this.#partialArgs.length < end) this.#partialArgs.push(this.#parser.arg(this.#partialArgs.length));
    if (end < argc) return false;
    this.args = this.#partialArgs;
    this.#partialArgs = [];
    return true;
  }

  /**
   * Returns the parser positioned at the next complete request, or undefined if there is none. Call
   * {@link consume} to consume the request.
   */
  peek(): RequestParser | undefined {
    if (this.#found === Parsed.nothing) this.#found = this.#parser.next();
    if (this.#found === Parsed.more || this.#found === Parsed.waiting) this.#found = Parsed.nothing;
    return this.#found === Parsed.request ? this.#parser : undefined;
  }

  consume(): void {
    if (this.#returnedStack.length > 0) this.#returnedStack.pop();
    else this.#found = Parsed.nothing;
  }

  giveBack(args: readonly Buffer[]): void {
    this.returns++;
    this.#returned.push(args);
  }

  /** Puts the requests that the batch has returned ahead of all other input. */
  batchEnded(): void {
    while (this.#returned.length > 0) this.#returnedStack.push(this.#returned.pop()!);
  }
}

/**
 * What a connection's client has sent, from the bytes to the requests. All that came in a turn is dealt with at its end, together with
 * what other connections got; what was taken there and is given back comes first then.
 */

import type { BufferBudget } from "../../net/buffer-budget.ts";
import type { ClientSocket } from "../resp/client-socket.ts";
import { argumentBytes, type RedisLimits } from "../resp/limits.ts";
import { Parsed, RequestParser } from "../resp/parser.ts";

/** So many arguments are made at once: about half a millisecond's work. */
const argumentsAtOnce = 4_096;
/** The most that Node reads at once: after so much there may be more in this very turn. */
export const readSizeBytesMax: number = 64 * 1024;
/** What a buffer takes beside its bytes. */
const chunkBytes = 512;
const noArgs: readonly Buffer[] = [];

export class Intake {
  /** Of the request that {@link next} has found. */
  args: readonly Buffer[] = noArgs;
  /** What it takes in memory. */
  requestBytes = 0;
  /** What still comes is not to be read. */
  isOver = false;
  /** So many bytes were received. */
  onReceived: (count: number) => void = () => {};
  readonly #parser: RequestParser;
  /** What the parser has found, and isn't dealt with yet. */
  #found: Parsed = Parsed.nothing;
  /** Requests that a batch has given back, the next one last. */
  #back: (readonly Buffer[])[] = [];
  /** Those of the batch that is running, in their order. */
  #returned: (readonly Buffer[])[] = [];
  /** Of a request with very many, those arguments that are made. */
  #made: Buffer[] = [];
  /** Chunks that wait for the parser: see {@link pause}. Undefined: it gets them at once. */
  #ahead: Buffer[] | undefined;
  #aheadBytes = 0;

  constructor(socket: ClientSocket, limits: RedisLimits, budget: BufferBudget) {
    this.#parser = new RequestParser(
      limits,
      (sizeBytes) => budget.hasRoomFor(sizeBytes),
      budget.sizeBytesMax,
    );
    socket.on("data", (chunk: Buffer) => this.#receive(chunk));
  }

  set authenticated(authenticated: boolean) {
    this.#parser.authenticated = authenticated;
  }

  /** What the client is told when {@link next} has found that the protocol is broken. */
  get error(): string {
    return this.#parser.error;
  }

  /** What the client is told when {@link next} has found a request that was refused. */
  get refusal(): string {
    return this.#parser.refusal;
  }

  /** Drops what has come and what will. */
  giveUp(): void {
    this.#back = [];
    this.#returned = [];
    this.#found = Parsed.nothing;
    this.#made = [];
    this.#ahead &&= [];
    this.#aheadBytes = 0;
    this.#parser.giveUp();
  }

  /** Bytes of requests that are here and not dealt with. */
  get heldBytes(): number {
    return this.#parser.heldBytes + this.#aheadBytes;
  }

  /** See {@link RequestParser.unfinished}. */
  get unfinished(): number {
    return this.#ahead === undefined ? this.#parser.unfinished : 0;
  }

  /** Requests were found that aren't dealt with. */
  get hasUndone(): boolean {
    return this.#back.length > 0 || this.#found !== Parsed.nothing;
  }

  /** Nothing of what was received is left. */
  get isEmpty(): boolean {
    return !this.hasUndone && this.#parser.heldBytes === 0;
  }

  /** To be called when it {@link isEmpty}: an idle connection keeps nothing of what it was sent. */
  rest(): void {
    this.args = noArgs;
    this.#parser.rest();
  }

  /** The running batch has given a request back, so it must give back all later ones too. */
  get hasReturned(): boolean {
    return this.#returned.length > 0;
  }

  /** The next request, if a batch has given it back. It comes before what {@link peek} finds, and is to be {@link taken} or left. */
  get back(): readonly Buffer[] | undefined {
    return this.#back.at(-1);
  }

  #receive(chunk: Buffer): void {
    if (this.isOver) return;
    if (this.#ahead === undefined) this.#parser.feed(chunk);
    else {
      this.#ahead.push(chunk);
      this.#aheadBytes += chunkBytes + chunk.length;
    }
    this.onReceived(chunk.length);
  }

  /** Of what has arrived since {@link pause}. */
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

  /** Finds the next request: its arguments are in {@link args} then. No call takes long: see {@link Parsed}. */
  next(): Parsed {
    if (this.#back.length > 0) {
      this.args = this.#back.pop()!;
      this.requestBytes = this.args.length * argumentBytes;
      for (const { length } of this.args) this.requestBytes += length;
      return Parsed.request;
    }
    const found = this.#found === Parsed.nothing ? this.#parser.next() : this.#found;
    this.#found = Parsed.nothing;
    if (found === Parsed.request && this.#parser.argc > argumentsAtOnce) {
      if (!this.#makeArguments()) {
        this.#found = found;
        return Parsed.more;
      }
    } else this.args = found === Parsed.request ? this.#parser.args() : noArgs;
    this.requestBytes = this.#parser.requestBytes + this.args.length * argumentBytes;
    return found;
  }

  /** Whether all of them are in {@link args} now. */
  #makeArguments(): boolean {
    const { argc } = this.#parser;
    const end = Math.min(this.#made.length + argumentsAtOnce, argc);
    while (this.#made.length < end) this.#made.push(this.#parser.arg(this.#made.length));
    if (end < argc) return false;
    this.args = this.#made;
    this.#made = [];
    return true;
  }

  /** The parser, with the next whole request, which is to be {@link taken} or left; undefined if there is none. */
  peek(): RequestParser | undefined {
    if (this.#found === Parsed.nothing) this.#found = this.#parser.next();
    if (this.#found === Parsed.more) this.#found = Parsed.nothing;
    return this.#found === Parsed.request ? this.#parser : undefined;
  }

  taken(): void {
    if (this.#back.length > 0) this.#back.pop();
    else this.#found = Parsed.nothing;
  }

  giveBack(args: readonly Buffer[]): void {
    this.#returned.push(args);
  }

  /** What it has given back comes first. */
  batchEnded(): void {
    while (this.#returned.length > 0) this.#back.push(this.#returned.pop()!);
  }
}

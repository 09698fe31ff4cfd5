/**
 * Requests from the bytes of a connection, however they are cut into chunks. Arguments are views of the chunk that brought
 * them, or of what a request was put together in from several; neither is written to by the parser, so a view may be kept as
 * long as the chunk is. The grammar is that of the RESP specification:
 *
 *     request = "*" count CRLF { "$" length CRLF payload CRLF } | inline-command LF
 */

import { unreportedBytesMax } from "../../net/buffer-budget.ts";
import { freeBuffer } from "../../storage/free-buffer.ts";
import { argumentBytes, type RedisLimits } from "./limits.ts";
import { arrayHeader, bulkHeader, type Header, wrongMarker } from "./request-headers.ts";
import { splitLine } from "./split-line.ts";

/**
 * What {@link RequestParser.next} found. `refused`: a whole request that is too large, without its arguments. `more`: nothing yet, but there is
 * more to look at: bytes that ask for nothing can't make a call take long.
 */
export const Parsed = { nothing: 0, request: 1, refused: 2, broken: 3, more: 4 } as const;
export type Parsed = (typeof Parsed)[keyof typeof Parsed];

/** A request's arguments in the input buffer. */
export type RawRequest = Pick<RequestParser, "argc" | "buffer" | "from" | "to">;

type ParserLimits = Pick<
  RedisLimits,
  "protocolBulkBytesMax" | "bulkBytesMax" | "argumentsMax" | "requestBytesMax" | "lineBytesMax"
>;

const cr = 0x0d;
const lf = 0x0a;
const noBytes = Buffer.alloc(0);
/** Room for a large argument is made as it comes in, not as it is announced: at first for this much. */
const announcedBytesMax = 1024 * 1024;
/** Smaller buffers come from Node's pool, which costs much less. */
const pooledBytesMax = 2 * 1024;
/** Redis's bounds for those who have yet to authenticate. */
const unauthenticatedArguments = 10;
const unauthenticatedBulkBytes = 16 * 1024;
/** What the lines with the lengths may take beside that. */
const lineBytes = 256;
/** More than this many places of arguments are given up after the request. */
const keptArguments = 1024;

const shortArgumentBytesMin = "$1\r\na\r\n".length;

/** A length that is not whole yet, isn't one, is longer than a line may be, or is negative. */
const incomplete = -1;
const invalid = -2;
const tooLong = -3;
const negative = -4;

export class RequestParser {
  /** While false, Redis's smaller bounds hold. */
  authenticated = true;
  /** What the client is told when the protocol is broken. */
  error = "";
  /** What the client is told when a request was refused. */
  refusal = "";
  /** How many arguments the request has, its name included. */
  argc = 0;
  readonly #limits: ParserLimits;
  readonly #hasRoomFor: (sizeBytes: number) => boolean;
  readonly #budgetBytes: number;
  #buffer: Buffer = noBytes;
  /** The buffer has room behind its end and is this parser's own. */
  #own = false;
  /** The bytes that are there and not yet parsed. */
  #at = 0;
  #end = 0;
  /** Where the request under way, or the last one, begins. */
  #from = 0;
  /** Requests that were found. */
  #count = 0;
  /** Arguments still to come of a multibulk request; 0: none is under way. */
  #left = 0;
  /** The length of the argument under way; -1: not yet known. */
  #bulk = -1;
  /** Up to here the line under way holds no end. */
  #scanned = 0;
  /** The request under way is too large: nothing of it is kept. */
  #refused = false;
  /** Bytes of it that are still to come and to be dropped. */
  #skip = 0;
  #broken = false;
  /** Begin and end of each argument in the buffer. */
  #places = new Int32Array(32);
  #inline: Buffer[] | undefined;

  /** `hasRoomFor`: asked before an argument of some size is received. `budgetBytes`: the most room there can ever be. */
  constructor(
    limits: ParserLimits,
    hasRoomFor: (sizeBytes: number) => boolean = () => true,
    budgetBytes: number = Number.POSITIVE_INFINITY,
  ) {
    this.#budgetBytes = budgetBytes;
    this.#limits = limits;
    this.#hasRoomFor = hasRoomFor;
  }

  /** Drops everything, and finds nothing more. */
  giveUp(): void {
    this.#break("");
  }

  /** Lets go of the memory in which the last requests came; to be called once they are dealt with, and nothing is {@link heldBytes}. */
  rest(): void {
    this.#adopt(noBytes, 0, 0);
  }

  /** How many bytes of requests it holds that are not parsed, or not wholly there. */
  get heldBytes(): number {
    return this.#end - (this.#left > 0 ? this.#from : this.#at);
  }

  /** The number of the request of which something is here, but not everything; 0: there is none. */
  get unfinished(): number {
    return this.#left > 0 || this.#skip > 0 || this.#at < this.#end ? this.#count + 1 : 0;
  }

  /** What was fed since the last {@link next} can only be a part of an argument that isn't whole yet. */
  get isWithinArgument(): boolean {
    return this.#skip > 0 || (this.#left > 0 && this.#bulk >= 0 && this.#at + this.#bulk + 2 > this.#end);
  }

  /** Where the last request begins in {@link buffer}: see {@link argumentsAt}. */
  get requestAt(): number {
    return this.#from;
  }

  /** The bytes of the last request. */
  get requestBytes(): number {
    return this.#at - this.#from;
  }

  /** Argument `i` of the last request; valid for as long as it is kept. */
  arg(i: number): Buffer {
    if (this.#inline !== undefined) return this.#inline[i]!;
    return this.#buffer.subarray(this.#places[2 * i], this.#places[2 * i + 1]);
  }

  args(): Buffer[] {
    if (this.#inline !== undefined) return this.#inline;
    const args = new Array<Buffer>(this.argc);
    for (let i = 0; i < args.length; i++) args[i] = this.arg(i);
    return args;
  }

  /** Whether the last request was inline: then there is no {@link buffer} with its arguments. */
  get isInline(): boolean {
    return this.#inline !== undefined;
  }

  /** Where the arguments of the last request lie, each {@link from} one place {@link to} another. */
  get buffer(): Buffer {
    return this.#buffer;
  }

  from(i: number): number {
    return this.#places[2 * i]!;
  }

  to(i: number): number {
    return this.#places[2 * i + 1]!;
  }

  /** Takes the next bytes; nobody may write to them any more. */
  feed(chunk: Buffer): void {
    if (this.#broken) return;
    const count = chunk.length;
    let from = 0;
    if (this.#skip > 0) {
      from = Math.min(this.#skip, count);
      this.#skip -= from;
      if (from === count) return;
    }
    const keep = this.#left > 0 ? this.#from : this.#at;
    if (keep === this.#end) this.#adopt(chunk, from, count);
    else this.#append(chunk.subarray(from, count), keep);
  }

  #adopt(chunk: Buffer, from: number, end: number): void {
    this.#buffer = chunk;
    this.#own = false;
    this.#at = from;
    this.#from = from;
    this.#scanned = from;
    this.#end = end;
  }

  #append(chunk: Buffer, keep: number): void {
    if (!this.#own || this.#buffer.length - this.#end < chunk.length) this.#enlarge(chunk.length, keep);
    this.#buffer.set(chunk, this.#end);
    this.#end += chunk.length;
  }

  /** Moves what is unfinished to a buffer with room for as many bytes more, and for what is announced. */
  #enlarge(more: number, keep: number): void {
    const held = this.#end - keep;
    const announced = this.#left > 0 && this.#bulk > 0 ? this.#at - keep + this.#bulk + 2 : 0;
    const grown = Math.max(2 * held, announcedBytesMax);
    // Doubled when it is enlarged again: else a request of many chunks would be copied as many times.
    const room = this.#own ? held : 0;
    const sizeBytes = Math.max(held + more + room, Math.min(announced, grown));
    const larger =
      sizeBytes < pooledBytesMax ? Buffer.allocUnsafe(sizeBytes) : Buffer.allocUnsafeSlow(sizeBytes);
    larger.set(this.#buffer.subarray(keep, this.#end));
    // No request has been found in it, so nobody has a view of it.
    if (this.#own && keep === 0) freeBuffer(this.#buffer);
    if (keep > 0 && this.#left > 0) {
      for (let i = 0; i < 2 * this.argc; i++) this.#places[i]! -= keep;
    }
    this.#buffer = larger;
    this.#own = true;
    this.#at -= keep;
    this.#from -= keep;
    this.#scanned = Math.max(this.#scanned - keep, 0);
    this.#end = held;
  }

  /** Looks for the next whole request in what was fed. After `broken` there are no more. */
  next(): Parsed {
    let found: Parsed | undefined;
    // Each step consumes one token of the grammar, and returns undefined if the request continues.
    while (found === undefined && !this.#broken) {
      if (this.#bulk >= 0) found = this.#payload();
      else if (this.#at >= this.#end) found = Parsed.nothing;
      else found = this.#left > 0 ? this.#beginArgument() : this.#beginRequest();
    }
    return this.#broken ? Parsed.broken : found!;
  }

  #beginRequest(): Parsed | undefined {
    this.#from = this.#at;
    this.#inline = undefined;
    if (this.#buffer[this.#at] !== arrayHeader.marker) return this.#line();
    const count = this.#header(arrayHeader, this.#limits.argumentsMax);
    if (count === undefined) return Parsed.nothing;
    if (!this.authenticated && count > unauthenticatedArguments)
      return this.#break(arrayHeader.unauthenticated);
    this.argc = 0;
    this.#left = count;
    this.#refused = count * argumentBytes >= unreportedBytesMax && !this.#isRoomFor(count * argumentBytes);
    if (this.#places.length > 2 * keptArguments) this.#places = new Int32Array(32);
    if (count === 0) return Parsed.more;
    return this.authenticated && !this.#refused ? this.#shortArguments() : undefined;
  }

  /** Consumes arguments of up to 999 bytes that are complete and within the limits. It leaves all others to the next step. */
  #shortArguments(): Parsed | undefined {
    const buffer = this.#buffer;
    const { bulkBytesMax, protocolBulkBytesMax, requestBytesMax } = this.#limits;
    const end = Math.min(this.#end, this.#from + requestBytesMax);
    for (; this.#left > 0; this.#left--) {
      let at = this.#at;
      if (at + shortArgumentBytesMin > end || buffer[at++] !== bulkHeader.marker) return undefined;
      let size = buffer[at++]! - 0x30;
      if (size < 1 || size > 9) return undefined;
      let byte = buffer[at++]!;
      for (; size < 100 && byte >= 0x30 && byte <= 0x39; byte = buffer[at++]!) size = size * 10 + byte - 0x30;
      if (byte !== cr || at + size + 3 > end || size > bulkBytesMax || size > protocolBulkBytesMax)
        return undefined;
      this.#place(at + 1, at + 1 + size);
    }
    this.#count++;
    return Parsed.request;
  }

  #beginArgument(): Parsed | undefined {
    const limits = this.#limits;
    const size = this.#header(bulkHeader, limits.protocolBulkBytesMax);
    if (size === undefined) return Parsed.nothing;
    const totalBytes = this.requestBytes + size;
    // The limit also covers the whole request, because anyone can open many unauthenticated connections.
    if (!this.authenticated && Math.max(size, totalBytes - lineBytes) > unauthenticatedBulkBytes) {
      return this.#break(bulkHeader.unauthenticated);
    }
    this.#bulk = size;
    if (size > limits.bulkBytesMax || totalBytes > limits.requestBytesMax) {
      this.#refused = true;
      this.refusal = `the request or a value in it is too large: at most ${limits.bulkBytesMax} bytes`;
    } else if (size >= unreportedBytesMax && !this.#refused)
      this.#refused = !this.#isRoomFor(size, totalBytes);
    return undefined;
  }

  #payload(): Parsed | undefined {
    const end = this.#at + this.#bulk;
    if (this.#refused) this.#drop(end + 2);
    else if (end + 2 > this.#end) return Parsed.nothing;
    else this.#place(this.#at, end);
    this.#bulk = -1;
    if (--this.#left > 0) return undefined;
    this.#count++;
    return this.#refused ? Parsed.refused : Parsed.request;
  }

  /** Consumes a header line and returns its number. Undefined if the line is incomplete, or breaks the protocol. */
  #header(header: Header, max: number): number | undefined {
    const marker = this.#buffer[this.#at]!;
    let value = this.#length(marker === cr ? this.#at : this.#at + 1);
    if (value === negative && header.isNullable) value = 0;
    if (marker === header.marker && value >= 0 && value <= max) {
      this.#at = this.#scanned;
      return value;
    }
    if (value === tooLong) this.#break(header.tooLong);
    else if (value !== incomplete)
      this.#break(marker === header.marker ? header.invalid : wrongMarker(header, marker));
    return undefined;
  }

  #isRoomFor(sizeBytes: number, totalBytes = sizeBytes): boolean {
    if (totalBytes > this.#budgetBytes) {
      this.refusal = `the request needs more than the ${this.#budgetBytes} bytes of --max-buffers; split it or raise the limit`;
      return false;
    }
    const hasRoom = this.#hasRoomFor(sizeBytes);
    if (!hasRoom) this.refusal = "not enough buffer memory for this request; try again";
    return hasRoom;
  }

  #place(from: number, end: number): void {
    const i = 2 * this.argc++;
    if (i >= this.#places.length) {
      const larger = new Int32Array(this.#places.length * 2);
      larger.set(this.#places);
      this.#places = larger;
    }
    this.#places[i] = from;
    this.#places[i + 1] = end;
    this.#at = end + 2;
  }

  /** Keeps nothing of the request up to `end`, which may be beyond what is there. */
  #drop(end: number): void {
    this.argc = 0;
    this.#skip = Math.max(end - this.#end, 0);
    this.#at = Math.min(end, this.#end);
    this.#from = this.#at;
  }

  /**
   * The number from `from` to the end of its line, behind which `#scanned` is then, or one of the negative numbers
   * above.
   */
  #length(from: number): number {
    const buffer = this.#buffer;
    const end = this.#end;
    let at = from;
    let value = 0;
    // Up to nine digits and no leading zero: nearly always.
    const first = at < end ? buffer[at]! - 0x30 : -1;
    if (first >= 0 && first <= 9) {
      for (let digit = first; digit >= 0 && digit <= 9 && at - from < 10; ) {
        value = value * 10 + digit;
        digit = ++at < end ? buffer[at]! - 0x30 : -1;
      }
      if (at + 1 < end && buffer[at] === cr && at - from < 10 && (first > 0 || at - from === 1)) {
        this.#scanned = at + 2;
        return value;
      }
    }
    return this.#unusualLength(from);
  }

  #unusualLength(from: number): number {
    const found = this.#buffer.subarray(0, this.#end).indexOf(cr, Math.max(this.#scanned, from));
    if ((found === -1 ? this.#end : found) - from >= this.#limits.lineBytesMax) return tooLong;
    if (found === -1 || found + 1 >= this.#end) {
      this.#scanned = found === -1 ? this.#end : found;
      return incomplete;
    }
    this.#scanned = found + 2;
    const text = this.#buffer.toString("latin1", from, found);
    if (!/^(0|-?[1-9]\d{0,18})$/.test(text)) return invalid;
    return text.startsWith("-") ? negative : Number(text);
  }

  #line(): Parsed {
    const { lineBytesMax } = this.#limits;
    const found = this.#buffer.subarray(0, this.#end).indexOf(lf, Math.max(this.#scanned, this.#at));
    if ((found === -1 ? this.#end : found) - this.#at > lineBytesMax) {
      return this.#break("Protocol error: too big inline request");
    }
    if (found === -1) {
      this.#scanned = this.#end;
      return Parsed.nothing;
    }
    const end = found > this.#at && this.#buffer[found - 1] === cr ? found - 1 : found;
    const args = splitLine(this.#buffer.subarray(this.#at, end));
    if (args === undefined) return this.#break("Protocol error: unbalanced quotes in request");
    this.#count++;
    this.#at = found + 1;
    this.#inline = args;
    this.argc = args.length;
    return args.length > 0 ? Parsed.request : Parsed.more;
  }

  #break(error: string): Parsed {
    this.error = error;
    this.#broken = true;
    this.#buffer = noBytes;
    this.#at = 0;
    this.#end = 0;
    this.#left = 0;
    return Parsed.broken;
  }
}

/** Reads a request again that the parser has accepted, and that isn't inline. */
export function argumentsAt(buffer: Buffer, requestAt: number): Buffer[] {
  let at = requestAt;
  const header = (): number => {
    let value = 0;
    for (at++; at < buffer.length && buffer[at] !== cr; at++) value = value * 10 + buffer[at]! - 0x30;
    at += 2;
    return value;
  };
  const args: Buffer[] = [];
  for (let left = header(); left > 0; left--) {
    const size = header();
    args.push(buffer.subarray(at, at + size));
    at += size + 2;
  }
  return args;
}

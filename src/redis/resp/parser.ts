/**
 * Parses requests from a connection's bytes, however they are split into chunks. Arguments are views of the
 * received chunk, or of the buffer in which a request was assembled from several chunks. The parser
 * overwrites neither, so a view stays valid as long as the chunk does. The grammar is that of the RESP
 * specification:
 *
 *     request = "*" count CRLF { "$" length CRLF payload CRLF } | inline-command LF
 */

import { freeBuffer } from "../../base/free-buffer.ts";
import { transitBuffer } from "../../base/transit-buffer.ts";
import { unreportedBytesMax } from "../../net/buffer-budget.ts";
import { argumentBytes, type RedisLimits } from "./limits.ts";
import { arrayHeader, bulkHeader, type Header, wrongMarker } from "./request-headers.ts";
import { splitLine } from "./split-line.ts";

/**
 * The result of {@link RequestParser.next}. `refused`: a complete request that is too large, whose arguments
 * were discarded. `more`: an empty request was skipped and more input may follow; returning here keeps a
 * flood of empty requests from making one call slow. `waiting`: the request needs memory that isn't free yet.
 */
export const Parsed = { nothing: 0, request: 1, refused: 2, broken: 3, more: 4, waiting: 5 } as const;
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
/**
 * Memory for a large argument is allocated as its bytes arrive, rather than from its declared length. This is
 * the initial allocation.
 */
const announcedBytesMax = 1024 * 1024;
/** The rest of the read that completes a large argument. */
const tailBytes = 64 * 1024;
/** Smaller buffers come from Node's pool, which costs much less. */
const pooledBytesMax = 2 * 1024;
/** Redis's limits for unauthenticated clients. */
const unauthenticatedArguments = 10;
const unauthenticatedBulkBytes = 16 * 1024;
/** The allowance for the header lines of an unauthenticated request. */
const lineBytes = 256;
/** An offset array for more arguments than this is released after its request. */
const keptArguments = 1024;

const shortArgumentBytesMin = "$1\r\na\r\n".length;

/** Special results of parsing a length: it is incomplete, not a number, longer than the line limit, or negative. */
const incomplete = -1;
const invalid = -2;
const tooLong = -3;
const negative = -4;

export class RequestParser {
  /** While false, Redis's lower limits for unauthenticated clients apply. */
  authenticated = true;
  /** The message for the client after a protocol error. */
  error = "";
  /** The message for the client after a request was refused. */
  refusal = "";
  /** How many arguments the request has, its name included. */
  argc = 0;
  /** Asked before a large request grows to about `sizeBytes`. If it returns false, {@link next} asks again. */
  mayReceive: (sizeBytes: number) => boolean = () => true;
  readonly #limits: ParserLimits;
  readonly #hasRoomFor: (sizeBytes: number) => boolean;
  readonly #budgetBytes: number;
  #buffer: Buffer = noBytes;
  /** Whether the parser allocated the buffer, and so may append to it. */
  #own = false;
  /** The range of bytes received but not yet parsed. */
  #at = 0;
  #end = 0;
  /** The offset of the current or last request. */
  #from = 0;
  /** The number of requests parsed. */
  #count = 0;
  /** The remaining arguments of the current multibulk request; 0 between requests. */
  #left = 0;
  /** The length of the current argument; -1 if not yet known. */
  #bulk = -1;
  /** The current line has been searched for its terminator up to this offset. */
  #scanned = 0;
  /** The current request is too large, and is being discarded. */
  #refused = false;
  /** Bytes of the refused request that have yet to arrive and be discarded. */
  #skip = 0;
  #broken = false;
  /** The start and end offsets of each argument in the buffer. */
  #offsets = new Int32Array(32);
  #inline: Buffer[] | undefined;

  /**
   * `hasRoomFor` is called before a large argument is received. `budgetBytes` is the total buffer budget,
   * which no request can exceed.
   */
  constructor(
    limits: ParserLimits,
    hasRoomFor: (sizeBytes: number) => boolean = () => true,
    budgetBytes: number = Number.POSITIVE_INFINITY,
  ) {
    this.#budgetBytes = budgetBytes;
    this.#limits = limits;
    this.#hasRoomFor = hasRoomFor;
  }

  /** Discards all input and stops parsing permanently. */
  abort(): void {
    this.#break("");
  }

  /** Releases the input buffer. Call it once the last requests have been processed and {@link heldBytes} is 0. */
  releaseBuffer(): void {
    this.#adopt(noBytes, 0, 0);
  }

  /** Moves to a new buffer if the current one mostly holds earlier requests, which a waiting connection would keep alive. */
  #dropParsed(): void {
    const keep = this.#at;
    if (keep > Math.max(2 * tailBytes, this.#end - keep)) this.#enlarge(0, keep);
  }

  /** Buffered bytes that are unparsed or belong to an incomplete request. */
  get heldBytes(): number {
    return this.#end - (this.#left > 0 ? this.#from : this.#at);
  }

  /** The sequence number of the partly received request; 0 if there is none. */
  get unfinished(): number {
    return this.#left > 0 || this.#skip > 0 || this.#at < this.#end ? this.#count + 1 : 0;
  }

  /** Whether all input since the last {@link next} belongs to an argument that is still incomplete. */
  get isWithinArgument(): boolean {
    return this.#skip > 0 || (this.#left > 0 && this.#bulk >= 0 && this.#at + this.#bulk + 2 > this.#end);
  }

  /** Where the last request begins in {@link buffer}: see {@link argumentsAt}. */
  get requestAt(): number {
    return this.#from;
  }

  /** The size of the last request. */
  get requestBytes(): number {
    return this.#at - this.#from;
  }

  /** Argument `i` of the last request. The view stays valid for as long as the caller keeps it. */
  arg(i: number): Buffer {
    if (this.#inline !== undefined) return this.#inline[i]!;
    return this.#buffer.subarray(this.#offsets[2 * i], this.#offsets[2 * i + 1]);
  }

  args(): Buffer[] {
    if (this.#inline !== undefined) return this.#inline;
    const args = new Array<Buffer>(this.argc);
    for (let i = 0; i < args.length; i++) args[i] = this.arg(i);
    return args;
  }

  /** Whether the last request was inline, in which case its arguments are not in {@link buffer}. */
  get isInline(): boolean {
    return this.#inline !== undefined;
  }

  /** The buffer with the last request's arguments. {@link from} and {@link to} give their offsets. */
  get buffer(): Buffer {
    return this.#buffer;
  }

  from(i: number): number {
    return this.#offsets[2 * i]!;
  }

  to(i: number): number {
    return this.#offsets[2 * i + 1]!;
  }

  /** Adds received bytes. The caller must not modify them afterwards. */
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

  /** Moves the incomplete request to a buffer with room for `more` bytes and for the declared argument. */
  #enlarge(more: number, keep: number): void {
    const held = this.#end - keep;
    const announced = this.#left > 0 && this.#bulk > 0 ? this.#at - keep + this.#bulk + 2 : 0;
    const grown = Math.max(2 * held, announcedBytesMax);
    // Double the size on repeated growth, or a request would be copied once for each of its chunks.
    const room = this.#own ? held : 0;
    // Room beyond a large argument would keep it in memory until the requests after it have ended.
    const isLarge =
      this.#bulk >= announcedBytesMax &&
      held >= announcedBytesMax / 2 &&
      (this.#left <= 4 || announced >= 2 * held);
    const sizeBytes = isLarge
      ? Math.max(held + more, announced + tailBytes)
      : Math.max(held + more + room, Math.min(announced, grown));
    const larger = sizeBytes < pooledBytesMax ? Buffer.allocUnsafe(sizeBytes) : transitBuffer(sizeBytes);
    larger.set(this.#buffer.subarray(keep, this.#end));
    // No request has been parsed from the old buffer, so there are no views of it.
    if (this.#own && keep === 0) freeBuffer(this.#buffer);
    if (keep > 0 && this.#left > 0) {
      for (let i = 0; i < 2 * this.argc; i++) this.#offsets[i]! -= keep;
    }
    this.#buffer = larger;
    this.#own = true;
    this.#at -= keep;
    this.#from -= keep;
    this.#scanned = Math.max(this.#scanned - keep, 0);
    this.#end = held;
  }

  /** Parses the next complete request. After `broken`, no further requests are returned. */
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
    if (this.#own) this.#dropParsed();
    this.#from = this.#at;
    this.#inline = undefined;
    if (this.#buffer[this.#at] !== arrayHeader.marker) return this.#line();
    const count = this.#header(arrayHeader, this.#limits.argumentsMax);
    if (count === undefined) return Parsed.nothing;
    if (!this.authenticated && count > unauthenticatedArguments)
      return this.#break(arrayHeader.unauthenticated);
    if (this.#mustWait(count * argumentBytes, this.#from)) return Parsed.waiting;
    this.argc = 0;
    this.#left = count;
    this.#refused = count * argumentBytes >= unreportedBytesMax && !this.#isRoomFor(count * argumentBytes);
    if (this.#offsets.length > 2 * keptArguments) this.#offsets = new Int32Array(32);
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
      this.#addArgument(at + 1, at + 1 + size);
    }
    this.#count++;
    return Parsed.request;
  }

  #beginArgument(): Parsed | undefined {
    const limits = this.#limits;
    const headerAt = this.#at;
    const size = this.#header(bulkHeader, limits.protocolBulkBytesMax);
    if (size === undefined) return Parsed.nothing;
    const totalBytes = this.requestBytes + size;
    // The limit also covers the whole request, because anyone can open many unauthenticated connections.
    if (!this.authenticated && Math.max(size, totalBytes - lineBytes) > unauthenticatedBulkBytes) {
      return this.#break(bulkHeader.unauthenticated);
    }
    const isTooLarge = size > limits.bulkBytesMax || totalBytes > limits.requestBytesMax;
    const neededBytes = totalBytes + (this.argc + this.#left) * argumentBytes;
    if (!isTooLarge && !this.#refused && this.#mustWait(neededBytes, headerAt)) return Parsed.waiting;
    this.#bulk = size;
    if (isTooLarge) {
      this.#refused = true;
      this.refusal = `the request or a value in it is too large: at most ${limits.bulkBytesMax} bytes`;
    } else if (size >= unreportedBytesMax && !this.#refused)
      this.#refused = !this.#isRoomFor(size, totalBytes);
    return undefined;
  }

  /** If the request must wait, the header at `headerAt` will be parsed again. One that can never fit is refused instead. */
  #mustWait(sizeBytes: number, headerAt: number): boolean {
    if (sizeBytes < unreportedBytesMax || sizeBytes > this.#budgetBytes || this.mayReceive(sizeBytes))
      return false;
    this.#at = headerAt;
    this.#scanned = headerAt;
    return true;
  }

  #payload(): Parsed | undefined {
    const end = this.#at + this.#bulk;
    if (this.#refused) this.#drop(end + 2);
    else if (end + 2 > this.#end) return Parsed.nothing;
    else this.#addArgument(this.#at, end);
    this.#bulk = -1;
    if (--this.#left > 0) return undefined;
    this.#count++;
    return this.#refused ? Parsed.refused : Parsed.request;
  }

  /** Consumes a header line and returns its number. Undefined if the line is incomplete or a protocol error. */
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

  #addArgument(from: number, end: number): void {
    const i = 2 * this.argc++;
    if (i >= this.#offsets.length) {
      const larger = new Int32Array(this.#offsets.length * 2);
      larger.set(this.#offsets);
      this.#offsets = larger;
    }
    this.#offsets[i] = from;
    this.#offsets[i + 1] = end;
    this.#at = end + 2;
  }

  /** Discards the request up to `end`, which may be beyond the bytes received so far. */
  #drop(end: number): void {
    this.argc = 0;
    this.#skip = Math.max(end - this.#end, 0);
    this.#at = Math.min(end, this.#end);
    this.#from = this.#at;
  }

  /**
   * Parses the number from `from` to the end of its line, and moves `#scanned` past the line. Otherwise
   * returns one of the negative constants above.
   */
  #length(from: number): number {
    const buffer = this.#buffer;
    const end = this.#end;
    let at = from;
    let value = 0;
    // Fast path for nearly all lengths: up to nine digits without a leading zero.
    const first = at < end ? buffer[at]! - 0x30 : -1;
    if (first >= 0 && first <= 9) {
      for (let digit = first; digit >= 0 && digit <= 9 && at - from < 10;) {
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

/**
 * Encodes RESP2 and RESP3 replies into a growing buffer, or into a chain of buffers once they are large. For
 * RESP2 clients, RESP3 types are converted as in Redis. Source: the Redis serialization protocol
 * specification.
 */
import { freeBuffer } from "../../base/free-buffer.ts";
import { copyBytes } from "../../storage/span.ts";
import type { BufferPool } from "./buffer-pool.ts";
import { doubleText } from "./numbers.ts";

export type Protocol = 2 | 3;

/** The destination of replies, such as a `Writable`. */
export interface Output {
  /** Bytes that were written but not flushed yet. */
  readonly writableLength: number;
  /** True for TLS. */
  readonly encrypted?: boolean;
  /** The bytes must not change until `written` is called or `writableLength` is 0. */
  write(bytes: Uint8Array, written?: (error?: Error | null) => void): unknown;
  cork(): void;
  uncork(): void;
}

const cr = 0x0d;
const lf = 0x0a;

const okReply = Buffer.from("+OK\r\n");
const nullBulk = Buffer.from("$-1\r\n");
const nullArray = Buffer.from("*-1\r\n");
const null3 = Buffer.from("_\r\n");

/** Decimal lengths and small integers are written digit by digit; beyond this they go through a string. */
const fastIntegerMax = 999_999_999;

/** Output up to this size is written without a completion callback. */
const noCallbackSizeBytesMax = 16 * 1024;
/**
 * A buffer with this much data is followed by a new one instead of growing, because repeatedly copying a
 * large reply is too slow.
 */
const filledSizeBytesMin = 128 * 1024;
const noBuffer: Buffer = Buffer.alloc(0);

/** An immutable value of at least this size is sent without being copied. */
const sharedSizeBytesMin = 32 * 1024;

interface Filled {
  readonly buffer: Buffer;
  readonly size: number;
  /**
   * Who owns the buffer. `pool`: the buffer pool. `value`: this writer alone, which frees it. `others`: other
   * code, which leaves it unchanged.
   */
  readonly source: "pool" | "value" | "others";
}

export class ReplyWriter {
  /** The client's protocol version, which HELLO changes. */
  protocol: Protocol;
  /** The number of errors written but not yet counted, and the text of the last one. */
  errors = 0;
  lastError = "";
  readonly #pool: BufferPool;
  /** The minimum size of the first buffer. */
  readonly #sizeBytesMin: number;
  /** The completed buffers that precede {@link #buffer}. */
  #filled: Filled[] = [];
  #filledBytes = 0;
  #buffer = noBuffer;
  /** The bytes used in {@link #buffer}. */
  #size = 0;

  constructor(pool: BufferPool, protocol: Protocol, sizeBytesMin: number) {
    this.#pool = pool;
    this.protocol = protocol;
    this.#sizeBytesMin = sizeBytesMin;
  }

  /** How many bytes are written and not yet taken. */
  get size(): number {
    return this.#filledBytes + this.#size;
  }

  /** The output as a list of views, valid until the next call. */
  get parts(): readonly Buffer[] {
    const last = this.#buffer.subarray(0, this.#size);
    return [...this.#filled.map(({ buffer, size }) => buffer.subarray(0, size)), last];
  }

  /** Returns a copy of what was written, and resets. */
  drain(): Buffer {
    const bytes = this.#filledBytes > 0 ? Buffer.concat(this.parts) : Buffer.allocUnsafe(this.#size);
    if (this.#filledBytes === 0) copyBytes(this.#buffer, 0, this.#size, bytes, 0);
    this.reset();
    return bytes;
  }

  /** As {@link drain}, without a copy. The result may have trailing bytes, and is valid until the next write. */
  rewind(): Buffer {
    if (this.#filledBytes > 0 || this.#size >= filledSizeBytesMin) return this.drain();
    this.#size = 0;
    return this.#buffer;
  }

  /** Discards the output. */
  reset(): void {
    if (this.#buffer !== noBuffer) this.#pool.give(this.#buffer);
    for (const filled of this.#filled) this.#free(filled);
    this.#forget();
  }

  /**
   * Passes the output to `stream` in one write. Calls `written` once it has been sent, except for a small
   * write to an idle stream without TLS. A buffer is reused only when the stream has finished with it.
   */
  sendTo(stream: Output, written: () => void): void {
    const buffer = this.#buffer;
    const size = this.#size;
    const pool = this.#pool;
    if (this.#filledBytes > 0) {
      this.#sendParts(stream, written);
      return;
    }
    this.#forget();
    const bytes = buffer.subarray(0, size);
    // A TLS write never completes synchronously.
    if (size <= noCallbackSizeBytesMax && stream.writableLength === 0 && stream.encrypted !== true) {
      // The kernel nearly always accepts this synchronously. A callback would cost more than occasionally
      // allocating a new buffer.
      stream.write(bytes);
      if (stream.writableLength === 0) pool.give(buffer);
      return;
    }
    stream.write(bytes, (error) => {
      pool.give(buffer);
      if (!error) written();
    });
  }

  #sendParts(stream: Output, written: () => void): void {
    this.#finishBuffer();
    const filled = this.#filled;
    const last = filled.length - 1;
    this.#forget();
    stream.cork();
    filled.forEach((one, i) => {
      stream.write(one.buffer.subarray(0, one.size), (error) => {
        this.#free(one);
        if (i === last && !error) written();
      });
    });
    stream.uncork();
  }

  #free({ buffer, source }: Filled): void {
    if (source === "pool") this.#pool.give(buffer);
    else if (source === "value") freeBuffer(buffer);
  }

  #forget(): void {
    if (this.#filledBytes > 0) {
      this.#filled = [];
      this.#filledBytes = 0;
    }
    this.#buffer = noBuffer;
    this.#size = 0;
  }

  /** Discards the output after the first `size` bytes. */
  truncate(size: number): void {
    let last: Filled | undefined;
    while (size < this.#filledBytes) {
      last = this.#filled.pop()!;
      this.#filledBytes -= last.size;
    }
    this.#size = size - this.#filledBytes;
    if (last === undefined) return;
    const isPooled = last.source === "pool";
    this.#buffer = isPooled ? last.buffer : this.#pool.take(this.#size);
    if (!isPooled) this.#buffer.set(last.buffer.subarray(0, this.#size));
  }

  /** Moves the output of `other` to the end of this writer. */
  take(other: ReplyWriter): void {
    if (other.errors > 0) this.#noteErrors(other.errors, other.lastError);
    other.errors = 0;
    if (other.#filledBytes > 0) {
      this.#finishBuffer();
      for (const filled of other.#filled) this.#filled.push(filled);
      this.#filledBytes += other.#filledBytes;
      other.#filled = [];
      other.#filledBytes = 0;
    }
    if (other.#size > 0) this.raw(other.#buffer.subarray(0, other.#size));
    other.reset();
  }

  ok(): void {
    this.raw(okReply);
  }

  /** A simple string, which must not contain CR or LF. */
  simple(text: string): void {
    this.#line(0x2b, text);
  }

  /** `text` begins with its code, as in `ERR syntax error`. CR and LF are replaced by spaces, as in Redis. */
  error(text: string): void {
    this.#noteErrors(1, text);
    const oneLine = text.replace(/[\r\n]/g, " ");
    const size = Buffer.byteLength(oneLine);
    this.#reserve(size + 3);
    this.#buffer[this.#size++] = 0x2d;
    this.#size += this.#buffer.write(oneLine, this.#size);
    this.#endLine();
  }

  /** Like {@link error}, but encodes as latin1, for errors that quote the client's bytes. */
  errorLatin1(text: string): void {
    this.#noteErrors(1, text);
    this.#line(0x2d, text.replace(/[\r\n]/g, " "));
  }

  #noteErrors(count: number, text: string): void {
    this.errors += count;
    this.lastError = text;
  }

  integer(value: number | bigint): void {
    this.#header(0x3a, value);
  }

  bulk(bytes: Buffer): void {
    this.bulkOf(bytes, 0, bytes.length);
  }

  /** A bulk string of `bytes[from..to)`. */
  bulkOf(bytes: Uint8Array, from: number, to: number): void {
    const size = to - from;
    this.#reserve(size + 24);
    this.#number(0x24, size);
    const buffer = this.#buffer;
    const at = this.#size;
    copyBytes(bytes, from, to, buffer, at);
    buffer[at + size] = cr;
    buffer[at + size + 1] = lf;
    this.#size = at + size + 2;
  }

  /** Like {@link bulkOf}, but a large value isn't copied. The bytes must not change until they are sent. */
  sharedBulk(bytes: Buffer): void {
    this.#uncopiedBulk(bytes, "others");
  }

  /** Like {@link sharedBulk}, but takes ownership of the bytes and frees them once they are sent. */
  ownBulk(bytes: Buffer): void {
    this.#uncopiedBulk(bytes, "value");
  }

  #uncopiedBulk(bytes: Buffer, source: "value" | "others"): void {
    if (bytes.length < sharedSizeBytesMin) {
      this.bulk(bytes);
      return;
    }
    this.#header(0x24, bytes.length);
    this.#finishBuffer();
    this.#filled.push({ buffer: bytes, size: bytes.length, source });
    this.#filledBytes += bytes.length;
    this.#endLine();
  }

  /** A bulk string of this text in UTF-8. */
  text(text: string): void {
    const size = Buffer.byteLength(text);
    this.#reserve(size + 24);
    this.#number(0x24, size);
    this.#size += this.#buffer.write(text, this.#size);
    this.#endLine();
  }

  /** RESP2: the null bulk string. */
  null(): void {
    this.raw(this.protocol === 3 ? null3 : nullBulk);
  }

  /** RESP2: the null array, as in the reply to an aborted EXEC. */
  nullArray(): void {
    this.raw(this.protocol === 3 ? null3 : nullArray);
  }

  array(count: number): void {
    this.#header(0x2a, count);
  }

  /** `count` pairs follow. RESP2: an array of twice as many. */
  map(count: number): void {
    if (this.protocol === 3) this.#header(0x25, count);
    else this.#header(0x2a, 2 * count);
  }

  /** RESP2: an array. */
  set(count: number): void {
    this.#header(this.protocol === 3 ? 0x7e : 0x2a, count);
  }

  /** An out-of-band push message. RESP2: an array. */
  push(count: number): void {
    this.#header(this.protocol === 3 ? 0x3e : 0x2a, count);
  }

  /** RESP2: a bulk string. */
  double(value: number): void {
    const text = doubleText(value);
    if (this.protocol === 3) this.#line(0x2c, text);
    else this.text(text);
  }

  /** RESP2: 1 or 0. */
  boolean(value: boolean): void {
    if (this.protocol === 3) this.#line(0x23, value ? "t" : "f");
    else this.integer(value ? 1 : 0);
  }

  /** Human-readable text with a three-letter format. RESP2: a bulk string. */
  verbatim(text: string, format: "txt" | "mkd" = "txt"): void {
    if (this.protocol === 2) {
      this.text(text);
      return;
    }
    const size = Buffer.byteLength(text);
    this.#reserve(size + 32);
    this.#number(0x3d, size + 4);
    this.#size += this.#buffer.write(`${format}:`, this.#size, "latin1");
    this.#size += this.#buffer.write(text, this.#size);
    this.#endLine();
  }

  /** Appends a reply that is already encoded. */
  raw(bytes: Buffer): void {
    this.#reserve(bytes.length);
    copyBytes(bytes, 0, bytes.length, this.#buffer, this.#size);
    this.#size += bytes.length;
  }

  #header(type: number, value: number | bigint): void {
    if (typeof value === "number" && value >= 0 && value <= fastIntegerMax) {
      this.#reserve(16);
      this.#number(type, value);
    } else this.#line(type, String(value));
  }

  /** Writes `type`, the digits and CRLF. The caller must have reserved room for them, at most 13 bytes. */
  #number(type: number, value: number): void {
    const buffer = this.#buffer;
    let at = this.#size;
    buffer[at++] = type;
    if (value < 10) buffer[at++] = 0x30 + value;
    else if (value < 1_000) {
      if (value >= 100) buffer[at++] = 0x30 + ((value / 100) | 0);
      buffer[at++] = 0x30 + (((value / 10) | 0) % 10);
      buffer[at++] = 0x30 + (value % 10);
    } else {
      let digits = 2;
      for (let bound = 100; digits < 9 && value >= bound; bound *= 10) digits++;
      let rest = value;
      if (value > fastIntegerMax) digits = 10;
      for (let i = at + digits - 1; i >= at; i--) {
        const next = Math.floor(rest / 10);
        buffer[i] = 0x30 + (rest - next * 10);
        rest = next;
      }
      at += digits;
    }
    buffer[at++] = cr;
    buffer[at++] = lf;
    this.#size = at;
  }

  #line(type: number, text: string): void {
    this.#reserve(text.length + 3);
    this.#buffer[this.#size++] = type;
    this.#size += this.#buffer.write(text, this.#size, "latin1");
    this.#endLine();
  }

  #endLine(): void {
    this.#reserve(2);
    this.#buffer[this.#size++] = cr;
    this.#buffer[this.#size++] = lf;
  }

  #reserve(count: number): void {
    if (this.#size + count > this.#buffer.length) this.#grow(count);
  }

  #grow(count: number): void {
    const needed = this.#size + count;
    if (this.#size >= filledSizeBytesMin) {
      this.#finishBuffer();
      this.#buffer = this.#pool.take(Math.max(count, 2 * filledSizeBytesMin));
      return;
    }
    // The output between shared values is usually small.
    const sizeBytesMin = this.#filledBytes > 0 ? 0 : this.#sizeBytesMin;
    const larger = this.#pool.take(Math.max(needed, this.#buffer.length * 2, sizeBytesMin));
    if (this.#buffer !== noBuffer) {
      larger.set(this.#buffer.subarray(0, this.#size));
      this.#pool.give(this.#buffer);
    }
    this.#buffer = larger;
  }

  /** Completes the current buffer, so that further output goes into a new one. */
  #finishBuffer(): void {
    if (this.#size > 0) {
      this.#filled.push({ buffer: this.#buffer, size: this.#size, source: "pool" });
      this.#filledBytes += this.#size;
    } else if (this.#buffer !== noBuffer) this.#pool.give(this.#buffer);
    this.#buffer = noBuffer;
    this.#size = 0;
  }
}

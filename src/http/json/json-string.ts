/** Decodes one JSON string, which may span chunks, into UTF-8. The caller has already validated the input as UTF-8. */
import { copyBytes } from "../../storage/span.ts";
import type { BoundedBytes } from "./bounded-bytes.ts";

const quote = 0x22;
const backslash = 0x5c;
const space = 0x20;
const letterU = 0x75;
/** The length of a `\uXXXX` escape without its backslash. */
const unicodeSizeBytes = 5;

/** Maps the byte after a backslash to the byte that it stands for, or to 0 if the escape is invalid. */
const escapes = new Uint8Array(256);
for (const [written, meant] of ['""', "\\\\", "//", "b\b", "f\f", "n\n", "r\r", "t\t"]) {
  escapes[written!.charCodeAt(0)] = meant!.charCodeAt(0);
}

/** 1 for bytes that can't be copied literally: control characters, the quote and the backslash. */
const endsRun = new Uint8Array(256).fill(1, 0, space);
endsRun[quote] = 1;
endsRun[backslash] = 1;

const replacement = 0xfffd;
const char = Buffer.alloc(4);

export class JsonString {
  isComplete = true;
  isInvalid = false;
  /** The string contains an unpaired surrogate, which was replaced by U+FFFD. */
  hasLoneSurrogate = false;
  #target: BoundedBytes | undefined;
  /** Whether the parser is inside an escape sequence. */
  #isEscape = false;
  /** The bytes after the backslash of an escape that was cut off by the end of a chunk. */
  readonly #partialEscape = Buffer.alloc(unicodeSizeBytes);
  #partialEscapeBytes = 0;
  /** A high surrogate that awaits its low surrogate, or 0. */
  #high = 0;

  /** Call after the opening quote. Without `target`, the string is only validated. */
  begin(target: BoundedBytes | undefined): void {
    this.#target = target;
    this.isComplete = false;
    this.hasLoneSurrogate = false;
  }

  /** Returns the offset at which it stopped: after the closing quote, at an error, or at the end of `bytes`. */
  read(bytes: Buffer, start: number): number {
    const { length } = bytes;
    let i = start;
    while (i < length) {
      if (this.#isEscape) i = this.#readEscape(bytes, i);
      else {
        const from = i;
        while (i < length && endsRun[bytes[i]!] === 0) i++;
        if (i > from) this.#run(bytes, from, i);
        if (i === length) return i;
        const byte = bytes[i++]!;
        if (byte === backslash) this.#isEscape = true;
        else {
          this.#endPair();
          this.isComplete = byte === quote;
          this.isInvalid = byte !== quote;
          return i;
        }
      }
      if (this.isInvalid) return i;
    }
    return i;
  }

  #run(bytes: Buffer, start: number, end: number): void {
    this.#endPair();
    this.#target?.append(bytes, start, end);
  }

  #readEscape(bytes: Buffer, start: number): number {
    const isBegun = this.#partialEscapeBytes > 0;
    const sizeBytes =
      (isBegun ? this.#partialEscape : bytes)[isBegun ? 0 : start] === letterU ? unicodeSizeBytes : 1;
    if (!isBegun && start + sizeBytes <= bytes.length) {
      this.#escape(bytes, start);
      return start + sizeBytes;
    }
    const end = Math.min(start + sizeBytes - this.#partialEscapeBytes, bytes.length);
    copyBytes(bytes, start, end, this.#partialEscape, this.#partialEscapeBytes);
    this.#partialEscapeBytes += end - start;
    if (this.#partialEscapeBytes === sizeBytes) {
      this.#partialEscapeBytes = 0;
      this.#escape(this.#partialEscape, 0);
    }
    return end;
  }

  /** Decodes a complete escape sequence at `start`. */
  #escape(bytes: Buffer, start: number): void {
    this.#isEscape = false;
    const first = bytes[start]!;
    if (first === letterU) {
      let unit = 0;
      // An invalid digit makes `unit` negative, and later digits keep it negative.
      for (let i = start + 1; i < start + unicodeSizeBytes; i++) unit = (unit << 4) | hexDigit(bytes[i]!);
      if (unit < 0) this.isInvalid = true;
      else this.#putUnit(unit);
      return;
    }
    const meant = escapes[first]!;
    if (meant === 0) this.isInvalid = true;
    else {
      this.#endPair();
      this.#put(meant);
    }
  }

  #putUnit(unit: number): void {
    if (this.#high !== 0 && unit >= 0xdc00 && unit <= 0xdfff) {
      this.#put(0x10000 + (this.#high - 0xd800) * 0x400 + (unit - 0xdc00));
      this.#high = 0;
      return;
    }
    this.#endPair();
    if (unit >= 0xd800 && unit <= 0xdbff) this.#high = unit;
    else if (unit >= 0xdc00 && unit <= 0xdfff) this.#lone();
    else this.#put(unit);
  }

  /** Flushes a pending high surrogate as unpaired, because no low surrogate follows. */
  #endPair(): void {
    if (this.#high === 0) return;
    this.#high = 0;
    this.#lone();
  }

  #lone(): void {
    this.hasLoneSurrogate = true;
    this.#put(replacement);
  }

  #put(codePoint: number): void {
    if (codePoint < 0x80) this.#target?.push(codePoint);
    else this.#target?.append(char, 0, char.write(String.fromCodePoint(codePoint), "utf8"));
  }
}

/** Returns -1 if the byte is not a hex digit. */
export function hexDigit(byte: number): number {
  if (byte >= 0x30 && byte <= 0x39) return byte - 0x30;
  const lower = byte | 0x20;
  return lower >= 0x61 && lower <= 0x66 ? lower - 0x57 : -1;
}

/** Reads one JSON string, which may come in pieces, into UTF-8. The pieces are known to be UTF-8. */
import type { BoundedBytes } from "./bounded-bytes.ts";

const quote = 0x22;
const backslash = 0x5c;
const space = 0x20;
const letterU = 0x75;
/** Of an escape by a character's number: the letter and four digits. */
const unicodeSizeBytes = 5;

/** What stands after a backslash, to what it means; 0 if nothing may. */
const escapes = new Uint8Array(256);
for (const [written, meant] of ['""', "\\\\", "//", "b\b", "f\f", "n\n", "r\r", "t\t"]) {
  escapes[written!.charCodeAt(0)] = meant!.charCodeAt(0);
}

/** 1 for bytes that end a run of those that stand for themselves. */
const endsRun = new Uint8Array(256).fill(1, 0, space);
endsRun[quote] = 1;
endsRun[backslash] = 1;

const replacement = 0xfffd;
const char = Buffer.alloc(4);

export class JsonString {
  isWhole = true;
  isWrong = false;
  /** It has half of a surrogate pair; U+FFFD stands in its place. */
  hasLoneSurrogate = false;
  #target: BoundedBytes | undefined;
  /** A backslash has been read, and not yet all that belongs to it. */
  #isEscape = false;
  /** What a piece that ended within an escape had of it, behind the backslash. */
  readonly #begun = Buffer.alloc(unicodeSizeBytes);
  #begunBytes = 0;
  /** The first half of a pair whose second half must follow at once; 0: none. */
  #high = 0;

  /** The opening quote has been read. `target`: absent if nobody wants to know what the string says. */
  begin(target: BoundedBytes | undefined): void {
    this.#target = target;
    this.isWhole = false;
    this.hasLoneSurrogate = false;
  }

  /** Returns where it stopped: after the closing quote, or where it is wrong, or at the end. */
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
          this.isWhole = byte === quote;
          this.isWrong = byte !== quote;
          return i;
        }
      }
      if (this.isWrong) return i;
    }
    return i;
  }

  #run(bytes: Buffer, start: number, end: number): void {
    this.#endPair();
    this.#target?.append(bytes, start, end);
  }

  #readEscape(bytes: Buffer, start: number): number {
    const isBegun = this.#begunBytes > 0;
    const sizeBytes = (isBegun ? this.#begun : bytes)[isBegun ? 0 : start] === letterU ? unicodeSizeBytes : 1;
    if (!isBegun && start + sizeBytes <= bytes.length) {
      this.#escape(bytes, start);
      return start + sizeBytes;
    }
    const end = Math.min(start + sizeBytes - this.#begunBytes, bytes.length);
    this.#begunBytes += bytes.copy(this.#begun, this.#begunBytes, start, end);
    if (this.#begunBytes === sizeBytes) {
      this.#begunBytes = 0;
      this.#escape(this.#begun, 0);
    }
    return end;
  }

  /** All of it is in `bytes`, from `start` on. */
  #escape(bytes: Buffer, start: number): void {
    this.#isEscape = false;
    const first = bytes[start]!;
    if (first === letterU) {
      let unit = 0;
      // A digit that is none makes it negative, and it stays so.
      for (let i = start + 1; i < start + unicodeSizeBytes; i++) unit = (unit << 4) | hexDigit(bytes[i]!);
      if (unit < 0) this.isWrong = true;
      else this.#putUnit(unit);
      return;
    }
    const meant = escapes[first]!;
    if (meant === 0) this.isWrong = true;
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

  /** Something else than the second half of a pair follows. */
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

/** -1 if it is none. */
export function hexDigit(byte: number): number {
  if (byte >= 0x30 && byte <= 0x39) return byte - 0x30;
  const lower = byte | 0x20;
  return lower >= 0x61 && lower <= 0x66 ? lower - 0x57 : -1;
}

/** `cjson.decode`. Unlike `JSON.parse`, it works on bytes, keeps the order of keys and accepts C's number syntax. */
import { Cost } from "./instance.ts";
import { type JsonSettings, powersOfTen } from "./json-settings.ts";
import type { Lua } from "./lua.ts";
import { StringBuilder } from "./string-builder.ts";

/** By first byte. Tokens have the names that appear in error messages. */
const punctuation: readonly (string | undefined)[] = Array.from(
  { length: 256 },
  (_, byte) =>
    ({
      "{": "T_OBJ_BEGIN",
      "}": "T_OBJ_END",
      "[": "T_ARR_BEGIN",
      "]": "T_ARR_END",
      ":": "T_COLON",
      ",": "T_COMMA",
      "\0": "T_END",
    })[String.fromCharCode(byte)],
);
const Byte = { quote: 0x22, minus: 0x2d, dot: 0x2e, zero: 0x30, nine: 0x39, backslash: 0x5c } as const;
/** By first byte. */
const literals: ReadonlyMap<number, { word: string; value: boolean | null; token: string }> = new Map(
  [true, false, null].map((value) => [
    `${value}`.charCodeAt(0),
    { word: `${value}`, value, token: value === null ? "T_NULL" : "T_BOOLEAN" },
  ]),
);
/** By the byte after a backslash: the byte that both stand for, or 0. */
const unescapedBytes = Uint8Array.from({ length: 256 }, (_, byte) =>
  '"\\/\b\f\n\r\t'.charCodeAt('"\\/bfnrt'.indexOf(String.fromCharCode(byte))),
);
const number = /[+-]?(?:0x[\da-f]+|(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?|inf(?:inity)?|nan)/iy;
const nonStandardNumber = /^(?:\+|-?(?:0[\dx]|[in]))/i;
const unicodeEscape = /\\u[dD][89abAB][\da-fA-F]{2}\\u[\da-fA-F]{4}|\\u[\da-fA-F]{4}/y;
/** A number with more digits may not be the exact quotient of two doubles. */
const exactDigitsMax = 15;

export class JsonDecoder {
  readonly #lua: Lua;
  /** The document twice: bytes are faster to scan, and patterns need the text. */
  readonly #bytes: Buffer;
  readonly #text: string;
  readonly #settings: JsonSettings;
  readonly #markArray: () => void;
  readonly #unescaped = new StringBuilder();
  #offset = 0;
  #token = "";
  #tokenOffset = 0;
  /** The token is a scalar, whose value is on the stack. */
  #isPushed = false;

  /** `markArray`: gives the table on top the metatable of arrays. */
  constructor(lua: Lua, bytes: Buffer, settings: JsonSettings, markArray: () => void) {
    lua.charge(bytes.length * Cost.scannedByte);
    this.#lua = lua;
    this.#bytes = bytes;
    this.#text = bytes.toString("latin1");
    this.#settings = settings;
    this.#markArray = markArray;
  }

  pushDocument(): void {
    if (this.#text.length >= 2 && this.#text.slice(0, 2).includes("\0"))
      this.#lua.fail("JSON parser does not support UTF-16 or UTF-32");
    this.#next();
    this.#finishValue(1);
    if (this.#next() !== "T_END") this.#expected("the end");
  }

  /** Leaves the value that begins with the current token on the stack. */
  #finishValue(depth: number): void {
    if (this.#isPushed) return;
    const lua = this.#lua;
    const isArray = this.#token === "T_ARR_BEGIN";
    if (!isArray && this.#token !== "T_OBJ_BEGIN") this.#expected("value");
    if (depth > this.#settings.decodeDepthMax)
      lua.fail(`Found too many nested data structures (${depth}) at character ${this.#offset}`);
    const end = isArray ? "T_ARR_END" : "T_OBJ_END";
    lua.reserve();
    lua.pushTable();
    if (isArray && this.#settings.marksArrays) this.#markArray();
    for (let i = 1; this.#next() !== end; i++) {
      if (i > 1) {
        if (this.#token !== "T_COMMA") this.#expected(`comma or ${isArray ? "array" : "object"} end`);
        this.#next();
      }
      this.#finishMember(isArray ? i : undefined, depth + 1);
    }
  }

  /** Adds an array's item with that index, or an object's pair, to its table. */
  #finishMember(index: number | undefined, depth: number): void {
    if (index === undefined) {
      if (this.#token !== "T_STRING") this.#expected("object key string");
      if (this.#next() !== "T_COLON") this.#expected("colon");
      this.#next();
    }
    this.#finishValue(depth);
    if (index === undefined) this.#lua.setPair();
    else this.#lua.setItem(index);
  }

  #next(): string {
    this.#lua.charge(Cost.hostCall);
    let first = this.#byteAt(this.#offset);
    while (first === 0x20 || first === 0x0a || first === 0x0d || first === 0x09)
      first = this.#byteAt(++this.#offset);
    this.#tokenOffset = this.#offset;
    this.#isPushed = false;
    const token = punctuation[first];
    if (token !== undefined) this.#offset++;
    this.#token =
      token ??
      (first === Byte.quote ? this.#string() : (this.#literal(first) ?? this.#decimal() ?? this.#number()));
    return this.#token;
  }

  #literal(first: number): string | undefined {
    const literal = first > Byte.nine ? literals.get(first) : undefined;
    if (literal === undefined || !this.#text.startsWith(literal.word, this.#offset)) return undefined;
    this.#offset += literal.word.length;
    return this.#pushed(literal.value, literal.token);
  }

  /** A fast path for short numbers without an exponent, the most common ones. Returns undefined for any other token. */
  #decimal(): string | undefined {
    const isNegative = this.#byteAt(this.#offset) === Byte.minus;
    const start = this.#offset + Number(isNegative);
    const point = this.#digitsEnd(start);
    const end = this.#byteAt(point) === Byte.dot ? this.#digitsEnd(point + 1) : point;
    const hasLeadingZero = this.#byteAt(start) === Byte.zero && point > start + 1;
    const next = this.#byteAt(end);
    const mayContinue = next > Byte.nine && punctuation[next] === undefined;
    if (point === start || end - start > exactDigitsMax || hasLeadingZero || mayContinue) return undefined;
    let digits = 0;
    for (let at = start; at < end; at++)
      if (at !== point) digits = 10 * digits + (this.#bytes[at]! - Byte.zero);
    const value = end === point ? digits : digits / powersOfTen[end - point - 1]!;
    this.#offset = end;
    return this.#pushed(isNegative ? -value : value, "T_NUMBER");
  }

  #digitsEnd(from: number): number {
    let at = from;
    while (isDigit(this.#byteAt(at))) at++;
    return at;
  }

  #number(): string {
    const first = this.#text[this.#offset]!;
    this.#lua.charge(Cost.value);
    const text = first === "." ? "" : this.#match(number);
    if (text === "" || (!this.#settings.decodesInvalid && nonStandardNumber.test(text)))
      return /[-\d]/.test(first) ? "invalid number" : "invalid token";
    const magnitude = /i/i.test(text) ? Number.POSITIVE_INFINITY : Number(text.replace(/^[+-]/, ""));
    return this.#pushed(first === "-" ? -magnitude : magnitude, "T_NUMBER");
  }

  #pushed(value: number | boolean | null, token: string): string {
    this.#lua.push(value);
    this.#isPushed = true;
    return token;
  }

  #string(): string {
    const bytes = this.#bytes;
    let from = ++this.#offset;
    let unescaped: StringBuilder | undefined;
    while (this.#skipPlainText() !== Byte.quote) {
      unescaped ??= this.#unescaped.cleared();
      unescaped.addBytes(bytes, from, this.#offset);
      const error = this.#unescape(unescaped);
      if (error !== undefined) return error;
      from = this.#offset;
    }
    unescaped?.addBytes(bytes, from, this.#offset);
    if (unescaped === undefined) this.#lua.pushBytes(bytes, from, this.#offset);
    else this.#lua.pushBytes(unescaped.bytes);
    this.#offset++;
    this.#isPushed = true;
    return "T_STRING";
  }

  /** Returns the byte that ends the plain text. */
  #skipPlainText(): number {
    const bytes = this.#bytes;
    const { length } = bytes;
    let at = this.#offset;
    while (at < length && bytes[at] !== Byte.quote && bytes[at] !== Byte.backslash && bytes[at] !== 0) at++;
    this.#offset = at;
    return this.#byteAt(at);
  }

  /** Consumes an escape sequence, or returns what is wrong with it. */
  #unescape(out: StringBuilder): string | undefined {
    const start = this.#offset;
    const isEscape = this.#byteAt(start) === Byte.backslash;
    const byte = isEscape ? unescapedBytes[this.#byteAt(start + 1)]! : 0;
    if (byte !== 0) {
      out.addByte(byte);
      this.#offset += 2;
      return undefined;
    }
    this.#lua.charge(Cost.value);
    const sequence = this.#match(unicodeEscape);
    let character = "";
    for (let at = 2; at < sequence.length; at += 6)
      character += String.fromCharCode(Number.parseInt(sequence.slice(at, at + 4), 16));
    if (character !== "" && character.isWellFormed()) {
      out.addUtf8(character);
      return undefined;
    }
    this.#tokenOffset = start;
    return isEscape
      ? `invalid ${this.#text[start + 1] === "u" ? "unicode " : ""}escape code`
      : "unexpected end of string";
  }

  /** As in C, the document ends with a zero. */
  #byteAt(offset: number): number {
    return offset < this.#bytes.length ? this.#bytes[offset]! : 0;
  }

  /** Consumes the match. Empty if there is none. */
  #match(pattern: RegExp): string {
    const start = this.#offset;
    pattern.lastIndex = start;
    if (pattern.test(this.#text)) this.#offset = pattern.lastIndex;
    return this.#text.slice(start, this.#offset);
  }

  #expected(what: string): never {
    return this.#lua.fail(`Expected ${what} but found ${this.#token} at character ${this.#tokenOffset + 1}`);
  }
}

function isDigit(byte: number): boolean {
  return byte >= Byte.zero && byte <= Byte.nine;
}

/** `cjson.decode`. Unlike `JSON.parse`, it works on bytes, keeps the order of keys and accepts C's number syntax. */
import { Cost } from "./instance.ts";
import type { JsonSettings } from "./json-settings.ts";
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
const Byte = { quote: 0x22, zero: 0x30, nine: 0x39, backslash: 0x5c } as const;
const literal = /true|false|null/y;
const number = /[+-]?(?:0x[\da-f]+|(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?|inf(?:inity)?|nan)/iy;
const nonStandardNumber = /^(?:\+|-?(?:0[\dx]|[in]))/i;
const escapeSequence = /\\["\\/bfnrt]|\\u[dD][89abAB][\da-fA-F]{2}\\u[\da-fA-F]{4}|\\u[\da-fA-F]{4}/y;
/** Integers with more digits may not be exact. */
const exactDigitsMax = 15;

export class JsonDecoder {
  readonly #lua: Lua;
  /** The document twice: bytes are faster to scan, and patterns need the text. */
  readonly #bytes: Buffer;
  readonly #text: string;
  readonly #settings: JsonSettings;
  readonly #markArray: () => void;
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
    this.#token = token ?? (first === Byte.quote ? this.#string() : (this.#integer() ?? this.#scalar()));
    return this.#token;
  }

  /** A fast path for plain integers, the most common numbers. Returns undefined for any other token. */
  #integer(): string | undefined {
    const start = this.#offset;
    let [at, value] = [start, 0];
    let byte = this.#byteAt(at);
    for (; byte >= Byte.zero && byte <= Byte.nine; byte = this.#byteAt(++at))
      value = 10 * value + byte - Byte.zero;
    const isPlain = at - start === 1 || (this.#byteAt(start) !== Byte.zero && at - start <= exactDigitsMax);
    if (at === start || !isPlain || punctuation[byte] === undefined) return undefined;
    this.#offset = at;
    return this.#pushed(value, "T_NUMBER");
  }

  #scalar(): string {
    const first = this.#text[this.#offset]!;
    this.#lua.charge(Cost.value);
    const word = this.#match(literal);
    if (word !== "")
      return word === "null" ? this.#pushed(null, "T_NULL") : this.#pushed(word === "true", "T_BOOLEAN");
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
      unescaped ??= new StringBuilder();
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
    let at = this.#offset;
    let byte = this.#byteAt(at);
    while (byte !== Byte.quote && byte !== Byte.backslash && byte !== 0) byte = this.#byteAt(++at);
    this.#offset = at;
    return byte;
  }

  /** Consumes an escape sequence, or returns what is wrong with it. */
  #unescape(out: StringBuilder): string | undefined {
    const start = this.#offset;
    this.#lua.charge(2 * Cost.value);
    const isUnicode = this.#text[start + 1] === "u";
    const character = JSON.parse(`"${this.#match(escapeSequence)}"`) as string;
    if (character === "" || !character.isWellFormed()) {
      this.#tokenOffset = start;
      if (this.#byteAt(start) !== Byte.backslash) return "unexpected end of string";
      return `invalid ${isUnicode ? "unicode " : ""}escape code`;
    }
    if (isUnicode) out.addBytes(Buffer.from(character));
    else out.add(character);
    return undefined;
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

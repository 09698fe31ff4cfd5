/** `cjson.decode`. Unlike `JSON.parse`, it works on bytes, keeps the order of keys and accepts C's number syntax. */
import { Cost } from "./instance.ts";
import type { JsonSettings } from "./json-settings.ts";
import type { Lua } from "./lua.ts";

/** Tokens have the names that appear in error messages. */
const punctuation: Readonly<Record<string, string>> = {
  "{": "T_OBJ_BEGIN",
  "}": "T_OBJ_END",
  "[": "T_ARR_BEGIN",
  "]": "T_ARR_END",
  ":": "T_COLON",
  ",": "T_COMMA",
  "\0": "T_END",
};
const space = /[ \t\r\n]+/y;
const literal = /true|false|null/y;
const number = /[+-]?(?:0x[\da-f]+|(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?|inf(?:inity)?|nan)/iy;
const nonStandardNumber = /^(?:\+|-?(?:0[\dx]|[in]))/i;
const plainText = /[^"\\\0]+/y;
const escapeSequence = /\\["\\/bfnrt]|\\u[dD][89abAB][\da-fA-F]{2}\\u[\da-fA-F]{4}|\\u[\da-fA-F]{4}/y;

export class JsonDecoder {
  readonly #lua: Lua;
  readonly #text: string;
  readonly #settings: JsonSettings;
  #offset = 0;
  #token = "";
  #tokenOffset = 0;
  /** Undefined unless the token is a scalar. */
  #value: string | number | boolean | null | undefined;

  constructor(lua: Lua, text: string, settings: JsonSettings) {
    this.#lua = lua;
    this.#text = text;
    this.#settings = settings;
  }

  pushDocument(): void {
    if (this.#text.length >= 2 && this.#text.slice(0, 2).includes("\0"))
      this.#lua.fail("JSON parser does not support UTF-16 or UTF-32");
    this.#next();
    this.#pushValue(1);
    if (this.#next() !== "T_END") this.#expected("the end");
  }

  #pushValue(depth: number): void {
    const lua = this.#lua;
    lua.reserve();
    if (this.#value !== undefined) {
      lua.push(this.#value);
      return;
    }
    const isArray = this.#token === "T_ARR_BEGIN";
    if (!isArray && this.#token !== "T_OBJ_BEGIN") this.#expected("value");
    if (depth > this.#settings.decodeDepthMax)
      lua.fail(`Found too many nested data structures (${depth}) at character ${this.#offset}`);
    const end = isArray ? "T_ARR_END" : "T_OBJ_END";
    lua.pushTable();
    for (let i = 1; this.#next() !== end; i++) {
      if (i > 1) {
        if (this.#token !== "T_COMMA") this.#expected(`comma or ${isArray ? "array" : "object"} end`);
        this.#next();
      }
      if (isArray) lua.push(i);
      else this.#pushKey();
      this.#pushValue(depth + 1);
      lua.setPair();
    }
  }

  #pushKey(): void {
    if (this.#token !== "T_STRING") this.#expected("object key string");
    this.#lua.push(this.#value);
    if (this.#next() !== "T_COLON") this.#expected("colon");
    this.#next();
  }

  #next(): string {
    this.#lua.charge(Cost.hostCall);
    this.#match(space);
    this.#tokenOffset = this.#offset;
    this.#value = undefined;
    const first = this.#text[this.#offset] ?? "\0";
    if (first in punctuation || first === '"') this.#offset++;
    this.#token = punctuation[first] ?? (first === '"' ? this.#string() : this.#scalar(first));
    return this.#token;
  }

  #scalar(first: string): string {
    const word = this.#match(literal);
    if (word !== "") {
      this.#value = word === "null" ? null : word === "true";
      return word === "null" ? "T_NULL" : "T_BOOLEAN";
    }
    const text = first === "." ? "" : this.#match(number);
    if (text === "" || (!this.#settings.decodesInvalid && nonStandardNumber.test(text)))
      return /[-\d]/.test(first) ? "invalid number" : "invalid token";
    const magnitude = /i/i.test(text) ? Number.POSITIVE_INFINITY : Number(text.replace(/^[+-]/, ""));
    this.#value = first === "-" ? -magnitude : magnitude;
    return "T_NUMBER";
  }

  #string(): string {
    const start = this.#tokenOffset;
    let value = "";
    for (;;) {
      value += this.#match(plainText);
      if (this.#text[this.#offset] === '"') break;
      this.#tokenOffset = this.#offset;
      if (this.#text[this.#offset] !== "\\") return "unexpected end of string";
      this.#lua.charge(2 * Cost.value);
      const isUnicode = this.#text[this.#offset + 1] === "u";
      const character = JSON.parse(`"${this.#match(escapeSequence)}"`) as string;
      if (character === "" || !character.isWellFormed())
        return `invalid ${isUnicode ? "unicode " : ""}escape code`;
      value += isUnicode ? Buffer.from(character).toString("latin1") : character;
    }
    this.#offset++;
    this.#tokenOffset = start;
    this.#value = value;
    return "T_STRING";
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

/** `cjson.encode` */
import { LuaType } from "./c-api.ts";
import { Cost } from "./instance.ts";
import { type JsonSettings, powersOfTen } from "./json-settings.ts";
import type { Lua } from "./lua.ts";
import { StringBuilder } from "./string-builder.ts";

/** The escape sequence for each byte; undefined if it needs none. */
const escapes: readonly (string | undefined)[] = Array.from({ length: 256 }, (_, byte) => {
  const character = String.fromCharCode(byte);
  const escaped = { "/": "\\/", "\x7f": "\\u007f" }[character] ?? JSON.stringify(character).slice(1, -1);
  return escaped === character ? undefined : escaped;
});

/** What C's `%g` gives, if it has no exponent and JavaScript rounds it the same way. */
function plainDecimal(value: number, precision: number): string | undefined {
  const magnitude = Math.abs(value);
  if (Object.is(value, 0)) return "0";
  if (!(magnitude >= 1e-4 && magnitude < powersOfTen[precision]!)) return undefined;
  const shortest = String(value);
  if (Number.isInteger(value) || shortest.length <= precision) return shortest;
  // C and JavaScript round exact ties differently, and only numbers with few binary places can be ties.
  if (Number.isInteger(value * 2 ** 20)) return undefined;
  const rounded = value.toPrecision(precision);
  if (rounded.includes("e")) return undefined;
  return rounded.endsWith("0") && rounded.includes(".") ? rounded.replace(/\.?0+$/, "") : rounded;
}

/** What C's `%g` gives, if it has an exponent and the value is no tie. */
function scientific(value: number, precision: number): string | undefined {
  const longer = value.toExponential(precision);
  if (longer.includes("5e") && Number(longer) === value) return undefined;
  const [, digits, sign, power] = /^(.+?)\.?0*e(.)(\d+)$/.exec(value.toExponential(precision - 1)) ?? [];
  const hasExponent = Number(power) >= (sign === "-" ? 5 : precision);
  return hasExponent ? `${digits}e${sign}${power!.padStart(2, "0")}` : undefined;
}

export class JsonEncoder {
  readonly #lua: Lua;
  readonly #settings: JsonSettings;
  readonly #isMarkedArray: () => boolean;
  readonly #out = new StringBuilder();

  /** `isMarkedArray`: whether the metatable of the table on top makes it an array. */
  constructor(lua: Lua, settings: JsonSettings, isMarkedArray: () => boolean) {
    this.#lua = lua;
    this.#settings = settings;
    this.#isMarkedArray = isMarkedArray;
  }

  /** Encodes the value on top of the stack. */
  encode(): Buffer {
    this.#value(1);
    return this.#out.bytes;
  }

  #value(depth: number): void {
    const lua = this.#lua;
    lua.charge(Cost.value);
    const type = lua.type(-1);
    if (type === LuaType.nil || type === LuaType.lightUserdata) this.#out.add("null");
    else if (type === LuaType.boolean) this.#out.add(String(lua.boolean(-1)));
    else if (type === LuaType.number) this.#out.add(this.#number(-1));
    else if (type === LuaType.string) this.#string(-1);
    else if (type === LuaType.table) this.#table(depth);
    else this.#fail(-1, "type not supported");
  }

  #table(depth: number): void {
    const lua = this.#lua;
    const out = this.#out;
    if (depth > this.#settings.encodeDepthMax) lua.fail(`Cannot serialise, excessive nesting (${depth})`);
    lua.reserve();
    const length = this.#arrayLength();
    out.add(length === undefined ? "{" : "[");
    const start = out.length;
    if (length === undefined) {
      lua.forEach(() => {
        if (out.length > start) out.add(",");
        this.#key();
        this.#value(depth + 1);
      });
    } else {
      for (let i = 1; i <= length; i++) {
        if (i > 1) out.add(",");
        lua.getItem(i);
        this.#value(depth + 1);
        lua.pop();
      }
    }
    out.add(length === undefined ? "}" : "]");
  }

  /** Undefined if the table on top is encoded as an object. */
  #arrayLength(): number | undefined {
    const lua = this.#lua;
    if (this.#isMarkedArray()) return lua.api.lua_objlen(lua.state, -1);
    const { sparseRatio, sparseSafe, convertsSparse } = this.#settings;
    const { count, last } = lua.shape(true);
    const isSparse = sparseRatio > 0 && last > count * sparseRatio && last > sparseSafe;
    if (isSparse && !convertsSparse) this.#fail(-1, "excessively sparse array");
    return last > 0 && !isSparse ? last : undefined;
  }

  #key(): void {
    const type = this.#lua.type(-2);
    if (type === LuaType.string) this.#string(-2);
    else if (type === LuaType.number) this.#out.add(`"${this.#number(-2)}"`);
    else this.#fail(-2, "table key must be a number or string");
    this.#out.add(":");
  }

  #string(index: number): void {
    const out = this.#out;
    const { bytes, from: start, to } = this.#lua.view(index);
    this.#lua.charge(Cost.hostCall + (to - start) * Cost.scannedByte);
    out.add('"');
    let from = start;
    for (let i = start; i < to; i++) {
      const escaped = escapes[bytes[i]!];
      if (escaped === undefined) continue;
      out.addBytes(bytes, from, i);
      out.add(escaped);
      from = i + 1;
    }
    out.addBytes(bytes, from, to);
    out.add('"');
  }

  #number(index: number): string {
    const lua = this.#lua;
    const { encodesInvalid, precision } = this.#settings;
    const value = lua.number(index);
    if (!Number.isFinite(value) && encodesInvalid !== true)
      return encodesInvalid || this.#fail(index, "must not be NaN or Inf");
    if (Number.isNaN(value)) return "nan";
    const formatted = plainDecimal(value, precision) ?? scientific(value, precision);
    if (formatted !== undefined) return formatted;
    // Calls ("%.14g"):format(value).
    lua.pushName(`%.${precision}g`);
    lua.api.lua_getmetatable(lua.state, -1);
    lua.getField("__index");
    lua.getField("format");
    lua.pushCopy(-4);
    lua.push(value);
    lua.api.lua_call(lua.state, 2, 1);
    const text = lua.string(-1);
    lua.pop(4);
    return text;
  }

  #fail(index: number, reason: string): never {
    return this.#lua.fail(`Cannot serialise ${this.#lua.typeName(index)}: ${reason}`);
  }
}

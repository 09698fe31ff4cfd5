/** `cjson.encode` */
import { LuaType } from "./c-api.ts";
import { Cost } from "./instance.ts";
import type { JsonSettings } from "./json-settings.ts";
import type { Lua } from "./lua.ts";

export class JsonEncoder {
  readonly #lua: Lua;
  readonly #settings: JsonSettings;

  constructor(lua: Lua, settings: JsonSettings) {
    this.#lua = lua;
    this.#settings = settings;
  }

  /** Encodes the value on top of the stack. */
  encode(depth: number): string {
    const lua = this.#lua;
    lua.reserve();
    switch (lua.type(-1)) {
      case LuaType.nil:
      case LuaType.lightUserdata:
        return "null";
      case LuaType.boolean:
        return String(lua.boolean(-1));
      case LuaType.number:
        return this.#number(-1);
      case LuaType.string:
        return this.#string(-1);
      case LuaType.table:
        return this.#table(depth);
      default:
        return this.#fail(-1, "type not supported");
    }
  }

  #table(depth: number): string {
    const lua = this.#lua;
    const { encodeDepthMax, sparseRatio, sparseSafe, convertsSparse } = this.#settings;
    if (depth > encodeDepthMax) lua.fail(`Cannot serialise, excessive nesting (${depth})`);
    const { count, last } = lua.shape();
    const isSparse = sparseRatio > 0 && last > count * sparseRatio && last > sparseSafe;
    if (isSparse && !convertsSparse) this.#fail(-1, "excessively sparse array");
    let items = "";
    if (last > 0 && !isSparse) {
      for (let i = 1; i <= last; i++) {
        lua.getItem(i);
        items += `${items && ","}${this.encode(depth + 1)}`;
        lua.pop();
      }
      return `[${items}]`;
    }
    lua.forEach(() => {
      items += `${items && ","}${this.#key()}:${this.encode(depth + 1)}`;
    });
    return `{${items}}`;
  }

  #key(): string {
    const type = this.#lua.type(-2);
    if (type === LuaType.string) return this.#string(-2);
    return type === LuaType.number
      ? `"${this.#number(-2)}"`
      : this.#fail(-2, "table key must be a number or string");
  }

  #string(index: number): string {
    const text = this.#lua.string(index);
    this.#lua.charge((text.includes("/") || text.includes("\x7f") ? 6 : 3) * text.length * Cost.scannedByte);
    return JSON.stringify(text).replaceAll("/", "\\/").replaceAll("\x7f", "\\u007f");
  }

  #number(index: number): string {
    const lua = this.#lua;
    const { encodesInvalid, precision } = this.#settings;
    const value = lua.number(index);
    if (!Number.isFinite(value) && encodesInvalid !== true)
      return encodesInvalid || this.#fail(index, "must not be NaN or Inf");
    if (Number.isNaN(value)) return "nan";
    if (Number.isInteger(value) && value > 0 && value < 10 ** precision) return String(value);
    // C and JavaScript round differently, so this calls ("%.14g"):format(value).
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

/** The `cjson` library, with the interface of Lua CJSON 2.1. */
import { LuaType } from "./c-api.ts";
import { JsonDecoder } from "./json-decoder.ts";
import { JsonEncoder } from "./json-encoder.ts";
import type { JsonSettings } from "./json-settings.ts";
import type { Library, Lua } from "./lua.ts";
import type { ReadOnlyTables } from "./sandbox.ts";

type NamesOf<Value> = {
  [Name in keyof JsonSettings]: Value extends JsonSettings[Name] ? Name : never;
}[keyof JsonSettings];

const arrayMark = "__is_cjson_array";

/** The metatable that makes a table an array even when it is empty. Both functions act on the table on top. */
function arrayMetatable(lua: Lua, readOnly: ReadOnlyTables): { mark(): void; isMarked(): boolean } {
  const { api } = lua;
  lua.pushTable();
  lua.push(true);
  lua.setField(arrayMark);
  readOnly.protect();
  const address = api.lua_topointer(lua.state, -1);
  const reference = lua.reference();
  return {
    mark() {
      lua.pushReference(reference);
      api.lua_setmetatable(lua.state, -2);
    },
    isMarked() {
      if (api.lua_getmetatable(lua.state, -1) === 0) return false;
      const isShared = api.lua_topointer(lua.state, -1) === address;
      lua.getField(arrayMark);
      const isMarked = isShared || lua.boolean(-1);
      lua.pop(2);
      return isMarked;
    },
  };
}

/** `settings` returns the settings of the running script. */
export function cjsonLibrary(lua: Lua, readOnly: ReadOnlyTables, settings: () => JsonSettings): Library {
  const arrays = arrayMetatable(lua, readOnly);
  const integer =
    (name: NamesOf<number>, min: number, max = 2 ** 31 - 1) =>
    (index: number) => {
      const value = Math.trunc(lua.checkNumber(index, settings()[name]));
      if (!(value >= min && value <= max)) lua.failArgument(1, `expected integer between ${min} and ${max}`);
      settings()[name] = value;
      lua.push(value);
    };
  const toggle = (name: NamesOf<boolean>) => (index: number) => {
    if (lua.type(index) === LuaType.boolean) settings()[name] = lua.boolean(index);
    else if (lua.type(index) !== LuaType.nil) {
      const word = lua.checkString(index);
      if (word === "null" && name === "encodesInvalid") settings()[name] = word;
      else if (word === "on" || word === "off") settings()[name] = word === "on";
      else lua.failArgument(index, `invalid option '${word}'`);
    }
    lua.push(settings()[name]);
  };
  const configure =
    (...options: ((index: number) => void)[]) =>
    () => {
      if (lua.top > options.length) lua.failArgument(options.length + 1, "found too many arguments");
      lua.top = options.length;
      for (const [i, option] of options.entries()) option(i + 1);
      return options.length;
    };
  return {
    encode() {
      if (lua.top !== 1) lua.failArgument(1, "expected 1 argument");
      return lua.pushBytes(new JsonEncoder(lua, settings(), arrays.isMarked).encode());
    },
    decode() {
      if (lua.top !== 1) lua.failArgument(1, "expected 1 argument");
      new JsonDecoder(lua, lua.checkBytes(1), settings(), arrays.mark).pushDocument();
      return 1;
    },
    encode_sparse_array: configure(
      toggle("convertsSparse"),
      integer("sparseRatio", 0),
      integer("sparseSafe", 0),
    ),
    encode_max_depth: configure(integer("encodeDepthMax", 1)),
    decode_max_depth: configure(integer("decodeDepthMax", 1)),
    encode_number_precision: configure(integer("precision", 1, 14)),
    encode_keep_buffer: configure(toggle("keepsBuffer")),
    encode_invalid_numbers: configure(toggle("encodesInvalid")),
    decode_invalid_numbers: configure(toggle("decodesInvalid")),
    decode_array_with_array_mt: configure(toggle("marksArrays")),
    null: null,
    _NAME: "cjson",
    _VERSION: "2.1.0",
  };
}

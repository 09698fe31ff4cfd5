/** The `cjson` library, with the interface of Lua CJSON 2.1. */
import { LuaType } from "./c-api.ts";
import { JsonDecoder } from "./json-decoder.ts";
import { JsonEncoder } from "./json-encoder.ts";
import type { JsonSettings } from "./json-settings.ts";
import type { Library, Lua } from "./lua.ts";

type NamesOf<Value> = {
  [Name in keyof JsonSettings]: Value extends JsonSettings[Name] ? Name : never;
}[keyof JsonSettings];

/** `settings` returns those of the running script. */
export function cjsonLibrary(lua: Lua, settings: () => JsonSettings): Library {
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
      return lua.push(new JsonEncoder(lua, settings()).encode(1));
    },
    decode() {
      if (lua.top !== 1) lua.failArgument(1, "expected 1 argument");
      new JsonDecoder(lua, lua.checkString(1), settings()).pushDocument();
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
    null: null,
    _NAME: "cjson",
    _VERSION: "2.1.0",
  };
}

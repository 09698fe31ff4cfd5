/** The globals that scripts share. They are read-only, so that no script can affect another. */
import { globalsIndex, LuaType } from "./c-api.ts";
import type { Lua } from "./lua.ts";
import { StringBuilder } from "./string-builder.ts";

/** The last three would let a script change cached functions, or run code in another script's garbage collection. */
const removed = ["dofile", "loadfile", "print", "getfenv", "setfenv", "newproxy"];
const readOnly = "Attempt to modify a readonly table";
const unpackedMax = 8_000;

export function openStandardLibraries(lua: Lua): void {
  const { api } = lua;
  for (const open of [api.luaopen_base, api.luaopen_table, api.luaopen_string, api.luaopen_math]) {
    lua.pushFunction(() => open(lua.state));
    api.lua_call(lua.state, 0, 0);
  }
  lua.pushCopy(globalsIndex);
  for (const name of removed) {
    lua.push(undefined);
    lua.setField(name);
  }
  lua.pop();
  lua.define("_G", {
    loadstring: () => load(lua, lua.checkBytes(1), lua.string(2) || lua.string(1)),
    load: () => load(lua, readChunks(lua), lua.string(2) || "=(load)"),
  });
  lua.wrap("_G", "collectgarbage", (original) =>
    /^(stop|set)/.test(lua.string(1)) ? lua.push(0) : original(),
  );
  // Lua's own check can overflow.
  lua.wrap("_G", "unpack", (original) => {
    const [first, last] = [lua.checkNumber(2, 1), lua.checkNumber(3, 0)];
    return first < 2 ** 31 && last - first < unpackedMax
      ? original()
      : lua.fail("too many results to unpack");
  });
}

function load(lua: Lua, source: Buffer, name: string): number {
  if (lua.compile(source, name)) return 1;
  lua.push(undefined);
  lua.pushCopy(-2);
  return 2;
}

function readChunks(lua: Lua): Buffer {
  const { api, state } = lua;
  api.luaL_checktype(state, 1, LuaType.function);
  const source = new StringBuilder();
  for (let before = -1; source.length > before;) {
    before = source.length;
    lua.reserve();
    lua.pushCopy(1);
    api.lua_call(state, 0, 1);
    lua.state = state;
    source.addBytes(lua.bytes(-1));
    lua.pop();
  }
  return source.bytes;
}

/** Puts the globals and libraries behind empty proxy tables. Returns a reference to the real globals. */
export function freezeGlobals(lua: Lua, proxies: ReadOnlyTables): number {
  const { api, state } = lua;
  lua.pushCopy(globalsIndex);
  lua.forEach(() => {
    if (lua.type(-1) !== LuaType.table) return;
    lua.pushCopy(-2);
    lua.pushCopy(-2);
    proxies.protect();
    api.lua_rawset(state, globalsIndex);
  });
  // Valkey's name for the same table.
  lua.getField("redis");
  lua.setField("server");
  lua.pushTable();
  lua.pushFunction(() =>
    lua.fail(`Script attempted to access nonexistent global variable '${lua.string(2)}'`),
  );
  lua.setField("__index");
  api.lua_setmetatable(state, -2);
  lua.getField("_G");
  lua.replace(globalsIndex);
  const globals = lua.reference();

  // The metatable of strings leads to the real string library.
  lua.push("");
  api.lua_getmetatable(state, -1);
  lua.pushTable();
  lua.pushReference(globals);
  lua.getField("string");
  lua.replace(-2);
  lua.setField("__index");
  proxies.protect();
  lua.setField("__metatable");
  lua.pop(2);
  return globals;
}

export class ReadOnlyTables {
  readonly #lua: Lua;
  /** References to the real tables, by the address of their proxy. */
  readonly #targets = new Map<number, number>();

  /** Adapts the functions that bypass metatables. */
  constructor(lua: Lua) {
    this.#lua = lua;
    const target = (): number | undefined => this.#targets.get(lua.api.lua_topointer(lua.state, 1));
    const write = (original: () => number): number => {
      if (target() === undefined) return original();
      lua.push(readOnly);
      return lua.raise();
    };
    const read = (original: () => number): number => {
      const reference = target();
      if (reference !== undefined) {
        lua.pushReference(reference);
        lua.replace(1);
      }
      return original();
    };
    lua.wrap("_G", "rawset", write);
    lua.wrap("_G", "setmetatable", write);
    lua.wrap("table", "insert", write);
    lua.wrap("_G", "rawget", read);
    lua.wrap("_G", "next", read);
    lua.pushCopy(globalsIndex);
    lua.getField("next");
    const next = lua.reference();
    lua.pop();
    lua.wrap("_G", "pairs", (original) => {
      if (target() === undefined) return original();
      lua.pushReference(next);
      lua.pushCopy(1);
      return 2;
    });
  }

  /** Replaces the table on top with its proxy. */
  protect(): void {
    const lua = this.#lua;
    const target = lua.reference();
    lua.pushTable();
    this.#targets.set(lua.api.lua_topointer(lua.state, -1), target);
    lua.pushTable();
    lua.pushReference(target);
    lua.setField("__index");
    lua.pushFunction(() => lua.fail(readOnly));
    lua.setField("__newindex");
    lua.pushCopy(-2);
    lua.setField("__metatable");
    lua.api.lua_setmetatable(lua.state, -2);
  }
}

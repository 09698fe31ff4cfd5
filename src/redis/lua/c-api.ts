/** The exports of the Lua binary that are used here. See section 3 of the Lua 5.1 reference manual. */

export const LuaType = {
  none: -1,
  nil: 0,
  boolean: 1,
  lightUserdata: 2,
  number: 3,
  string: 4,
  table: 5,
  function: 6,
} as const;

export const registryIndex = -10_000;
export const globalsIndex = -10_002;
export const Status = { ok: 0, yielded: 1 } as const;

/** The size of `lua_Debug` and the offsets of its fields, with 32-bit pointers. */
export const DebugRecord = { sizeBytes: 100, source: 16, currentLine: 20 } as const;

/** The offsets of `lua_State.ci` and `CallInfo.nresults`, which the API doesn't expose. */
export const Offset = { callInfo: 20, wantedResults: 16 } as const;

/** Pointers, integers and doubles are all numbers. */
export type CFunction = (...args: number[]) => number;

type Stack = "gettop" | "settop" | "checkstack" | "pushvalue" | "insert" | "replace" | "type" | "typename";
type Read =
  "isnumber" | "isstring" | "objlen" | `to${"boolean" | "number" | "lstring" | "pointer" | "cfunction"}`;
type Push = `push${"nil" | "boolean" | "number" | "lstring" | "cclosure" | "lightuserdata"}`;
type Tables = "createtable" | "next" | `raw${"get" | "set"}${"" | "i"}` | `${"get" | "set"}metatable`;
type Control = "call" | "error" | "concat" | "newthread" | "resume" | "yield";
type Debug = "getstack" | "getinfo" | "getupvalue";
type Checks = "argerror" | "checktype" | "checknumber" | "checklstring" | "optnumber";
type Name =
  | `lua_${Stack | Read | Push | Tables | Control | Debug}`
  | `luaL_${Checks | "newstate" | "loadbuffer" | "where" | "ref" | "unref"}`
  | `luaopen_${"base" | "table" | "string" | "math"}`
  | "malloc"
  | "free"
  | "stackSave"
  | "stackRestore"
  | "setThrew"
  | "__wasm_call_ctors";

export interface FunctionTable {
  get(pointer: number): CFunction;
  grow(count: number, value: CFunction): number;
}

export interface CApi extends Readonly<Record<Name, CFunction>> {
  readonly memory: { readonly buffer: ArrayBuffer; grow(pages: number): number };
  readonly steps: { value: number };
  readonly outOfSteps: { value: number };
  readonly __indirect_function_table: FunctionTable;
}

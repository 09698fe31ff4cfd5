/** The stack of the running Lua thread. Strings have one character per byte, and table access ignores metatables. */
import { copyBytes, Span } from "../../storage/span.ts";
import { DebugRecord, globalsIndex, LuaType, Offset, registryIndex } from "./c-api.ts";
import { Cost, Instance, LimitExceeded } from "./instance.ts";

/** Takes its arguments from the stack, pushes its results and returns their number. */
export type HostFunction = () => number;
export type Library = Readonly<Record<string, HostFunction | string | number | null>>;

const scratchBytes = 16 * 1024;
const bytecodeMark = 0x1b;

export class Lua extends Instance {
  readonly mainState: number = this.api.luaL_newstate();
  /** The `lua_State` on which the methods act. */
  state: number = this.mainState;
  readonly #scratch = this.api.malloc(scratchBytes);
  readonly #names = new Map<string, number>();

  get top(): number {
    return this.api.lua_gettop(this.state);
  }

  set top(index: number) {
    this.api.lua_settop(this.state, index);
  }

  pop(count = 1): void {
    this.top = -count - 1;
  }

  /** Whether the running host function was called as a statement, so that Lua drops its results. */
  get discardsResults(): boolean {
    const callInfo = this.heap.readUInt32LE(this.state + Offset.callInfo);
    return this.heap.readInt32LE(callInfo + Offset.wantedResults) === 0;
  }

  /** Makes room for the few values that one level of a conversion needs. */
  reserve(): void {
    this.charge(Cost.value);
    if (this.api.lua_checkstack(this.state, 6) === 0) throw new LimitExceeded("stack");
  }

  type(index: number): number {
    return this.api.lua_type(this.state, index);
  }

  typeName(index: number): string {
    return this.#cString(this.api.lua_typename(this.state, this.type(index)));
  }

  boolean(index: number): boolean {
    return this.api.lua_toboolean(this.state, index) !== 0;
  }

  number(index: number): number {
    return this.api.lua_tonumber(this.state, index);
  }

  /** Converts a number in place. Values of other types are empty. */
  string(index: number): string {
    this.charge(Cost.hostCall);
    const from = this.api.lua_tolstring(this.state, index, this.#scratch);
    return this.heap.toString("latin1", from, from + this.#length(Cost.scannedByte));
  }

  /** As {@link string}. The result is a copy. */
  bytes(index: number): Buffer {
    const from = this.api.lua_tolstring(this.state, index, this.#scratch);
    const bytes = Buffer.allocUnsafe(this.#length(2 * Cost.copiedByte));
    copyBytes(this.heap, from, from + bytes.length, bytes, 0);
    return bytes;
  }

  /** As {@link string}, without a copy. The result is valid until Lua allocates memory. */
  view(index: number): Span {
    const from = this.api.lua_tolstring(this.state, index, this.#scratch);
    return new Span().of(this.heap, from, from + this.#length(0));
  }

  checkNumber(index: number, fallback?: number): number {
    const { api, state } = this;
    return fallback === undefined
      ? api.luaL_checknumber(state, index)
      : api.luaL_optnumber(state, index, fallback);
  }

  checkString(index: number): string {
    this.api.luaL_checklstring(this.state, index, 0);
    return this.string(index);
  }

  checkBytes(index: number): Buffer {
    this.api.luaL_checklstring(this.state, index, 0);
    return this.bytes(index);
  }

  /** Undefined is `nil`, and null is `cjson.null`. Returns 1, for host functions. */
  push(value: string | number | boolean | null | undefined): number {
    const { api, state } = this;
    if (typeof value === "number") api.lua_pushnumber(state, value);
    else if (typeof value === "string") this.#pushString(value);
    else if (typeof value === "boolean") api.lua_pushboolean(state, Number(value));
    else if (value === null) api.lua_pushlightuserdata(state, 0);
    else api.lua_pushnil(state);
    return 1;
  }

  pushBytes(bytes: Uint8Array, from = 0, to: number = bytes.length): number {
    const size = to - from;
    this.charge(size * Cost.copiedByte);
    const at = size <= scratchBytes ? this.#scratch : this.api.malloc(size);
    copyBytes(bytes, from, to, this.heap, at);
    this.api.lua_pushlstring(this.state, at, size);
    if (at !== this.#scratch) this.api.free(at);
    return 1;
  }

  #pushString(text: string): void {
    if (text.length > scratchBytes) this.pushBytes(Buffer.from(text, "latin1"));
    else {
      this.charge(text.length * Cost.copiedByte);
      this.api.lua_pushlstring(this.state, this.#scratch, this.heap.write(text, this.#scratch, "latin1"));
    }
  }

  /** For constants only: the string is never collected. */
  pushName(name: string): void {
    let reference = this.#names.get(name);
    if (reference === undefined) {
      this.push(name);
      reference = this.reference();
      this.#names.set(name, reference);
    }
    this.pushReference(reference);
  }

  pushCopy(index: number): void {
    this.api.lua_pushvalue(this.state, index);
  }

  pushTable(items = 0): void {
    this.api.lua_createtable(this.state, items, 0);
  }

  /** For setup only: the function is never collected. */
  pushFunction(host: HostFunction, upvalues = 0): void {
    const pointer = this.pointerTo((state) => {
      this.state = state;
      this.charge(Cost.hostCall);
      return host();
    });
    this.api.lua_pushcclosure(this.state, pointer, upvalues);
  }

  /** Pops a value into the stack position. */
  replace(index: number): void {
    this.api.lua_replace(this.state, index);
  }

  /** Pushes a field of the table on top, and returns its type. */
  getField(name: string): number {
    this.pushName(name);
    this.api.lua_rawget(this.state, -2);
    return this.type(-1);
  }

  getItem(i: number): number {
    this.api.lua_rawgeti(this.state, -1, i);
    return this.type(-1);
  }

  /** Pops a value into the table below it. */
  setField(name: string): void {
    this.pushName(name);
    this.api.lua_insert(this.state, -2);
    this.setPair();
  }

  setItem(i: number): void {
    this.api.lua_rawseti(this.state, -2, i);
  }

  /** Pops a key and a value into the table below them. */
  setPair(): void {
    this.api.lua_rawset(this.state, -3);
  }

  /** Visits the table on top, with each key at -2 and its value at -1. Returns the number of pairs. */
  forEach(visit?: () => void): number {
    let count = 0;
    for (this.push(undefined); this.api.lua_next(this.state, -2) !== 0; this.pop()) {
      this.charge(Cost.hostCall);
      visit?.();
      count++;
    }
    return count;
  }

  /**
   * Counts the pairs of the table on top. `last` is the highest key, or NaN unless all keys are positive
   * integers. With `stopsEarly`, counting stops at the first other key.
   */
  shape(stopsEarly = false): { count: number; last: number } {
    let [count, last] = [0, 0];
    for (this.push(undefined); this.api.lua_next(this.state, -2) !== 0; this.pop()) {
      this.charge(Cost.hostCall);
      const key = this.type(-2) === LuaType.number ? this.number(-2) : 0;
      last = Number.isInteger(key) && key > 0 ? Math.max(last, key) : Number.NaN;
      count++;
      if (!stopsEarly || !Number.isNaN(last)) continue;
      this.pop(2);
      break;
    }
    return { count, last };
  }

  /** Pops a value into the registry. */
  reference(): number {
    return this.api.luaL_ref(this.state, registryIndex);
  }

  pushReference(reference: number): void {
    this.api.lua_rawgeti(this.state, registryIndex, reference);
  }

  release(reference: number): void {
    this.api.luaL_unref(this.mainState, registryIndex, reference);
  }

  /** Adds the members to a global table, which is created if necessary. */
  define(library: string, members: Library): void {
    this.pushCopy(globalsIndex);
    if (this.getField(library) === LuaType.nil) {
      this.pop();
      this.pushTable();
    }
    for (const [name, member] of Object.entries(members)) {
      if (typeof member === "function") this.pushFunction(member);
      else this.push(member);
      this.setField(name);
    }
    this.setField(library);
    this.pop();
  }

  /** Wraps a built-in function. The original runs in the wrapper's call frame, so its error messages don't change. */
  wrap(library: string, name: string, wrapper: (original: HostFunction) => number): void {
    this.pushCopy(globalsIndex);
    this.getField(library);
    this.getField(name);
    const builtIn = this.functionAt(this.api.lua_tocfunction(this.state, -1));
    const original = (): number => {
      const { state } = this;
      const results = builtIn(state);
      this.state = state;
      return results;
    };
    this.pushFunction(() => wrapper(original), this.api.lua_getupvalue(this.state, -1, 1) === 0 ? 0 : 1);
    this.replace(-2);
    this.setField(name);
    this.pop(2);
  }

  /** Pushes the function, or returns false and pushes a message. */
  compile(source: Buffer, name: string): boolean {
    // The name stays on the stack, because the parser doesn't protect it from the collector.
    const namePointer = this.#pushCString(name.split("\0", 1)[0]!);
    // Bytecode isn't verified. After a space it is a syntax error.
    const text = source[0] === bytecodeMark ? Buffer.of(0x20, bytecodeMark) : source;
    this.pushBytes(text);
    const { api, state } = this;
    const status = api.luaL_loadbuffer(state, api.lua_tolstring(state, -1, 0), text.length, namePointer);
    this.replace(-3);
    this.pop();
    return status === 0;
  }

  /** `source:line` of the innermost Lua function. */
  position(): string | undefined {
    const { api, state } = this;
    const fields = this.#scratch + DebugRecord.sizeBytes;
    this.heap.write("Sl\0", fields);
    for (let level = 0; api.lua_getstack(state, level, this.#scratch) !== 0; level++) {
      api.lua_getinfo(state, fields, this.#scratch);
      const line = this.heap.readInt32LE(this.#scratch + DebugRecord.currentLine);
      if (line > 0)
        return `${this.#cString(this.heap.readUInt32LE(this.#scratch + DebugRecord.source))}:${line}`;
    }
    return undefined;
  }

  /** Raises the value on top as a Lua error. */
  raise(): never {
    return this.api.lua_error(this.state) as never;
  }

  fail(message: string): never {
    this.api.luaL_where(this.state, 1);
    this.push(message);
    this.api.lua_concat(this.state, 2);
    this.raise();
  }

  failArgument(index: number, message: string): never {
    return this.api.luaL_argerror(this.state, index, this.#pushCString(message)) as never;
  }

  #length(costPerByte: number): number {
    const length = this.heap.readUInt32LE(this.#scratch);
    this.charge(length * costPerByte);
    return length;
  }

  #pushCString(text: string): number {
    this.push(text);
    return this.api.lua_tolstring(this.state, -1, 0);
  }

  #cString(pointer: number): string {
    return this.heap.toString("latin1", pointer, this.heap.indexOf(0, pointer));
  }
}

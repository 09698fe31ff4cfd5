/** The `cmsgpack` library: MessagePack without the binary and extension types, as in Redis. */
import { LuaType } from "./c-api.ts";
import { Cost } from "./instance.ts";
import type { Library, Lua } from "./lua.ts";
import { StringBuilder } from "./string-builder.ts";

/** Deeper tables are encoded as nil, which also ends cycles. */
const depthMax = 16;
/** Where a type has several widths, this is the narrowest, and each following tag doubles it. */
const Tag = {
  fixMap: 0x80,
  fixArray: 0x90,
  fixString: 0xa0,
  nil: 0xc0,
  false: 0xc2,
  true: 0xc3,
  float: 0xca,
  double: 0xcb,
  uint8: 0xcc,
  int8: 0xd0,
  fixExtension: 0xd4,
  string8: 0xd9,
  array16: 0xdc,
  map16: 0xde,
  negative: 0xe0,
} as const;
const byte = String.fromCharCode;
const scratch = Buffer.alloc(8);

export function cmsgpackLibrary(lua: Lua): Library {
  return {
    pack() {
      const count = lua.top;
      if (count === 0) lua.failArgument(0, "MessagePack pack needs input.");
      const out = new StringBuilder();
      for (let i = 1; i <= count; i++) encode(lua, out, i, 0);
      return lua.pushBytes(out.bytes);
    },
    unpack: () => unpack(lua, 0, 0),
    unpack_one: () => unpack(lua, 1, lua.checkNumber(2, 0) | 0),
    unpack_limit: () => unpack(lua, lua.checkNumber(2) | 0, lua.checkNumber(3, 0) | 0),
  };
}

function encode(lua: Lua, out: StringBuilder, index: number, depth: number): void {
  lua.reserve();
  const type = lua.type(index);
  if (type === LuaType.boolean) out.add(byte(lua.boolean(index) ? Tag.true : Tag.false));
  else if (type === LuaType.number) out.add(encodeNumber(lua.number(index)));
  else if (type === LuaType.string) {
    const text = lua.string(index);
    out.add(text.length < 32 ? byte(Tag.fixString + text.length) : tagged(Tag.string8, 1, text.length));
    out.add(text);
  } else if (type === LuaType.table && depth < depthMax) {
    lua.pushCopy(index);
    encodeTable(lua, out, depth + 1);
    lua.pop();
  } else out.add(byte(Tag.nil));
}

/** Encodes the table on top of the stack. `depth` is the nesting depth of its items. */
function encodeTable(lua: Lua, out: StringBuilder, depth: number): void {
  const { count, last } = lua.shape();
  const [short, long] = count === last ? [Tag.fixArray, Tag.array16] : [Tag.fixMap, Tag.map16];
  out.add(count < 16 ? byte(short + count) : tagged(long, 2, count));
  if (count === last) {
    for (let i = 1; i <= count; i++) {
      lua.getItem(i);
      encode(lua, out, -1, depth);
      lua.pop();
    }
  } else {
    lua.forEach(() => {
      encode(lua, out, -2, depth);
      encode(lua, out, -1, depth);
    });
  }
}

function encodeNumber(value: number): string {
  if (Number.isInteger(value) && value >= -(2 ** 63) && value < 2 ** 63)
    return value >= -32 && value < 128
      ? byte(value & 0xff)
      : tagged(value < 0 ? Tag.int8 : Tag.uint8, 1, value);
  if (Math.fround(value) === value)
    return byte(Tag.float) + scratch.toString("latin1", 0, scratch.writeFloatBE(value));
  return byte(Tag.double) + scratch.toString("latin1", 0, scratch.writeDoubleBE(value));
}

/** The integer in the narrowest width that holds it. */
function tagged(tag: number, size: number, value: number): string {
  if (value >= 256 ** size || value < -(256 ** size) / 2) return tagged(tag + 1, 2 * size, value);
  scratch.writeBigInt64BE(BigInt(value));
  return byte(tag) + scratch.toString("latin1", 8 - size);
}

/** With a limit or an offset, the first result is the next offset, or -1 at the end. */
function unpack(lua: Lua, limit: number, offset: number): number {
  const data = lua.checkBytes(1);
  if (offset < 0 || limit < 0)
    lua.fail(`Invalid request to unpack with offset of ${offset} and limit of ${data.length}.`);
  if (offset > data.length) lua.fail(`Start offset ${offset} greater than input length ${data.length}.`);
  const isWhole = limit === 0 && offset === 0;
  const decoder = new Decoder(lua, data, offset);
  lua.top = 1;
  while (decoder.offset < data.length && (isWhole || lua.top <= limit)) decoder.pushValue();
  if (isWhole) return lua.top - 1;
  lua.push(decoder.offset === data.length ? -1 : decoder.offset);
  lua.replace(1);
  return lua.top;
}

class Decoder {
  offset: number;
  readonly #lua: Lua;
  readonly #data: Buffer;

  constructor(lua: Lua, data: Buffer, offset: number) {
    this.#lua = lua;
    this.#data = data;
    this.offset = offset;
    lua.charge(Cost.value);
  }

  pushValue(): void {
    const lua = this.#lua;
    lua.reserve();
    const tag = this.#unsigned(1);
    if (tag < Tag.fixMap) lua.push(tag);
    else if (tag < Tag.fixArray) this.#pushMap(tag - Tag.fixMap);
    else if (tag < Tag.fixString) this.#pushArray(tag - Tag.fixArray);
    else if (tag < Tag.nil) this.#pushString(tag - Tag.fixString);
    else if (tag >= Tag.negative) lua.push(tag - 256);
    else if (tag >= Tag.map16) this.#pushMap(this.#unsigned(2 << (tag - Tag.map16)));
    else if (tag >= Tag.array16) this.#pushArray(this.#unsigned(2 << (tag - Tag.array16)));
    else if (tag >= Tag.string8) this.#pushString(this.#unsigned(1 << (tag - Tag.string8)));
    else lua.push(this.#scalar(tag));
  }

  #scalar(tag: number): number | boolean | undefined {
    const data = this.#data;
    if (tag === Tag.nil) return undefined;
    if (tag === Tag.false || tag === Tag.true) return tag === Tag.true;
    if (tag === Tag.float) return data.readFloatBE(this.#take(4));
    if (tag === Tag.double) return data.readDoubleBE(this.#take(8));
    if (tag < Tag.uint8 || tag >= Tag.fixExtension) this.#lua.fail("Bad data format in input.");
    const size = 1 << (tag & 3);
    // Redis reads unsigned 64-bit integers as signed too.
    if (size === 8) return Number(data.readBigInt64BE(this.#take(8)));
    return tag < Tag.int8 ? this.#unsigned(size) : data.readIntBE(this.#take(size), size);
  }

  #pushString(size: number): void {
    this.#lua.pushBytes(this.#data, this.#take(size), this.offset);
  }

  #pushArray(count: number): void {
    this.#lua.pushTable();
    for (let i = 1; i <= count; i++) {
      this.pushValue();
      this.#lua.setItem(i);
    }
  }

  #pushMap(count: number): void {
    this.#lua.pushTable();
    for (let i = 0; i < count; i++) {
      this.pushValue();
      this.pushValue();
      this.#lua.setPair();
    }
  }

  #unsigned(size: number): number {
    return this.#data.readUIntBE(this.#take(size), size);
  }

  /** Returns the offset of the bytes. */
  #take(size: number): number {
    this.offset += size;
    if (this.offset > this.#data.length) this.#lua.fail("Missing bytes in input.");
    return this.offset - size;
  }
}

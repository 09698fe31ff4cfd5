/** The `struct` library, with the type sizes of a 64-bit little-endian machine. */
import { Cost } from "./instance.ts";
import { toUint64 } from "./integers.ts";
import type { Library, Lua } from "./lua.ts";
import { StringBuilder } from "./string-builder.ts";

const sizes: Readonly<Record<string, number>> = {
  b: 1,
  B: 1,
  h: 2,
  H: 2,
  i: 4,
  I: 4,
  l: 8,
  L: 8,
  T: 8,
  f: 4,
  d: 8,
  x: 1,
  c: 1,
  s: 0,
};
const integerBytesMax = 32;

interface Field {
  readonly type: string;
  /** 0: it depends on the data. */
  readonly size: number;
  readonly alignment: number;
  readonly isBigEndian: boolean;
}

export function structLibrary(lua: Lua): Library {
  return { pack: () => pack(lua), unpack: () => unpack(lua), size: () => size(lua) };
}

function* fieldsOf(lua: Lua): Generator<Field> {
  let isBigEndian = false;
  let alignmentMax = 1;
  lua.charge(4 * Cost.value);
  for (const [option] of lua.checkString(1).matchAll(/[iIc!]\d+|./gs)) {
    lua.charge(4 * Cost.value);
    const type = option[0]!;
    const size = option.length > 1 ? Number(option.slice(1)) : (sizes[type] ?? 8);
    if (size >= 2 ** 31) lua.fail("integral size overflow");
    if (type === "<" || type === ">") isBigEndian = type === ">";
    else if (type === "!") {
      if (!Number.isInteger(Math.log2(size))) lua.fail(`alignment ${size} is not a power of 2`);
      alignmentMax = size;
    } else if (type in sizes) {
      if (type !== "c" && size > integerBytesMax)
        lua.fail(`integral size ${size} is larger than limit of ${integerBytesMax}`);
      yield { type, size, isBigEndian, alignment: type === "c" ? 1 : Math.min(size || 1, alignmentMax) };
    } else if (type !== " ") lua.failArgument(1, `invalid format option '${type}'`);
  }
}

function paddingAt(offset: number, { alignment }: Field): number {
  const mask = alignment - 1;
  return (alignment - (offset & mask)) & mask;
}

function pack(lua: Lua): number {
  const out = new StringBuilder();
  let index = 2;
  // Redis reports a missing argument as nil.
  lua.push(undefined);
  for (const field of fieldsOf(lua)) {
    out.add("\0".repeat(paddingAt(out.length, field)));
    if (field.type === "x") out.add("\0");
    else if (field.type === "s") out.add(`${lua.checkString(index++)}\0`);
    else if (field.type === "c") {
      const text = lua.checkString(index++);
      if (text.length < field.size) lua.failArgument(index, "string too short");
      out.add(text.slice(0, field.size || text.length));
    } else out.add(encodeNumber(lua.checkNumber(index++), field));
  }
  return lua.pushBytes(out.bytes);
}

function encodeNumber(value: number, { type, size, isBigEndian }: Field): string {
  const bytes = Buffer.allocUnsafe(integerBytesMax).fill(0);
  if (type === "f") bytes.writeFloatLE(value);
  else if (type === "d") bytes.writeDoubleLE(value);
  else bytes.writeBigUInt64LE(toUint64(value));
  if (isBigEndian) bytes.subarray(0, size).reverse();
  return bytes.toString("latin1", 0, size);
}

function decodeNumber(encoded: Buffer, { type, size, isBigEndian }: Field): number {
  const bytes = Buffer.concat([encoded], integerBytesMax);
  if (isBigEndian) bytes.subarray(0, size).reverse();
  if (type === "f") return bytes.readFloatLE();
  if (type === "d") return bytes.readDoubleLE();
  const value = bytes.readBigUInt64LE();
  return Number("bhil".includes(type) ? BigInt.asIntN(Math.min(8 * size, 64), value) : value);
}

function unpack(lua: Lua): number {
  const data = lua.checkBytes(2);
  let offset = Math.trunc(lua.checkNumber(3, 1)) - 1;
  if (offset === -1) lua.failArgument(3, "offset must be 1 or greater");
  const base = lua.top;
  const take = (size: number): Buffer => {
    if (!(offset >= 0 && size >= 0 && offset + size <= data.length))
      lua.failArgument(2, "data string too short");
    offset += size;
    return data.subarray(offset - size, offset);
  };
  for (const field of fieldsOf(lua)) {
    lua.reserve();
    offset += paddingAt(offset, field);
    const bytes = take(field.size);
    if (field.type === "s") {
      const end = data.indexOf(0, offset);
      if (end === -1) lua.fail("unfinished string in data");
      lua.pushBytes(data, offset, end);
      offset = end + 1;
    } else if (field.type === "c" && field.size === 0) {
      if (lua.top === base || lua.api.lua_isnumber(lua.state, -1) === 0)
        lua.fail("format 'c0' needs a previous size");
      lua.pushBytes(take(Math.trunc(lua.number(-1))));
      lua.replace(-2);
    } else if (field.type === "c") lua.pushBytes(bytes);
    else if (field.type !== "x") lua.push(decodeNumber(bytes, field));
  }
  lua.push(offset + 1);
  return lua.top - base;
}

function size(lua: Lua): number {
  let total = 0;
  for (const field of fieldsOf(lua)) {
    if (field.type === "s") lua.failArgument(1, "option 's' has no fixed size");
    if (field.type === "c" && field.size === 0) lua.failArgument(1, "option 'c0' has no fixed size");
    total += paddingAt(total, field) + field.size;
  }
  return lua.push(total);
}

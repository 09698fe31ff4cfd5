/** C's `long` has 32 bits in WebAssembly and 64 in Redis. This corrects the standard functions that depend on it. */
import { Cost } from "./instance.ts";
import type { Lua } from "./lua.ts";

const conversion = /%([-+ #0]{0,5})(\d{0,2})(?:\.(\d{0,2}))?(.)/gs;
const radixes: Readonly<Record<string, number>> = { d: 10, i: 10, u: 10, o: 8, x: 16, X: 16 };
const int32Max = 2 ** 31 - 1;

/** A C cast on x86-64, where values out of range become the minimum. */
export function toInt64(value: number): bigint {
  return Math.abs(value) < 2 ** 63 ? BigInt(Math.trunc(value)) : -(2n ** 63n);
}

export function toUint64(value: number): bigint {
  if (value >= 2 ** 64) return 0n;
  return value >= 0 ? BigInt(Math.trunc(value)) : BigInt.asUintN(64, toInt64(value));
}

export function widenIntegers(lua: Lua): void {
  lua.wrap("string", "format", (original) => {
    formatLargeIntegers(lua);
    return original();
  });
  lua.wrap("_G", "tonumber", (original) => {
    const radix = lua.top < 2 ? 10 : Math.trunc(lua.checkNumber(2, 10));
    original();
    if (radix === 10 || !lua.boolean(-1)) return 1;
    const value = Number.parseInt(lua.string(1), radix);
    return lua.push(Math.abs(value) >= 2 ** 64 ? 2 ** 64 : value < 0 ? 2 ** 64 + value : Math.abs(value));
  });
  for (const name of ["sub", "byte", "find", "match"]) {
    const positions = name === "sub" || name === "byte" ? [2, 3] : [3];
    lua.wrap("string", name, (original) => {
      for (const index of positions) {
        const position = lua.number(index);
        if (!(position > int32Max && position < 2 ** 63)) continue;
        lua.push(int32Max);
        lua.replace(index);
      }
      return original();
    });
  }
}

/** Replaces integer arguments that are negative or exceed 32 bits with their text, and their conversions with `%s`. */
function formatLargeIntegers(lua: Lua): void {
  let index = 1;
  const rewrite = (
    whole: string,
    flags: string,
    width: string,
    precision: string | undefined,
    type: string,
  ) => {
    lua.charge(2 * Cost.value);
    if (type !== "%") index++;
    const value = type in radixes ? lua.number(index) : 0;
    if (value >= 0 && value <= int32Max) return whole;
    lua.charge(4 * Cost.value);
    const isSigned = type === "d" || type === "i";
    const integer = isSigned ? toInt64(value) : toUint64(value);
    const digits = (integer < 0n ? -integer : integer).toString(radixes[type]);
    const prefix = isSigned ? signOf(integer, flags) : radixPrefixOf(type, flags);
    const isPadded = flags.includes("0") && !flags.includes("-");
    const text =
      prefix + digits.padStart(Number(precision ?? (isPadded ? Number(width) - prefix.length : 0)), "0");
    lua.push(type === "X" ? text.toUpperCase() : text);
    lua.replace(index);
    return `%${flags.includes("-") ? "-" : ""}${width}s`;
  };
  const format = lua.checkString(1);
  lua.charge(8 * format.length * Cost.scannedByte);
  lua.push(format.replace(conversion, rewrite));
  lua.replace(1);
}

function signOf(integer: bigint, flags: string): string {
  return integer < 0n ? "-" : (["+", " "].find((sign) => flags.includes(sign)) ?? "");
}

function radixPrefixOf(type: string, flags: string): string {
  if (!flags.includes("#") || type === "u") return "";
  return type === "o" ? "0" : "0x";
}

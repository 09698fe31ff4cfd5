/** The `bit` library, with the interface of LuaBitOp. */
import { Cost } from "./instance.ts";
import type { Library, Lua } from "./lua.ts";

/** Adding it rounds a double to an integer, with ties to even, and leaves that in the low 32 bits. */
const rounder = 2 ** 52 + 2 ** 51;

export function bitLibrary(lua: Lua): Library {
  const view = new DataView(new ArrayBuffer(8));
  const argument = (index: number): number => {
    view.setFloat64(0, lua.checkNumber(index) + rounder);
    return view.getInt32(4);
  };
  const unary = (apply: (a: number) => number) => () => lua.push(apply(argument(1)));
  const shift = (apply: (a: number, bits: number) => number) => () =>
    lua.push(apply(argument(1), argument(2)) | 0);
  const fold = (apply: (a: number, b: number) => number) => () => {
    lua.charge(lua.top * 8);
    let result = argument(1);
    for (let i = lua.top; i > 1; i--) result = apply(result, argument(i));
    return lua.push(result);
  };
  return {
    tobit: unary((a) => a),
    bnot: unary((a) => ~a),
    bswap: unary((a) => (a << 24) | ((a & 0xff00) << 8) | ((a >>> 8) & 0xff00) | (a >>> 24)),
    band: fold((a, b) => a & b),
    bor: fold((a, b) => a | b),
    bxor: fold((a, b) => a ^ b),
    lshift: shift((a, bits) => a << bits),
    rshift: shift((a, bits) => a >>> bits),
    arshift: shift((a, bits) => a >> bits),
    rol: shift((a, bits) => (a << bits) | (a >>> -bits)),
    ror: shift((a, bits) => (a >>> bits) | (a << -bits)),
    tohex() {
      lua.charge(2 * Cost.value);
      const all = (argument(1) >>> 0).toString(16).padStart(8, "0");
      const count = lua.top < 2 ? 8 : argument(2);
      const digits = all.slice(Math.max(8 - Math.abs(count), 0));
      return lua.push(count < 0 ? digits.toUpperCase() : digits);
    },
  };
}

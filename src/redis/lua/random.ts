/** `math.random` on POSIX's `lrand48`, so that a seed gives the same numbers as in Redis. */
import { Cost } from "./instance.ts";
import { toInt64 } from "./integers.ts";
import type { Library, Lua } from "./lua.ts";

const outputMax = 2 ** 31 - 1;

/** `generator` returns the 48-bit state of the running script. */
export function randomLibrary(lua: Lua, generator: () => { randomState: number }): Library {
  const integer = (index: number): number => Number(BigInt.asIntN(32, toInt64(lua.checkNumber(index))));
  return {
    random() {
      lua.charge(Cost.value);
      const state = BigInt.asUintN(48, BigInt(generator().randomState) * 0x5deece66dn + 11n);
      generator().randomState = Number(state);
      const fraction = (Number(state >> 17n) % outputMax) / outputMax;
      const count = lua.top;
      if (count === 0) return lua.push(fraction);
      if (count > 2) lua.fail("wrong number of arguments");
      const [low, high] = [count === 1 ? 1 : integer(1), integer(count)];
      if (low > high) lua.failArgument(count, "interval is empty");
      return lua.push(low + Math.floor(fraction * (high - low + 1)));
    },
    randomseed() {
      generator().randomState = (integer(1) >>> 0) * 2 ** 16 + 0x330e;
      return 0;
    },
  };
}

/** The Lua binary, compiled on first use. Threads share it, and with it the code that V8 has optimized. */
import { luaBinary } from "#lua-binary";
import { compileModule, type LuaModule } from "./instance.ts";

/** False with `node --jitless`. */
export const hasWebAssembly: boolean = "WebAssembly" in globalThis;

let compiled: LuaModule | undefined;

export function luaModule(): LuaModule {
  compiled ??= compileModule(luaBinary());
  return compiled;
}

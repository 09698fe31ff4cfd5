/** Lua 5.1 as a WebAssembly module, which traps when its exported global `steps` falls below `stepsFloor`. */
export function luaBinary(): Uint8Array;

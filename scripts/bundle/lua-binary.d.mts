/** Lua 5.1 as a WebAssembly module, which calls the function at `outOfSteps` in its table when `steps` falls below zero. */
export function luaBinary(): Uint8Array;

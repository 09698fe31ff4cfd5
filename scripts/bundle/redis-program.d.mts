import type { Chunks } from "./node-program.mjs";

/** The chunks that add the Redis server to `#node-program`. */
export function redisProgram(): Chunks;

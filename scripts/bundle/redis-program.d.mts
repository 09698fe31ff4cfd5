/** The text of the argument that adds the Redis server to `#node-program`. */
export function redisProgram(): string;

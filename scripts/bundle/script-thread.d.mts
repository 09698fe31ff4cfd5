/** `src/redis/scripting/runners/thread-program.ts` with its imports, as the text of a CommonJS script. */
export function threadProgram(): Promise<string>;

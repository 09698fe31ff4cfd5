/** `src/library/thread/program.ts` with its imports, as the text of a CommonJS script. */
export function nodeProgram(): string;

/** The text of a function that returns the exports of `src/library/thread/node/program.ts`. It may be given `#redis-program`. */
export function nodeProgram(): string;

/** The text of a CommonJS script. In the package, it also has its position there. */
export interface ThreadProgram {
  readonly code: string;
  readonly filename?: string;
  readonly lineOffset?: number;
}

/** `src/redis/scripting/runners/thread-program.ts` with its imports. */
export function threadProgram(): Promise<ThreadProgram>;

/** CommonJS modules as text, by name, each with its position in the package. */
export type Chunks = Readonly<
  Record<string, { readonly code: string; readonly filename: string; readonly lineOffset: number }>
>;

export interface Program {
  /**
   * The text of a function that takes the chunks, by default `workerData.chunks`, and returns the exports of
   * `src/library/thread/node/program.ts`.
   */
  readonly loader: string;
  readonly chunks: Chunks;
}

export function nodeProgram(): Program;

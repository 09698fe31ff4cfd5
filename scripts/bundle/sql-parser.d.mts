/** PostgreSQL's parser as a WebAssembly binary, compressed with Brotli and encoded as base64. */
export function parserProgram(): { binary: string };

/** Emscripten's loader. Given `compiledWasm`, it adds an instance's exports to `options` before it returns. */
export function instantiate(options: {
  compiledWasm: object;
  print(): void;
  printErr(): void;
}): Promise<unknown>;

/** PostgreSQL's own parser, compiled to WebAssembly by `libpg-query`. */
import { brotliDecompressSync } from "node:zlib";
import type { ParseResult } from "@pgsql/types";
import { instantiate, parserProgram } from "#sql-parser";

/** TypeScript declares `WebAssembly` only for browsers. */
declare const WebAssembly: { compile(binary: Uint8Array): Promise<object> };

/** Returns undefined for a syntax error or any failure of the parser. Locations in the tree count UTF-8 bytes. */
export type Parse = (sql: string) => ParseResult | undefined;

/** The C API. The views of the memory are replaced whenever it grows. */
interface Instance {
  readonly HEAPU8: Uint8Array;
  readonly HEAPU32: Uint32Array;
  UTF8ToString(pointer: number): string;
  _malloc(sizeBytes: number): number;
  _free(pointer: number): void;
  _wasm_parse_query_raw(sql: number): number;
  _wasm_free_parse_result(result: number): void;
}

/** A larger instance is discarded, because its memory never shrinks. It starts at 40 MiB, mostly untouched stack. */
const retainedBytesMax = 48 * 1024 * 1024;

/** Rejects if WebAssembly is unavailable, as with `node --jitless`, or its memory can't be reserved. */
export async function loadParser(): Promise<Parse> {
  // The binary fits in one chunk. Many small ones would be copied, and stay resident after they are freed.
  const compiled = await WebAssembly.compile(
    brotliDecompressSync(Buffer.from(parserProgram().binary, "base64"), { chunkSize: 2 * 1024 * 1024 }),
  );
  let instance: Instance | undefined = createInstance(compiled);
  return (sql) => {
    // The parser would ignore the text after a NUL.
    if (sql.includes("\0")) return undefined;
    const { exitCode } = process;
    try {
      instance ??= createInstance(compiled);
      const tree = parseWith(instance, sql);
      if (instance.HEAPU8.length > retainedBytesMax) instance = undefined;
      return tree;
    } catch {
      // A stack overflow or an abort skips the C code's cleanup, and Emscripten's `exit` sets the exit code.
      instance = undefined;
      process.exitCode = exitCode;
      return undefined;
    }
  };
}

function createInstance(compiledWasm: object): Instance {
  const options = { compiledWasm, print() {}, printErr() {} };
  instantiate(options).catch(() => {});
  if ("initError" in options) throw options.initError;
  return options as typeof options & Instance;
}

function parseWith(instance: Instance, sql: string): ParseResult | undefined {
  const {
    _malloc: malloc,
    _free: free,
    _wasm_parse_query_raw: parse,
    _wasm_free_parse_result: freeResult,
  } = instance;
  const bytes = Buffer.from(`${sql}\0`);
  const input = malloc(bytes.length);
  if (input === 0) return undefined;
  instance.HEAPU8.set(bytes, input);
  const result = parse(input);
  free(input);
  if (result === 0) return undefined;
  // The fields of a `PgQueryParseResult`.
  const [json, , error] = instance.HEAPU32.subarray(result / 4);
  const tree = json && !error ? JSON.parse(instance.UTF8ToString(json)) : undefined;
  freeResult(result);
  return tree;
}

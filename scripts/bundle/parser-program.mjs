/** The binary of PostgreSQL's parser. The package contains only this module's result. */
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { brotliCompressSync, constants } from "node:zlib";

export function parserProgram() {
  const binary = readFileSync(createRequire(import.meta.url).resolve("libpg-query/wasm/libpg-query.wasm"));
  // The highest quality would save 50 kB and add 3 s to each build.
  const params = { [constants.BROTLI_PARAM_QUALITY]: 5 };
  return { binary: brotliCompressSync(binary, { params }).toString("base64") };
}

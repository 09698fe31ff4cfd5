/** The binary of PostgreSQL's parser. The package contains only this module's result. */
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { brotliCompressSync, constants } from "node:zlib";
import { splitLargeFunctions } from "./split-functions.mjs";

const require = createRequire(import.meta.url);

export function parserProgram() {
  const binary = splitLargeFunctions(readFileSync(require.resolve("libpg-query/wasm/libpg-query.wasm")));
  if (!WebAssembly.validate(binary)) throw new Error("The SQL parser's functions could not be split");
  // The highest quality would save 50 kB and add 3 s to each build.
  const params = { [constants.BROTLI_PARAM_QUALITY]: 5 };
  return { binary: brotliCompressSync(binary, { params }).toString("base64") };
}

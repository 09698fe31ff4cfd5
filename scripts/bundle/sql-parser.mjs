/**
 * The sources import this module as `#sql-parser`. It bypasses the entry point of `libpg-query`, which reads the binary
 * from a file as soon as it is imported, and prints an error if an application's bundle lacks that file.
 */
export { default as instantiate } from "libpg-query/wasm/libpg-query.js";
export { parserProgram } from "./parser-program.mjs";

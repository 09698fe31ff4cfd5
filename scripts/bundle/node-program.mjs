// @ts-check
/**
 * Bundles the program of a node's thread into one script. A file next to the package's code would be missing from an
 * application's bundle.
 *
 * The sources import this module as `#node-program`. The bundle contains only its result.
 */
import { execFileSync } from "node:child_process";
import { fileURLToPath } from "node:url";
import { brotliCompressSync, constants } from "node:zlib";
import { commonJsScope } from "./function-scope.mjs";
import { commonPlugins, startupPlugins } from "./plugins.mjs";

const thisFile = fileURLToPath(import.meta.url);
const entry = "program.cjs";

/** @type {string | undefined} */
let program;

/** For the unbundled sources. It must be synchronous, and the bundler isn't. */
export function nodeProgram() {
  program ??= execFileSync(process.execPath, [thisFile], { encoding: "utf8", maxBuffer: 2 ** 26 });
  return program;
}

/**
 * Runs in the thread. The chunks are compressed, because every process that imports the package would otherwise scan a
 * megabyte of text. A store's client is unpacked only if it is used.
 *
 * @param {Record<string, string>} chunks
 * @param {string} main
 */
function load(chunks, main) {
  const { compileFunction } = process.getBuiltinModule("node:vm");
  const { brotliDecompressSync } = process.getBuiltinModule("node:zlib");
  const modules = new Map();
  const requireChunk = (/** @type {string} */ path) => {
    const name = path.replace("./", "");
    if (!modules.has(name)) {
      const module = { exports: {} };
      modules.set(name, module);
      const code = brotliDecompressSync(Buffer.from(chunks[name], "base64")).toString("latin1");
      compileFunction(code, ["module", "require"], { filename: `ringcache-thread/${name}` })(
        module,
        requireChunk,
      );
    }
    return modules.get(name).exports;
  };
  requireChunk(main);
}

/** @param {number} quality Of Brotli: 11 takes seconds. */
export async function buildNodeProgram(quality) {
  const { build } = await import("rolldown");
  const { output } = await build({
    input: fileURLToPath(new URL("../../src/library/thread/program.ts", import.meta.url)),
    platform: "node",
    write: false,
    checks: { pluginTimings: false },
    experimental: { attachDebugInfo: "none" },
    preserveEntrySignatures: "allow-extension",
    // The tracer is on the application's thread.
    external: "@opentelemetry/api",
    plugins: [...commonPlugins, ...startupPlugins, commonJsScope],
    output: { format: "esm", comments: false, entryFileNames: entry, chunkFileNames: "[name].cjs" },
  });
  const params = { [constants.BROTLI_PARAM_QUALITY]: quality };
  const chunks = output.map((chunk) => [
    chunk.fileName,
    brotliCompressSync(chunk.code, { params }).toString("base64"),
  ]);
  return `(${load})(${JSON.stringify(Object.fromEntries(chunks))}, "${entry}");`;
}

if (process.argv[1] === thisFile) process.stdout.write(await buildNodeProgram(1));

// @ts-check
/**
 * Bundles the program of a node's thread into one script. A file next to the package's code would be missing from an
 * application's bundle.
 *
 * The sources import this module as `#node-program`. The bundle contains only its result. The Redis server's chunk is
 * kept apart, as `#redis-program`, so that only applications that use it load it.
 */
import { execFileSync } from "node:child_process";
import { fileURLToPath } from "node:url";
import { brotliCompressSync, constants } from "node:zlib";
import { embeddedLua, embeddedThread } from "./embedded-scripting.mjs";
import { commonJsScope } from "./function-scope.mjs";
import { commonPlugins, startupPlugins } from "./plugins.mjs";

const thisFile = fileURLToPath(import.meta.url);
const entry = "program.cjs";
const redisChunk = "redis-endpoint.cjs";

/** @typedef {{ node: string, redis: string }} Programs */

/** @type {Programs | undefined} */
let programs;

/**
 * For the unbundled sources. It must be synchronous, and the bundler isn't.
 *
 * @returns {Programs}
 */
export function builtPrograms() {
  programs ??= JSON.parse(
    execFileSync(process.execPath, [thisFile], { encoding: "utf8", maxBuffer: 2 ** 26 }),
  );
  return /** @type {Programs} */ (programs);
}

export const nodeProgram = () => builtPrograms().node;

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
  return requireChunk(main);
}

/**
 * @param {number} quality Of Brotli: 11 takes seconds.
 * @returns {Promise<Programs>}
 */
export async function buildPrograms(quality) {
  const { build } = await import("rolldown");
  const { output } = await build({
    input: fileURLToPath(new URL("../../src/library/thread/node/program.ts", import.meta.url)),
    platform: "node",
    write: false,
    checks: { pluginTimings: false },
    experimental: { attachDebugInfo: "none" },
    preserveEntrySignatures: "allow-extension",
    // The tracer is on the application's thread.
    external: "@opentelemetry/api",
    plugins: [...commonPlugins, ...startupPlugins, embeddedLua, embeddedThread, commonJsScope],
    output: { format: "esm", comments: false, entryFileNames: entry, chunkFileNames: "[name].cjs" },
  });
  const params = { [constants.BROTLI_PARAM_QUALITY]: quality };
  const chunks = output.map((chunk) => [
    chunk.fileName,
    brotliCompressSync(chunk.code, { params }).toString("base64"),
  ]);
  const { [redisChunk]: redis, ...others } = Object.fromEntries(chunks);
  return {
    node: `(more) => (${load})({ ...${JSON.stringify(others)}, ...more }, "${entry}")`,
    redis: JSON.stringify({ [redisChunk]: redis }),
  };
}

if (process.argv[1] === thisFile) process.stdout.write(JSON.stringify(await buildPrograms(1)));

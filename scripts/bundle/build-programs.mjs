// @ts-check
/**
 * Bundles the program of a node's thread into `#node-program`, which exports it as text. A script that the thread
 * loaded by its path would be missing from an application's bundle.
 *
 * The Redis server's chunk is kept apart, as `#redis-program`, so that only applications that use it load it.
 */
import { execFileSync } from "node:child_process";
import { fileURLToPath } from "node:url";
import { embeddedLua, embeddedThread } from "./embedded-scripting.mjs";
import { embedded, templateOf, withPositions } from "./embedded-text.mjs";
import { commonJsScope } from "./function-scope.mjs";
import { commonPlugins, startupPlugins } from "./plugins.mjs";

const thisFile = fileURLToPath(import.meta.url);
const redisChunk = "redis-endpoint.cjs";

/** @typedef {Record<"node" | "redis", { fileName: string, source: string }>} Programs */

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

/**
 * Calls the only export of a program's module, without a loader for ES modules.
 *
 * @param {string} source
 */
export function evaluateProgram(source) {
  const body = source.slice(source.indexOf("return {"), source.lastIndexOf("}"));
  return process.getBuiltinModule("node:vm").compileFunction(body)();
}

/**
 * Runs in the thread. A store's client is compiled only if it is used.
 *
 * @param {import("./node-program.d.mts").Chunks} chunks
 */
function load(chunks = process.getBuiltinModule("node:worker_threads").workerData.chunks) {
  const { compileFunction } = process.getBuiltinModule("node:vm");
  const modules = new Map();
  const requireChunk = (/** @type {string} */ path) => {
    const name = path.replace("./", "");
    if (!modules.has(name)) {
      const module = { exports: {} };
      modules.set(name, module);
      const { code, ...position } = /** @type {(typeof chunks)[string]} */ (chunks[name]);
      compileFunction(code, ["module", "require"], position)(module, requireChunk);
    }
    return modules.get(name).exports;
  };
  return requireChunk("program.cjs");
}

/** @returns {Promise<Programs>} */
export async function buildPrograms() {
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
    output: { format: "esm", comments: false, entryFileNames: "[name].cjs", chunkFileNames: "[name].cjs" },
  });
  const chunks = output.filter((file) => file.type === "chunk");
  const node = chunks.filter(({ fileName }) => fileName !== redisChunk);
  const redis = chunks.filter(({ fileName }) => fileName === redisChunk);
  return {
    node: moduleOf("node", `{ loader: ${templateOf(String(load))},\nchunks: ${literalOf(node)} }`),
    redis: moduleOf("redis", literalOf(redis)),
  };
}

/** @param {import("rolldown").OutputChunk[]} chunks */
function literalOf(chunks) {
  return `{\n${chunks.map(({ fileName, code }) => `"${fileName}": ${embedded(code)}`).join(",\n")} }`;
}

/**
 * @param {keyof Programs} name
 * @param {string} literal
 */
function moduleOf(name, literal) {
  const fileName = `thread/${name}-program.js`;
  const header = "// The thread of sharedCache executes this text. See docs/contributing/dependencies.md.";
  const source = `${header}\nexport function ${name}Program() {\nreturn ${literal};\n}\n`;
  return { fileName, source: withPositions(fileName, source) };
}

if (process.argv[1] === thisFile) process.stdout.write(JSON.stringify(await buildPrograms()));

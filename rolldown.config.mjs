/**
 * Bundles the modules in `build` into the package in `dist`: the library as ES modules and as CommonJS, and the command.
 * Loading each module and dependency from its own file would double the startup time. Nothing is minified, so that stack
 * traces have names and lines.
 */
import { readFileSync } from "node:fs";
import { basename } from "node:path";
import { fileURLToPath } from "node:url";
import { defineConfig } from "rolldown";
import { declarations } from "./scripts/bundle/declarations.mjs";
import { embeddedLua, embeddedThread } from "./scripts/bundle/embedded-scripting.mjs";
import { embeddedPositions } from "./scripts/bundle/embedded-text.mjs";
import { commonJsScope, functionScope } from "./scripts/bundle/function-scope.mjs";
import { copyPageLibraries } from "./scripts/bundle/page-libraries.mjs";
import { commonPlugins, onlyWhatIsUsed, startupPlugins } from "./scripts/bundle/plugins.mjs";
import { importedPrograms, readPrograms } from "./scripts/bundle/shared-programs.mjs";
import { recordPackages, thirdParty } from "./scripts/bundle/third-party.mjs";

const manifest = JSON.parse(readFileSync(new URL("package.json", import.meta.url), "utf8"));
/** @param {string} file */
const moduleName = (file) => file.replace(/^(\.\/)?dist\//, "").replace(/\.js$/, "");
const libraryEntries = Object.values(manifest.exports)
  .flatMap((entry) => entry.default?.default ?? [])
  .map(moduleName);

/** The `redis` package adds the commands of Redis's modules to its client, which `import` and `export` don't use. */
const redisClientOnly = {
  name: "redis-client-only",
  resolveId: {
    filter: { id: /^redis$/ },
    async handler(id, importer) {
      return this.resolve("@redis/client", (await this.resolve(id, importer)).id);
    },
  },
};

const moduleAt = (name) => fileURLToPath(new URL(`build/${name}.js`, import.meta.url));

/** All that a module imports, itself included, as far as that isn't left to when it is needed. */
const closures = new Map();
function closureOf(name, context) {
  if (!closures.has(name)) {
    const closure = new Set([moduleAt(name)]);
    for (const id of closure)
      for (const next of context.getModuleInfo(id)?.importedIds ?? []) closure.add(next);
    closures.set(name, closure);
  }
  return closures.get(name);
}

/**
 * Each file adds about a millisecond to a start, so the library loads two: the ring, and the rest of the cache. The bundler
 * places what only adapters and lazily loaded store clients need.
 */
function libraryChunkOf(id, context) {
  // A chunk that contained an entry point would add its internal exports to the public ones.
  if (context.getModuleInfo(id).isEntry) return null;
  if (closureOf("ring/index", context).has(id)) return "ring";
  if (closureOf("index", context).has(id)) return "cache";
  // `attach` loads its own chunk, which needs this code too.
  return /[\\/]build[\\/](query-cache|base)[\\/]/.test(id) && closureOf("adapters/postgres", context).has(id)
    ? "queries"
    : null;
}

/** Commands that run no node share small chunks, which the bundler chooses, so that they load only what they use. */
function commandChunkOf(id, context) {
  const isIn = (name) => closureOf(name, context).has(id);
  if (isIn("cli/run")) return "run";
  const { dynamicallyImportedIds } = context.getModuleInfo(moduleAt("cli/run"));
  const commands = dynamicallyImportedIds.map((command) => `cli/commands/${basename(command, ".js")}`);
  const runsNode = (name) => closureOf(name, context).has(moduleAt("ring/ring"));
  if (commands.filter((name) => !runsNode(name)).some(isIn)) return null;
  if (isIn("cli/commands/start")) return "node";
  return isIn("redis/server/endpoint") ? "redis-server" : null;
}

/** @param {(id: string, context: unknown) => string | null} chunkOf */
const splitBy = (chunkOf) => ({
  includeDependenciesRecursively: false,
  groups: [{ name: chunkOf, debugName: chunkOf.name }],
});

/** @param {string[]} names */
const inputOf = (names) => Object.fromEntries(names.map((name) => [name, `build/${name}.js`]));

const common = defineConfig({
  platform: "node",
  experimental: { attachDebugInfo: "none" },
  checks: { pluginTimings: false },
  preserveEntrySignatures: "allow-extension",
  makeAbsoluteExternalsRelative: false,
  external: (id, importer) => id === "@opentelemetry/api" && !importer?.includes("prom-client"),
});

/** Documentation comments are a fifth of the code, and V8 would scan them at every start. */
const comments = { jsdoc: false };

const esm = defineConfig({
  ...common,
  input: inputOf(libraryEntries),
  plugins: [
    ...commonPlugins,
    ...startupPlugins,
    importedPrograms,
    functionScope,
    declarations([...libraryEntries, "register/index"]),
  ],
  output: {
    dir: "dist",
    format: "esm",
    comments,
    entryFileNames: "[name].js",
    chunkFileNames: "chunks/[name].js",
    codeSplitting: splitBy(libraryChunkOf),
    minifyInternalExports: false,
  },
});

/** The executable, which loads {@link command} through the compile cache. */
const executable = defineConfig({
  ...common,
  input: inputOf(Object.values(manifest.bin).map(moduleName)),
  plugins: [
    onlyWhatIsUsed,
    recordPackages,
    {
      name: "command-chunk",
      resolveId: (id) => (id === "./run.js" ? { id: "./run.cjs", external: true } : null),
    },
  ],
  output: { dir: "dist", format: "esm", comments },
});

const command = defineConfig({
  ...common,
  input: { run: "build/cli/run.js" },
  plugins: [
    ...commonPlugins,
    ...startupPlugins,
    redisClientOnly,
    embeddedLua,
    embeddedThread,
    embeddedPositions,
    commonJsScope,
    copyPageLibraries,
    thirdParty,
  ],
  output: {
    dir: "dist",
    format: "esm",
    // Nothing bundles the command again.
    comments: { ...comments, annotation: false },
    entryFileNames: "cli/[name].cjs",
    chunkFileNames: "cli/[name].cjs",
    codeSplitting: splitBy(commandChunkOf),
    minifyInternalExports: false,
  },
});

/**
 * For loaders whose `require` cannot load ES modules, such as Jest. The `module-sync` and
 * `module` export conditions give all others the ESM build, so that they load one copy.
 */
const commonjs = defineConfig({
  ...common,
  input: inputOf([...libraryEntries, "register/setup"]),
  plugins: [...commonPlugins, readPrograms],
  output: {
    dir: "dist",
    format: "cjs",
    comments,
    strict: true,
    exports: "named",
    entryFileNames: "[name].cjs",
    chunkFileNames: "commonjs/[name].cjs",
    // Jest supports `import()` only with an experimental flag.
    dynamicImportInCjs: false,
  },
});

/** The preloaded module, which shares no chunk, so that it is one small file. It requires `register/setup` when needed. */
const register = defineConfig({
  ...common,
  input: inputOf(["register/index"]),
  external: ["./setup.cjs"],
  output: commonjs.output,
});

/** For the Edge runtime. It shares no chunk, because those load Node's modules. */
const edge = defineConfig({
  ...common,
  input: inputOf(["adapters/edge"]),
  output: { dir: "dist", format: "esm", comments },
});

export default [esm, commonjs, register, edge, executable, command];

/**
 * From the modules in `build` to the package in `dist`: one file for each thing that can be imported or run, and chunks that they share. A start
 * that opened each module and those of the dependencies by itself took twice as long.
 */
import { readFileSync } from "node:fs";
import { basename } from "node:path";
import { fileURLToPath } from "node:url";
import { deflateSync } from "node:zlib";
import { defineConfig } from "rolldown";
import { declarations } from "./scripts/bundle/declarations.mjs";
import { functionScope } from "./scripts/bundle/function-scope.mjs";
import { luaBinary } from "./scripts/bundle/lua-binary.mjs";
import { pgClientOnly } from "./scripts/bundle/pg-client-only.mjs";
import { threadProgram } from "./scripts/bundle/script-thread.mjs";
import { thirdParty } from "./scripts/bundle/third-party.mjs";

const manifest = JSON.parse(readFileSync(new URL("package.json", import.meta.url), "utf8"));
/** @param {string} file */
const moduleName = (file) => file.replace(/^(\.\/)?dist\//, "").replace(/\.js$/, "");
const libraryEntries = Object.values(manifest.exports)
  .flatMap((entry) => entry.default?.default ?? [])
  .map(moduleName);
const entries = [...libraryEntries, ...Object.values(manifest.bin).map(moduleName)];

/** prom-client can add traces to its metrics, and loads OpenTelemetry's API for it at once. Here it isn't asked to. */
const withoutExemplars = {
  name: "without-exemplars",
  resolveId: (id, importer) =>
    id === "@opentelemetry/api" && importer?.includes("prom-client") ? "\0no-api" : undefined,
  load: (id) => (id === "\0no-api" ? "export {}" : undefined),
};

/**
 * Whoever imports a module of Node as a module gets all that it exports, and Node loads and compiles what that takes: a client for WebSockets for `node:http`, which alone was a
 * third of a start, and streams of files for `node:fs`. `getBuiltinModule` gives the same without asking for it.
 */
const onlyWhatIsUsed = {
  name: "only-what-is-used",
  renderChunk: (code) =>
    code.replace(/^import \{([^}]*)\} from "(node:[\w/]+)";$/gm, (_, names, id) => {
      return `const {${names.replaceAll(" as ", ": ")}} = process.getBuiltinModule("${id}");`;
    }),
};

/** What is required here are modules of Node only. Asked for in this way they are found in a user's bundle too, where `import.meta.url` may mean nothing. */
const requireAnywhere = {
  name: "require-anywhere",
  renderChunk: (code) => code.replace("createRequire(import.meta.url)", "process.getBuiltinModule"),
};

/** The bundler declares classes with `var`. V8 optimizes `new` and `instanceof` better if the binding is constant. */
const constantClasses = {
  name: "constant-classes",
  renderChunk: (code) => code.replace(/^var (\w+ = class\b)/gm, "const $1"),
};

/** One character beyond Latin-1 makes V8 keep all of a file with two bytes for each, and take longer to compile it. */
const onlyAscii = {
  name: "only-ascii",
  generateBundle(_, bundle) {
    const escaped = (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`;
    for (const file of Object.values(bundle)) {
      if (file.type === "chunk") file.code = file.code.replace(/[^\0-\x7f]/g, escaped);
    }
  },
};

/** The known bugs are for the simulator's tests, which run the sources: here each is off, and what it would do is left out. */
const withoutMutants = {
  name: "without-mutants",
  transform: {
    filter: { id: /[\\/]build[\\/]/, code: /\bmutants\./ },
    handler: (code) => code.replace(/(?<!\/)\bmutants\.\w+/g, "false"),
  },
};

/** Embedded rather than read from a file, because the first script needs it synchronously, even without free descriptors. */
const embeddedLua = {
  name: "embedded-lua",
  load: {
    filter: { id: /lua-binary\.mjs$/ },
    handler: () => `export const luaBinary = () => process.getBuiltinModule("node:zlib")
      .inflateSync(Buffer.from("${deflateSync(luaBinary()).toString("base64")}", "base64"));`,
  },
};

const embeddedThread = {
  name: "embedded-thread",
  load: {
    filter: { id: /script-thread\.mjs$/ },
    handler: async () => `export const threadProgram = async () => ${JSON.stringify(await threadProgram())};`,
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
 * Each file takes a start half a millisecond to find, read and link. So what every command needs is in one or two, and what only nodes need in a few more. What else commands and
 * adapters share that run no node is left to the bundler, so that they load no more than they use.
 */
function chunkOf(id, context) {
  const isIn = (name) => closureOf(name, context).has(id);
  if (isIn("cli/run")) return isIn("index") ? "base" : "command-line";
  const { dynamicallyImportedIds } = context.getModuleInfo(moduleAt("cli/run"));
  const commands = dynamicallyImportedIds.map((command) => `cli/commands/${basename(command, ".js")}`);
  const runsNode = (name) => closureOf(name, context).has(moduleAt("ring/ring"));
  const light = [...entries, ...commands].filter((name) => !runsNode(name));
  if (light.some(isIn)) return null;
  if (isIn("ring/index")) return "ring";
  if (isIn("cli/commands/start")) return isIn("index") ? "node" : "start-up";
  return isIn("redis/server/server") ? "redis-door" : null;
}

/** @param {string[]} names */
const inputOf = (names) => Object.fromEntries(names.map((name) => [name, `build/${name}.js`]));

const common = defineConfig({
  platform: "node",
  preserveEntrySignatures: "allow-extension",
  external: (id, importer) => id === "@opentelemetry/api" && !importer?.includes("prom-client"),
});

const esm = defineConfig({
  ...common,
  input: inputOf(entries),
  plugins: [
    embeddedLua,
    embeddedThread,
    onlyWhatIsUsed,
    constantClasses,
    withoutExemplars,
    pgClientOnly,
    requireAnywhere,
    functionScope,
    withoutMutants,
    onlyAscii,
    thirdParty,
    declarations(libraryEntries),
  ],
  output: {
    dir: "dist",
    format: "esm",
    entryFileNames: "[name].js",
    chunkFileNames: ({ name }) => `${name === "pages" ? "dashboard" : "chunks"}/[name].js`,
    // It finds the files of the page beside itself.
    codeSplitting: {
      includeDependenciesRecursively: false,
      groups: [
        { name: "pages", test: /build.dashboard.pages\.js$/, priority: 1 },
        { name: chunkOf, debugName: "by program", test: /(?<!build.cli.main\.js)$/ },
      ],
    },
    minifyInternalExports: false,
  },
});

/**
 * For loaders whose `require` cannot load ES modules: Jest, and Node before 20.19 and 22.12. The `module-sync` and
 * `module` export conditions give all others the ESM build, so that they load one copy.
 */
const commonjs = defineConfig({
  ...common,
  input: inputOf(libraryEntries),
  plugins: [withoutExemplars, pgClientOnly, withoutMutants, onlyAscii],
  output: {
    dir: "dist",
    format: "cjs",
    strict: true,
    exports: "named",
    entryFileNames: "[name].cjs",
    chunkFileNames: "commonjs/[name].cjs",
    // Jest supports `import()` only with an experimental flag.
    dynamicImportInCjs: false,
  },
});

export default [esm, commonjs];

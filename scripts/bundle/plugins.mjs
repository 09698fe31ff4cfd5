/** The bundler plugins that several builds share. */
import { pgClientOnly } from "./pg-client-only.mjs";
import { recordPackages } from "./third-party.mjs";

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
export const onlyWhatIsUsed = {
  name: "only-what-is-used",
  renderChunk: (code) =>
    code.replace(/^import \{([^}]*)\} from "(node:[\w/]+)";$/gm, (_, names, id) => {
      return `const {${names.replaceAll(" as ", ": ")}} = process.getBuiltinModule("${id}");`;
    }),
};

/** What is required here are modules of Node only. Asked for in this way they are found in a user's bundle too, where `import.meta.url` may mean nothing. */
const requireAnywhere = {
  name: "require-anywhere",
  renderChunk: (code) => code.replace(/\w*createRequire\(import\.meta\.url\)/g, "process.getBuiltinModule"),
};

/** The bundler derives a CommonJS package's `__dirname` from `import.meta`, which the command and a CommonJS bundle lack. */
const withoutPathShims = {
  name: "without-path-shims",
  renderChunk: (code) => code.replace(/^\s*var __(dirname|filename) = import\.meta\.\1;\n/gm, ""),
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

export const commonPlugins = [withoutExemplars, pgClientOnly, onlyAscii, recordPackages];
export const startupPlugins = [onlyWhatIsUsed, constantClasses, requireAnywhere, withoutPathShims];

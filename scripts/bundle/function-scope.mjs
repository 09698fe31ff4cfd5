// @ts-check
/**
 * Puts the code of a chunk in a function. V8 assumes that imports, exports and the top-level functions and classes of an
 * ES module can change, so it loads and checks them at each use. In a function they are constants.
 */

/** @typedef {import("rolldown").Plugin} Plugin */

/** A single-file ESM bundle of the command has neither `__filename` nor a `require` for Node's modules. */
const moduleUrl =
  'process.getBuiltinModule("node:url").pathToFileURL(typeof __filename === "string" ? __filename : process.argv[1]).href';
const requestPath = /[\\/]build[\\/](cache|library|peers|redis|storage)[\\/]/;

/**
 * For the library's chunks that execute requests. They remain ES modules, which an application can bundle.
 *
 * @type {Plugin}
 */
export const functionScope = {
  name: "function-scope",
  renderChunk(code, chunk, _options, { chunks }) {
    if (chunk.isEntry || !chunk.moduleIds.some((id) => requestPath.test(id))) return undefined;
    const { imports, body, exports } = split(this, code, chunk, chunks);
    const parameters = imports.flatMap(({ specifiers }) => specifiers.map(({ local }) => local.name));
    return [
      ...imports.map(({ start, end }) => code.slice(start, end)),
      `const [${exports.map((_, i) => `$${i}`)}] = (function (${parameters}) {`,
      body,
      `return [${exports.map(({ local }) => local)}];`,
      `})(${parameters});`,
      `export { ${exports.map(({ name }, i) => `$${i} as ${name}`).join(", ")} };`,
    ].join("\n");
  },
};

/**
 * For the command's chunks, which become CommonJS modules: see `src/cli/compile-cache.ts`. The bundler's own CommonJS
 * output would read each import from the exporting module's object at every use.
 *
 * @type {Plugin}
 */
export const commonJsScope = {
  name: "commonjs-scope",
  renderChunk(code, chunk, _options, { chunks }) {
    const { imports, body, exports } = split(this, code, chunk, chunks);
    return [
      '"use strict";',
      ...imports.flatMap(requiresOf),
      body
        .replace(/\bimport\(("\.[^"]+")\)/g, "Promise.resolve().then(() => require($1))")
        // Other imports are of optional packages. A bundler lets those be missing only directly inside their `try`.
        .replace(/\bawait import\(("[^"]+")\)/g, "require($1)")
        .replaceAll("import.meta.url", moduleUrl),
      `module.exports = { ${exports.map(({ name, local }) => `${name}: ${local}`).join(", ")} };`,
    ].join("\n");
  },
};

/** @param {ReturnType<typeof split>["imports"][number]} declaration */
function requiresOf({ source, specifiers }) {
  const load = source.value.startsWith("node:") ? "process.getBuiltinModule" : "require";
  const required = `${load}(${JSON.stringify(source.value)})`;
  const named = specifiers.flatMap((specifier) =>
    specifier.type === "ImportSpecifier" ? [`${nameOf(specifier.imported)}: ${specifier.local.name}`] : [],
  );
  // Only Node's own modules are imported whole or by their default export.
  const whole = specifiers.filter(({ type }) => type !== "ImportSpecifier");
  return [
    `const { ${named.join(", ")} } = ${required};`,
    ...whole.map(({ local }) => `const ${local.name} = ${required};`),
  ];
}

/** @param {{ name: string } | { value: string }} node */
function nameOf(node) {
  return "name" in node ? node.name : JSON.stringify(node.value);
}

/**
 * Imports and exports are copied once, so they must be initialized by then, and never be reassigned.
 *
 * @param {import("rolldown").PluginContext} context
 * @param {string} code
 * @param {import("rolldown").RenderedChunk} chunk
 * @param {Record<string, import("rolldown").RenderedChunk>} chunks
 */
function split(context, code, chunk, chunks) {
  const dependencies = new Set(chunk.imports);
  for (const file of dependencies) for (const next of chunks[file]?.imports ?? []) dependencies.add(next);
  if (dependencies.has(chunk.fileName)) context.error(`${chunk.fileName} is part of an import cycle`);

  const statements = context.parse(code).body;
  const imports = statements.filter((node) => node.type === "ImportDeclaration");
  const exports = statements.filter((node) => node.type === "ExportNamedDeclaration");
  if (exports.some(({ source, declaration }) => source || declaration))
    context.error(`${chunk.fileName} has an export that is not a list of its own names`);
  // The chunk of a CommonJS package has a default export.
  const defaults = statements.filter((node) => node.type === "ExportDefaultDeclaration");
  const body = [
    ...[...imports, ...exports].map(({ start, end }) => ({ start, end, text: "" })),
    ...defaults.map(({ start, declaration }) => ({
      start,
      end: declaration.start,
      text: "const $default = ",
    })),
  ]
    .sort((a, b) => b.start - a.start)
    .reduce((rest, { start, end, text }) => rest.slice(0, start) + text + rest.slice(end), code);
  const named = exports
    .flatMap(({ specifiers }) => specifiers)
    .map(({ exported, local }) => ({ name: nameOf(exported), local: nameOf(local) }));
  return {
    imports,
    body: body.trim(),
    exports: [...named, ...defaults.map(() => ({ name: "default", local: "$default" }))],
  };
}

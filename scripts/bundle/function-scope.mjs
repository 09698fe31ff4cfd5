// @ts-check
/**
 * Wraps the chunks that execute requests in a function. V8 assumes that imports, exports and the top-level functions and
 * classes of an ES module can change, so it loads and checks them at each use. In a function they are constants.
 */

const requestPath = /[\\/]build[\\/](cache|library|peers|redis|storage)[\\/]/;

/** @type {import("rolldown").Plugin} */
export const functionScope = {
  name: "function-scope",
  renderChunk(code, chunk, _options, { chunks }) {
    if (chunk.isEntry || !chunk.moduleIds.some((id) => requestPath.test(id))) return undefined;
    // Imports and exports are copied once, so they must be initialized by then, and never be reassigned.
    const dependencies = new Set(chunk.imports);
    for (const file of dependencies) for (const next of chunks[file]?.imports ?? []) dependencies.add(next);
    if (dependencies.has(chunk.fileName)) this.error(`${chunk.fileName} is part of an import cycle`);

    const statements = this.parse(code).body;
    /** @param {{ start: number, end: number }} node */
    const textOf = ({ start, end }) => code.slice(start, end);
    const imports = statements.filter((node) => node.type === "ImportDeclaration");
    const exports = statements.filter((node) => node.type === "ExportNamedDeclaration");
    const parameters = imports.flatMap(({ specifiers }) => specifiers.map(({ local }) => local.name));
    const results = exports.flatMap(({ specifiers }) => specifiers);
    const body = [...imports, ...exports]
      .sort((a, b) => b.start - a.start)
      .reduce((rest, { start, end }) => rest.slice(0, start) + rest.slice(end), code);
    return [
      ...imports.map(textOf),
      `const [${results.map((_, i) => `$${i}`)}] = (function (${parameters}) {`,
      body.trim(),
      `return [${results.map(({ local }) => textOf(local))}];`,
      `})(${parameters});`,
      `export { ${results.map(({ exported }, i) => `$${i} as ${textOf(exported)}`).join(", ")} };`,
    ].join("\n");
  },
};

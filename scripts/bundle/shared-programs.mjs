// @ts-check
/** The bundler plugins that give both builds of the library the same files for `#node-program` and `#redis-program`. */
import { buildPrograms, evaluateProgram } from "./build-programs.mjs";

const specifier = /^#(node|redis)-program$/;

/**
 * Emits the files, which the ESM build imports.
 *
 * @type {import("rolldown").Plugin}
 */
export const importedPrograms = {
  name: "imported-programs",
  resolveId: {
    filter: { id: specifier },
    handler: (id) => ({ id: `../thread/${id.slice(1)}.js`, external: true }),
  },
  async generateBundle() {
    for (const file of Object.values(await buildPrograms())) this.emitFile({ type: "asset", ...file });
  },
};

const programModule = /(node|redis)-program\.mjs$/;

/**
 * The CommonJS build is for loaders that can't `require` an ES module, so it reads the files. In an application's bundle
 * they are missing, but the bundler has followed the `require`.
 *
 * @type {import("rolldown").Plugin}
 */
export const readPrograms = {
  name: "read-programs",
  resolveId: {
    filter: { id: /^\.\.\/thread\/(node|redis)-program\.js$/ },
    handler: (id) => ({ id, external: true }),
  },
  load: {
    filter: { id: programModule },
    handler(id) {
      const name = programModule.exec(id)?.[1];
      const path = `../thread/${name}-program.js`;
      return `
        ${evaluateProgram}
        function readProgram() {
          try {
            return evaluateProgram(process.getBuiltinModule("node:fs").readFileSync(__dirname + "/${path}", "utf8"));
          } catch {
            return require("${path}").${name}Program();
          }
        }
        let program;
        export const ${name}Program = () => (program ??= readProgram());`;
    },
  },
};

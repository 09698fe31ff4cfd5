// @ts-check
/** The bundler plugins that give both builds of the library the same files for the thread's programs and the SQL parser. */
import { buildPrograms, evaluateProgram } from "./build-programs.mjs";
import { parserProgram } from "./parser-program.mjs";

const specifier = /^(?:#|\.\/)(node|redis|parser)-program(\.mjs)?$/;

/** @param {string | undefined} name */
const fileOf = (name) => `${name === "parser" ? "chunks" : "thread"}/${name}-program.js`;

/**
 * Emits the files, which the ESM build imports.
 *
 * @type {import("rolldown").Plugin}
 */
export const importedPrograms = {
  name: "imported-programs",
  resolveId: {
    filter: { id: specifier },
    handler: (id) => ({ id: `../${fileOf(specifier.exec(id)?.[1])}`, external: true }),
  },
  async generateBundle() {
    for (const file of Object.values(await buildPrograms())) this.emitFile({ type: "asset", ...file });
    const source = `export function parserProgram() {\nreturn ${JSON.stringify(parserProgram())};\n}\n`;
    this.emitFile({ type: "asset", fileName: fileOf("parser"), source });
  },
};

const programModule = /(node|redis|parser)-program\.mjs$/;

/**
 * The CommonJS build is for loaders that can't `require` an ES module, so it reads the files. In an application's bundle
 * they are missing, but the bundler has followed the `require`.
 *
 * @type {import("rolldown").Plugin}
 */
export const readPrograms = {
  name: "read-programs",
  resolveId: {
    filter: { id: /^\.\.\/\w+\/(node|redis|parser)-program\.js$/ },
    handler: (id) => ({ id, external: true }),
  },
  load: {
    filter: { id: programModule },
    handler(id) {
      const name = programModule.exec(id)?.[1];
      const path = `../${fileOf(name)}`;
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

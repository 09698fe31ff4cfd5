/** Selects the type declarations that the package ships and adapts them to TypeScript 5 projects. */
import { usedDeclarations } from "./used-declarations.mjs";

const importPattern = /(^(?:import|export) [^"\n]*from |^import |\bimport\()"([^"]+)"/gm;
/** Keeps the types independent of a project's `types` and `lib` settings. */
const references = '/// <reference types="node" />\n/// <reference lib="es2022" />\n';

/**
 * Emits the declarations reachable from the entry points, and fails if one imports another package. They are CommonJS
 * (`.d.cts`), which both module systems can import, so `Cache` is the same type for `import` and `require`. Only the
 * entry points also have an ESM declaration.
 *
 * @param {string[]} entries Module names relative to `build`, without extension.
 * @returns {import("rolldown").Plugin}
 */
export function declarations(entries) {
  return {
    name: "declarations",
    generateBundle() {
      for (const [name, used] of usedDeclarations(entries)) {
        const text = used
          .replace(importPattern, (statement, prefix, specifier) => {
            if (specifier.startsWith("node:")) return statement;
            if (!specifier.startsWith(".")) {
              this.error(`The public types of src/${name}.ts import ${specifier}, which users do not have.`);
            }
            const target = specifier.replace(/\.[jt]s$/, "");
            return `${prefix}"${target}.cjs"`;
          })
          // `#private` is an error with TypeScript 5's default target, ES5. This form also keeps the class nominal.
          .replace(/(\bclass (\w+).*\n +)#private;/g, '$1private "#$2";')
          // The compiler's indentation is a fifteenth of the text.
          .replace(/^( {4})+/gm, (spaces) => "\t".repeat(spaces.length / 4));
        const isEntry = entries.includes(name);
        const source = isEntry ? references + text : text;
        this.emitFile({ type: "asset", fileName: `${name}.d.cts`, source });
        if (isEntry) this.emitFile({ type: "asset", fileName: `${name}.d.ts`, source });
      }
    },
  };
}

// @ts-check
import { fileURLToPath } from "node:url";
import { build } from "rolldown";
import { mutatedSources } from "../tests/simulation/mutants/edits.mjs";

/**
 * Bundles a module of `tests/simulation` with the sources, mutants included. Node runs the result natively,
 * whereas Vitest's module runner turns every use of an import into a getter call.
 *
 * @param {string} name The module's file name without its extension.
 * @returns {Promise<string>} The bundle's path.
 */
export async function bundleSimulator(name) {
  const file = fileURLToPath(new URL(`../.artefacts/simulation/${name}.js`, import.meta.url));
  const mutated = mutatedSources();
  await build({
    input: fileURLToPath(new URL(`../tests/simulation/${name}.ts`, import.meta.url)),
    platform: "node",
    external: (id, importer) => importer !== undefined && /^[^./]/.test(id),
    plugins: [{ name: "mutants", load: (id) => mutated.get(id) }],
    output: { file, sourcemap: true, codeSplitting: false },
  });
  return file;
}

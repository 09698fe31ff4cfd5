import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { build } from "esbuild";
import { root } from "../../scripts/setup.mjs";

/**
 * Compiles and imports a module of `tests/support`, because Node 20 can't import TypeScript.
 *
 * @param {string} name Without the extension.
 */
export async function importTestSupport(name) {
  // As deep in the tree as the source, so that its imports of scripts stay valid.
  const outfile = join(root, ".artefacts", "bench", `${name}.mjs`);
  await build({
    entryPoints: [join(root, "tests", "support", `${name}.ts`)],
    outfile,
    bundle: true,
    format: "esm",
    platform: "node",
    packages: "external",
    external: ["*.mjs"],
  });
  return import(pathToFileURL(outfile).href);
}

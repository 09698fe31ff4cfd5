import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { build } from "esbuild";
import { root } from "../../scripts/setup.mjs";

/** @type {import("esbuild").Plugin} */
const externalScripts = {
  name: "external-scripts",
  setup: ({ onResolve }) =>
    onResolve({ filter: /^\..*\.mjs$/ }, ({ resolveDir, path }) => ({
      path: pathToFileURL(join(resolveDir, path)).href,
      external: true,
    })),
};

/**
 * Compiles and imports a module of `tests/support`, because Node 20 can't import TypeScript.
 *
 * @param {string} name Without the extension.
 */
export async function importTestSupport(name) {
  // As deep in the tree as the source, so that paths relative to `import.meta.url` stay valid.
  const outfile = join(root, ".artefacts", "bench", `${name}.mjs`);
  await build({
    entryPoints: [join(root, "tests", "support", `${name}.ts`)],
    outfile,
    bundle: true,
    format: "esm",
    platform: "node",
    packages: "external",
    plugins: [externalScripts],
  });
  return import(pathToFileURL(outfile).href);
}

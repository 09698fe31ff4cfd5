/** A PostgreSQL server of this benchmark's own. It is that of the tests, which also runs as root, with syncs turned on. */
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { build } from "esbuild";
import { root } from "../../scripts/setup.mjs";

/** @returns {Promise<{ url: string, stop(): Promise<void> }>} */
export async function startPostgres() {
  // As deep in the tree as the source, so that its imports of scripts stay valid. Node 20 can't import TypeScript.
  const outfile = join(root, ".artefacts", "bench", "postgres-server.mjs");
  await build({
    entryPoints: [join(root, "tests", "support", "postgres-server.ts")],
    outfile,
    bundle: true,
    format: "esm",
    platform: "node",
    packages: "external",
    external: ["*.mjs"],
  });
  const { PostgresServer } = await import(pathToFileURL(outfile).href);
  return PostgresServer.start({ settings: ["fsync = on"] });
}

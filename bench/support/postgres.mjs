/**
 * Starts a private PostgreSQL server with fsync enabled. Reuses the tests' launcher, which also works as
 * root.
 */
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { build } from "esbuild";
import { root } from "../../scripts/setup.mjs";

/** @returns {Promise<{ url: string, sql(text: string): Promise<object[]>, stop(): Promise<void> }>} */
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

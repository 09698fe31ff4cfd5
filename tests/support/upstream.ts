/** Versions of the adapters' upstream packages that are not development dependencies. */
import { execFileSync } from "node:child_process";
import { cpSync, existsSync, readFileSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

export const root: string = fileURLToPath(new URL("../..", import.meta.url));

/**
 * Copies the project `source` to `.artefacts/<name>` and installs its packages, which are kept for the next run.
 * Each test file needs its own `name`, because files run in parallel and two installations would corrupt the folder.
 */
export function installProject(source: string, name: string, flags: readonly string[] = []): string {
  const folder = join(root, ".artefacts", name);
  cpSync(join(root, source), folder, { recursive: true });
  const { dependencies } = JSON.parse(readFileSync(join(folder, "package.json"), "utf8"));
  const isInstalled = Object.entries(dependencies).every(([dependency, version]) => {
    const manifest = join(folder, "node_modules", dependency, "package.json");
    return (
      existsSync(manifest) &&
      JSON.parse(readFileSync(manifest, "utf8")).version === String(version).split("@").at(-1)
    );
  });
  const quietly = ["--no-package-lock", "--no-audit", "--no-fund", "--loglevel", "error"];
  if (!isInstalled) execFileSync("npm", ["install", ...quietly, ...flags], { cwd: folder, stdio: "inherit" });
  return folder;
}

/** Installs this tree's build in a project, replacing an earlier one. */
export function installBuild(project: string, build = root): void {
  const own = join(project, "node_modules", "ringcache");
  rmSync(own, { recursive: true, force: true });
  for (const name of ["dist", "package.json"])
    cpSync(join(build, name), join(own, name), { recursive: true });
}

/** Loads a package from the project in `UPSTREAM_FOLDER`, or else from the development dependencies. */
export const requireUpstream: NodeJS.Require = createRequire(
  join(process.env.UPSTREAM_FOLDER ?? root, "package.json"),
);

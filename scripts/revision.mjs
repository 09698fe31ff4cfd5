/**
 * Builds another revision of this project, for benchmarks and upgrade tests.
 * `node scripts/revision.mjs REVISION` prints the folder of the build.
 */
import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, renameSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { fail, root } from "./setup.mjs";

const git = (...args) =>
  execFileSync("git", ["-C", root, ...args], { maxBuffer: 1 << 30, stdio: ["ignore", "pipe", "ignore"] });

/**
 * The revision's full commit hash. Undefined if this checkout lacks it, as a shallow clone or a source
 * archive may.
 */
export function commitOf(revision) {
  try {
    return String(git("rev-parse", "--verify", "--quiet", `${revision}^{commit}`)).trim();
  } catch {
    return undefined;
  }
}

/**
 * Builds a commit or tag and returns its folder, with dependencies and `dist`. Builds are cached in
 * `.artefacts`.
 */
export function buildRevision(revision) {
  const commit = commitOf(revision);
  if (commit === undefined) {
    fail(`there is no revision "${revision}" in this clone (\`git fetch --unshallow\` fetches the history).`);
  }
  const folder = join(root, ".artefacts", "revisions", commit);
  if (existsSync(folder)) return folder;
  console.error(`Building ${revision} ...`);
  const draft = `${folder}.${process.pid}`;
  mkdirSync(draft, { recursive: true });
  try {
    execFileSync("tar", ["-x", "-C", draft], { input: git("archive", commit) });
    shareDependencies(draft);
    execFileSync(process.execPath, [join(draft, "scripts", "setup.mjs")], { stdio: ["ignore", 2, 2] });
    renameSync(draft, folder);
  } catch (error) {
    rmSync(draft, { recursive: true, force: true });
    // A concurrent build of the same revision may have finished first.
    if (!existsSync(folder)) throw error;
  }
  return folder;
}

/**
 * Links this checkout's `node_modules` into `folder` if it has all direct dependencies in the same versions.
 * Installing them takes much longer than the build.
 * @param {string} folder
 */
function shareDependencies(folder) {
  const ours = dependenciesOf(root);
  if (!existsSync(join(root, "node_modules", ".package-lock.json"))) return;
  if (Object.entries(dependenciesOf(folder)).some(([name, version]) => ours[name] !== version)) return;
  symlinkSync(join(root, "node_modules"), join(folder, "node_modules"), "junction");
  // An empty lock file keeps the revision's setup from running `npm ci` through the link.
  writeFileSync(join(folder, "package-lock.json"), JSON.stringify({ packages: {} }));
}

/**
 * @param {string} folder
 * @returns {Record<string, string>} versions by package name
 */
function dependenciesOf(folder) {
  const { dependencies, devDependencies } = JSON.parse(readFileSync(join(folder, "package.json"), "utf8"));
  return { ...dependencies, ...devDependencies };
}

if (process.argv[1] === fileURLToPath(import.meta.url)) console.log(buildRevision(process.argv[2]));

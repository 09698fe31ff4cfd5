/**
 * Makes a fresh clone ready to run, with nothing but Node's own modules: dependencies, then the build in `dist`.
 * Does nothing, quickly and quietly, if both are up to date. `--force` builds in any case.
 *
 * npm runs it as `prepack` for a tarball, and as `preprepare` in the clone that it makes for a git URL. `prepare` would
 * cover both, but npm 11 then asks the users of the tarball to approve a script that it never runs.
 */
import { spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import {
  chmodSync,
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { dirname, join, relative, sep } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";

export const root = dirname(dirname(fileURLToPath(import.meta.url)));

/** The unbundled modules: input to the bundler, the tests and component benchmarks. */
const modules = join(root, "build");
/** The bundle that is run and published. See `rolldown.config.mjs`. */
const dist = join(root, "dist");
const stampFile = join(dist, ".stamp");
const lockFile = join(root, ".artefacts", "setup.lock");
const nodeMajorMin = 26;
const lockWaitMsMax = 10 * 60 * 1000;

/**
 * Prints an error and exits with code 1.
 * @param {string} sentence
 * @returns {never}
 */
export function fail(sentence) {
  console.error(`ringcache: ${sentence}`);
  process.exit(1);
}

/**
 * The path of a package's `command` script, so that it can be run with the current Node.js and without a
 * shell.
 */
export function binOf(packageName, command, at = root) {
  const folder = join(at, "node_modules", packageName);
  const { bin } = JSON.parse(readFileSync(join(folder, "package.json"), "utf8"));
  return join(folder, typeof bin === "string" ? bin : bin[command]);
}

/** Installs and builds what is missing or out of date. */
export async function setup({ force = false } = {}) {
  checkNode();
  if (!force && dependenciesInstalled(root) && built()) return;
  await withLock(() => {
    // Check again, because the previous lock holder may have done the work.
    ensureDependencies(root);
    if (force || !built()) build();
  });
}

function checkNode() {
  if (Number(process.versions.node.split(".")[0]) < nodeMajorMin) {
    fail(`Node ${nodeMajorMin} or newer is needed; this is ${process.version}.`);
  }
}

/**
 * Compares installed versions with the lock file. Timestamps are unreliable, because a checkout changes them.
 */
function dependenciesInstalled(folder) {
  const installedFile = join(folder, "node_modules", ".package-lock.json");
  if (!existsSync(installedFile)) return false;
  const wanted = JSON.parse(readFileSync(join(folder, "package-lock.json"), "utf8")).packages;
  const installed = JSON.parse(readFileSync(installedFile, "utf8")).packages;
  return Object.entries(wanted).every(
    ([path, { version, optional }]) => path === "" || optional || installed[path]?.version === version,
  );
}

/** Installs the dependencies in the lock file of `folder`, unless they are up to date. */
export function ensureDependencies(folder) {
  if (dependenciesInstalled(folder)) return;
  console.error("Installing dependencies ...");
  // Without --ignore-scripts, `preprepare` would start a second set-up that waits for this one's lock.
  const args = ["ci", "--ignore-scripts", "--include=dev", "--no-audit", "--no-fund", "--loglevel=error"];
  // As a lifecycle script, this one inherits the flags of the outer npm command through the environment.
  run("npm ci", "npm", [...args, "--global=false", "--dry-run=false"], {
    cwd: folder,
    // On Windows npm is a script that only a shell can start.
    shell: process.platform === "win32",
  });
}

function built() {
  return existsSync(stampFile) && readFileSync(stampFile, "utf8") === fingerprint();
}

/** Changes with every file that the build reads: added, removed, edited. */
function fingerprint() {
  const inputs = [
    ...filesUnder(join(root, "src")),
    ...filesUnder(join(root, "scripts", "bundle")),
    join(root, "tsconfig.json"),
    join(root, "rolldown.config.mjs"),
    join(root, "package.json"),
    join(root, "package-lock.json"),
  ];
  const hash = createHash("sha256");
  for (const file of inputs.sort()) {
    const { mtimeMs, size } = statSync(file);
    hash.update(`${relative(root, file)} ${mtimeMs} ${size}\n`);
  }
  return hash.digest("hex");
}

function build() {
  console.error("Building ...");
  // Taken before the compiler reads: a file that is saved meanwhile makes the next set-up build again.
  const stamp = fingerprint();
  const startedAtMs = Date.now();
  rmSync(stampFile, { force: true });
  rmSync(modules, { recursive: true, force: true });
  // A compile error emits nothing, so the last good `dist` stays in place.
  run("The build", process.execPath, [
    binOf("typescript", "tsc"),
    "-p",
    "tsconfig.json",
    "--noEmitOnError",
    "--declaration",
    "--sourceMap",
  ]);
  // Discard stdout, where rolldown lists its output files.
  run("The bundle", process.execPath, [binOf("rolldown", "rolldown"), "-c"], {
    stdio: ["ignore", "ignore", 2],
  });
  removeStale(startedAtMs);
  copyDashboard();
  // npm makes a bin executable only in packages that it installs.
  chmodSync(join(dist, "cli", "main.js"), 0o755);
  writeFileSync(stampFile, stamp);
}

/** The dashboard's page has no build step of its own: browsers run its files as they are. */
function copyDashboard() {
  const page = join(dist, "dashboard", "page");
  const isSource = (file) => !/(\.ts|tsconfig\.json)$/.test(file);
  cpSync(join(root, "src", "dashboard", "page"), page, { recursive: true, filter: isSource });
}

/**
 * Removes leftovers of earlier builds. `dist` is overwritten instead of emptied, because nodes may be running
 * from it.
 */
function removeStale(startedAtMs) {
  const page = join(dist, "dashboard", "page") + sep;
  for (const file of filesUnder(dist)) {
    const name = relative(dist, file);
    const isStale = file.startsWith(page)
      ? !existsSync(join(root, "src", name)) && !file.startsWith(join(page, "libraries"))
      : statSync(file).mtimeMs < startedAtMs;
    if (isStale) rmSync(file, { force: true });
  }
}

function filesUnder(folder) {
  return readdirSync(folder, { withFileTypes: true, recursive: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name));
}

function run(what, command, args, options = {}) {
  // The output goes to stderr: stdout belongs to the program that is started after the set-up.
  const { status, signal, error } = spawnSync(command, args, {
    cwd: root,
    stdio: ["ignore", 2, 2],
    ...options,
  });
  if (status !== 0) fail(`${what} failed (${error?.message ?? signal ?? `exit code ${status}`}).`);
}

/** Allows one setup at a time per clone. Takes over the lock of a process that has exited. */
async function withLock(work) {
  mkdirSync(dirname(lockFile), { recursive: true });
  const deadline = Date.now() + lockWaitMsMax;
  for (let isLogged = false; !tryLock(); isLogged = true) {
    const holder = lockHolder();
    if (holder === undefined) continue;
    if (!alive(holder)) {
      rmSync(lockFile, { force: true });
      continue;
    }
    if (!isLogged) console.error(`Waiting for another set-up (process ${holder}) ...`);
    if (Date.now() > deadline) fail(`timed out waiting for another set-up (process ${holder}).`);
    await sleep(200);
  }
  const unlock = () => rmSync(lockFile, { force: true });
  process.once("exit", unlock);
  work();
  process.removeListener("exit", unlock);
  unlock();
}

function tryLock() {
  try {
    writeFileSync(lockFile, String(process.pid), { flag: "wx" });
    return true;
  } catch (error) {
    if (error.code === "EEXIST") return false;
    throw error;
  }
}

function lockHolder() {
  try {
    const pid = Number(readFileSync(lockFile, "utf8"));
    // The file is briefly empty between its creation and the write.
    return pid > 0 ? pid : process.pid;
  } catch {
    return undefined;
  }
}

function alive(pid) {
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    return error.code === "EPERM";
  }
}

if (process.argv[1] === fileURLToPath(import.meta.url))
  await setup({ force: process.argv.includes("--force") });

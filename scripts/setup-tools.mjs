// @ts-check
/**
 * `npm run setup:tools [-- NAME...]` installs the missing programs of `npm run test:full`, and with `--extended` those
 * of `npm run test:extended` too. No other script changes the machine. Servers are unpacked into the checkout, so that
 * they never become system services.
 */
import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { findProgram, programs, toolsFolder } from "./programs.mjs";
import { fail } from "./setup.mjs";

/** Waits for a concurrent system update, and retries a failed download. */
const aptGet = ["apt-get", "-qq", "-o", "DPkg::Lock::Timeout=240", "-o", "Acquire::Retries=3"];
const asRoot = process.getuid?.() === 0 ? [] : ["sudo"];
let isIndexFresh = false;

/**
 * A failure is not fatal: the programs that are still missing are reported at the end.
 *
 * @param {string[]} commandLine
 * @param {string} [cwd]
 */
function run([command = "", ...args], cwd) {
  console.log(`$ ${[command, ...args].join(" ")}`);
  const { error } = spawnSync(command, args, { cwd, stdio: "inherit" });
  if (error !== undefined) console.error(error.message);
}

/**
 * @param {string[]} packages
 * @returns {string[]} The packages that installing these would add. The simulation needs no root.
 */
function missingDependencies(packages) {
  const args = ["--simulate", "--no-install-recommends", "install", ...packages];
  const { stdout } = spawnSync("apt-get", args, { encoding: "utf8" });
  // An upgrade has the installed version in brackets after the name.
  return [...stdout.matchAll(/^Inst (\S+) \(/gm)].map(([, name = ""]) => name);
}

/** @param {import("./programs.mjs").Program} program */
function installWithApt({ apt, unpack, unpackDependencies }) {
  if (!isIndexFresh) run([...asRoot, ...aptGet, "update"]);
  isIndexFresh = true;
  if (apt !== undefined) {
    const install = [...aptGet, "install", "--no-install-recommends", ...apt];
    run([...asRoot, "env", "DEBIAN_FRONTEND=noninteractive", ...install]);
  }
  if (unpack === undefined) return;
  mkdirSync(toolsFolder, { recursive: true });
  const downloads = mkdtempSync(join(toolsFolder, "downloads-"));
  const dependencies = unpackDependencies
    ? missingDependencies(unpack).filter((name) => unpackDependencies.test(name))
    : [];
  run([...aptGet, "download", ...unpack, ...dependencies], downloads);
  for (const file of readdirSync(downloads)) run(["dpkg-deb", "--extract", file, toolsFolder], downloads);
  rmSync(downloads, { recursive: true });
}

const isExtended = process.argv.includes("--extended");
const names = process.argv.slice(2).filter((name) => name !== "--extended");
const unknown = names.find((name) => !Object.hasOwn(programs, name));
if (unknown !== undefined)
  fail(`unknown program "${unknown}". Choose from ${Object.keys(programs).join(", ")}.`);

/** @type {string[]} */
const missing = [];
for (const [name, program] of Object.entries(programs)) {
  if (names.length > 0 ? !names.includes(name) : program.isExtended && !isExtended) continue;
  if (process.platform === "darwin" && program.brew === undefined) continue;
  if (findProgram(name) === undefined) {
    if ((program.apt || program.unpack) && findProgram("apt-get")) installWithApt(program);
    else if (program.conda && findProgram("micromamba"))
      run([
        "micromamba",
        "create",
        "-qy",
        "-p",
        join(toolsFolder, name),
        "-c",
        "conda-forge",
        ...program.conda.split(" "),
      ]);
    else if (program.brew && findProgram("brew")) run(["brew", "install", ...program.brew]);
  }
  const path = findProgram(name);
  if (path === undefined) missing.push(name);
  else console.log(`${name}: ${path}`);
}
if (missing.length > 0)
  fail(`could not install ${missing.join(", ")}. Install them manually and add them to PATH.`);

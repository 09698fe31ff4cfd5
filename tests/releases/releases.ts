/** Builds other releases for upgrade tests to run. */
import { execFileSync } from "node:child_process";
import { cpSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import type { About } from "../../src/config/release.ts";

const root = fileURLToPath(new URL("../..", import.meta.url));

export const releases = [
  { version: "0.1.0", level: 1, commit: "57dd5e7" },
  { version: "0.2.0", level: 2, commit: "c123569" },
  { version: "0.3.0", level: 3, commit: "21b0d42" },
  { version: "0.4.0", level: 4, commit: "d10a94fb" },
  { version: "0.5.0", level: 5, commit: "55037c1d" },
  { version: "0.6.0", level: 6, commit: "4a000d75" },
  { version: "0.7.0", level: 7, commit: "cfa4e1a4" },
  { version: "0.8.0", level: 8, commit: "9beead67" },
  { version: "0.9.0", level: 9, commit: "d621e8ac" },
  { version: "0.10.0", level: 10, commit: "bc2cc135" },
] as const;

/** The only release that can share a live cluster with this tree. */
export const lastRelease = releases.at(-1)!;

/** The latest release that can't, although it can share one with {@link lastRelease}. */
export const tooOldRelease = releases.at(-2)!;

/** Builds the commit unless it is cached, and returns its folder. Throws if this clone doesn't have the commit. */
export function folderOf(commit: string): string {
  const script = join(root, "scripts", "revision.mjs");
  return execFileSync(process.execPath, [script, commit], {
    encoding: "utf8",
    stdio: "pipe",
  }).trim();
}

/**
 * Call it at the top of a file whose tests are long. On a busy machine, a first build takes two minutes, which would count
 * against a test's timeout.
 */
export function prebuild(...commits: string[]): void {
  for (const commit of commits) folderOf(commit);
}

/** The `ringcache` command of that commit. */
export function programOf(commit: string): string {
  return join(folderOf(commit), "dist", "cli", "main.js");
}

/** A copy of this tree's build that claims to be another release, such as a future one. */
export function fakeRelease(about: About): string {
  const folder = join(root, ".artefacts", "upgrade", about.release, "dist");
  cpSync(join(root, "dist"), folder, { recursive: true });
  const said = /(?<=\bconst thisRelease = )\{.*?\}(?=;)/s;
  const files = readdirSync(join(folder, "cli")).map((name) => join(folder, "cli", name));
  const file = files.find((one) => said.test(readFileSync(one, "utf8")));
  if (file === undefined) throw new Error("no file in the build contains the release version");
  writeFileSync(file, readFileSync(file, "utf8").replace(said, JSON.stringify(about)));
  return join(folder, "cli", "main.js");
}

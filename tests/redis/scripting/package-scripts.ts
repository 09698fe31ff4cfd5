/**
 * The Lua scripts that other packages send. `scripts.json` has only their hashes; the texts are read from the packages,
 * which are downloaded once into `.artefacts`.
 */
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { runTool } from "../../support/requirements.ts";
import { stringLiteralsIn } from "./string-literals.ts";

export interface Script {
  readonly sentBy: string;
  readonly sha1: string;
  readonly registry: keyof typeof downloaders;
  /** A release that contains the script, in its registry's notation. */
  readonly release: string;
  /** Which arguments it takes. */
  readonly shape: string;
  /** How many keys it takes. Default: 1. */
  readonly keys?: number;
}

export const scripts: readonly Script[] = JSON.parse(
  readFileSync(new URL("scripts.json", import.meta.url), "utf8"),
);
export const sha1Of = (text: string): string => createHash("sha1").update(text).digest("hex");

const artefacts = fileURLToPath(new URL("../../../.artefacts", import.meta.url));
const lockAndBucketClasses = ["RedissonLock", "RedissonBaseLock", "RedissonBucket", "renewal/LockTask"];

/** Each unpacks a release, without its dependencies, into the empty folder `cwd`. */
const downloaders = {
  async npm(release: string, cwd: string): Promise<void> {
    await runTool(
      "npm",
      ["pack", "--prefer-offline", "--loglevel=error", "--pack-destination", cwd, release],
      { cwd },
    );
    await runTool("tar", ["-xzf", readdirSync(cwd)[0]!], { cwd });
  },
  async pypi(release: string, cwd: string): Promise<void> {
    const flags = [
      "--quiet",
      "--no-deps",
      "--no-compile",
      "--no-cache-dir",
      "--only-binary=:all:",
      "--ignore-requires-python",
      "--disable-pip-version-check",
    ];
    await runTool("python3", ["-m", "pip", "install", ...flags, "--target", cwd, release], { cwd });
  },
  async maven(release: string, cwd: string): Promise<void> {
    const flags = ["-q", "-B", `-Dmaven.repo.local=${join(artefacts, "maven")}`, `-DoutputDirectory=${cwd}`];
    await runTool("mvn", [...flags, "dependency:copy", `-Dartifact=${release}`], { cwd });
    const classes = lockAndBucketClasses.map((name) => `org/redisson/${name}.class`);
    await runTool("jar", ["xf", readdirSync(cwd)[0]!, ...classes], { cwd });
  },
};

async function download({ registry, release }: Script): Promise<string> {
  const parent = join(artefacts, "script-packages", registry);
  const folder = join(parent, release.replace(/[^\w.-]+/g, "_"));
  if (existsSync(folder)) return folder;
  mkdirSync(parent, { recursive: true });
  const draft = mkdtempSync(`${folder}.draft-`);
  try {
    await downloaders[registry](release, draft);
    // Another test file may have downloaded it in the meantime.
    if (!existsSync(folder)) renameSync(draft, folder);
  } finally {
    rmSync(draft, { recursive: true, force: true });
  }
  return folder;
}

/** Some packages strip indentation or line breaks before they send a script. */
function spellingsOf(text: string): string[] {
  return [text, text.replace(/^\s+/gm, "").trim(), text.replaceAll("\n", " ")];
}

/** The texts by SHA-1. Rejects if a download fails, or if a release does not contain its script. */
export async function loadTexts(wanted: readonly Script[]): Promise<ReadonlyMap<string, string>> {
  const texts = new Map<string, string>();
  for (const script of wanted) {
    if (texts.has(script.sha1)) continue;
    const candidates = stringLiteralsIn(await download(script)).filter((text) => text.includes(".call"));
    for (const text of candidates.flatMap(spellingsOf)) texts.set(sha1Of(text), text);
  }
  const missing = wanted.filter(({ sha1 }) => !texts.has(sha1));
  if (missing.length > 0)
    throw new Error(missing.map(({ release, sha1 }) => `${release} contains no script ${sha1}`).join("\n"));
  return texts;
}

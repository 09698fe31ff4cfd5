/** Resolves an application's relative folders, so that a script that runs from another directory doesn't get its own. */
import { existsSync, realpathSync } from "node:fs";
import { dirname, isAbsolute, join, resolve, sep } from "node:path";
import { getEnvironmentData, isMainThread, setEnvironmentData } from "node:worker_threads";
import { RingcacheError } from "../base/errors.ts";

const scriptName = "ringcache.main-script";

/**
 * Returns the folder that exists in the working directory or in the script's project. A new one goes into the working
 * directory, if that is part of a project. Throws OPTION_INVALID, naming `option`, if the choice would be a guess.
 */
export function resolveFolder(path: string, option: string): string {
  if (isAbsolute(path)) return resolve(path);
  const [cwd, project] = [resolve(), projectOfScript()];
  const here = resolve(cwd, path);
  if (project === undefined || resolve(project, path) === here) return here;
  const there = resolve(project, path);
  const [found, second] = [here, there].filter((folder) => existsSync(folder));
  if (found !== undefined && second === undefined) return found;
  if (found === undefined && (cwd.startsWith(project + sep) || isProject(cwd))) return here;
  const why = found === undefined ? "neither exists" : "both exist";
  throw new RingcacheError(
    "OPTION_INVALID",
    `${option} could mean ${here} or ${there}, and ${why}: run the process in ${project}, or use an absolute path`,
  );
}

/** The nearest folder with a `package.json`. Undefined for a dependency's command, which may be installed anywhere. */
function projectOfScript(): string | undefined {
  // A worker thread's own script may belong to a thread pool's package.
  if (isMainThread) setEnvironmentData(scriptName, process.argv[1] ?? "");
  const script = String(getEnvironmentData(scriptName) ?? process.argv[1]);
  if (!isAbsolute(script)) return undefined;
  try {
    // Node.js also runs a script whose extension is omitted.
    let folder = realpathSync(existsSync(script) ? script : dirname(script));
    if (folder.split(sep).includes("node_modules")) return undefined;
    for (; !isProject(folder); folder = dirname(folder)) if (folder === dirname(folder)) return undefined;
    return folder;
  } catch {
    // The script has been deleted, or the permission model hides its folders.
    return undefined;
  }
}

function isProject(folder: string): boolean {
  return existsSync(join(folder, "package.json"));
}

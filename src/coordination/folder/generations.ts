/**
 * A bucket's folder holds one subfolder, the log of its current generation. Its name is random and never reused, so
 * no write meant for a lost generation can reach the next one.
 */
import { mkdirSync, renameSync, rmdirSync } from "node:fs";
import { join } from "node:path";
import { RingcacheError } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import { folderMode, listIfPresent, removeQuietly, systemCodeOf, unlessMissing } from "./files.ts";
import { RevisionLog } from "./revision-log.ts";
import type { Root } from "./root.ts";

const generationPattern = /^[0-9a-f]{16}$/;
/** File managers leave these in the folders that they show. */
const ignoredFiles = [".DS_Store", "Thumbs.db", "desktop.ini", ".directory"];
const attemptsMax = 10;

/** Loads the current generation. Starts a new one if there is none, or if it is damaged or the one named `lost`. */
export function openGeneration(root: Root, bucket: string, runtime: Runtime, lost?: string): RevisionLog {
  const folder = join(root.path, bucket);
  for (let attempt = 0; attempt < attemptsMax; attempt++) {
    root.prepare();
    const names = listIfPresent(folder);
    const generations = names.filter((name) => generationPattern.test(name));
    const [only] = generations.length === 1 ? generations : [];
    const log = only === undefined || only === lost ? undefined : RevisionLog.load(join(folder, only));
    if (log !== undefined) return log;
    const foreign = names.find((name) => !generations.includes(name) && !ignoredFiles.includes(name));
    if (foreign !== undefined) {
      throw root.refusal(`${join(bucket, foreign)} was not written by ringcache; move it away`);
    }
    for (const name of names) discard(root, join(folder, name));
    unlessMissing(() => create(root, folder, runtime));
  }
  const message = `The coordination folder ${root.path} is being deleted or replaced.`;
  throw new RingcacheError("COORDINATION_UNAVAILABLE", message);
}

/** Renames the log before deleting it, so that no process can append to a partly deleted log. */
function discard(root: Root, path: string): void {
  const trash = root.scratchPath();
  unlessMissing(() => renameSync(path, trash));
  removeQuietly(trash);
}

/** If several processes race, only one succeeds, because a non-empty folder can be neither removed nor replaced. */
function create(root: Root, folder: string, runtime: Runtime): void {
  const prepared = root.scratchPath();
  try {
    mkdirSync(prepared, { mode: folderMode });
    RevisionLog.initialize(join(prepared, runtime.randomBytes(8).toString("hex")), runtime);
    unlessMissing(() => rmdirSync(folder));
    renameSync(prepared, folder);
  } catch (error) {
    const isTaken = ["ENOTEMPTY", "EEXIST"].includes(systemCodeOf(error)) || listIfPresent(folder).length > 0;
    if (!isTaken) throw error;
  } finally {
    removeQuietly(prepared);
  }
}

/** Folders of backup files, as operands of `inspect` and `restore`. */
import { readdir, stat } from "node:fs/promises";
import { basename, join, resolve } from "node:path";
import { atticFolder } from "../../disk/checkpoints.ts";
import { CommandError } from "../args/command-error.ts";
import { pipe } from "./backup-files.ts";

export interface AtticFile {
  readonly name: string;
  readonly path: string;
  readonly sizeBytes: number;
  readonly modifiedAtMs: number;
  /** Why the file is not restorable; undefined for a backup. */
  readonly problem: string | undefined;
}

export interface Attic {
  readonly folder: string;
  /** Most recently modified first. */
  readonly files: readonly AtticFile[];
}

/** For a data folder, lists its attic. Returns undefined if `path` is not a folder. */
export async function listAttic(path: string): Promise<Attic | undefined> {
  if (path === pipe || !(await isFolder(path))) return undefined;
  const folder = (await isFolder(join(path, atticFolder))) ? join(path, atticFolder) : path;
  const files: AtticFile[] = [];
  for (const name of await readdir(folder)) {
    const file = join(folder, name);
    const found = await stat(file);
    if (!found.isFile()) continue;
    files.push({
      name,
      path: file,
      sizeBytes: found.size,
      modifiedAtMs: found.mtimeMs,
      problem: problemOf(name),
    });
  }
  if (basename(resolve(folder)) !== atticFolder && files.every(({ problem }) => problem !== undefined)) {
    throw new CommandError(
      `${path} contains no attic and no *.bak files. Name the data folder of one node.`,
      1,
    );
  }
  return { folder, files: files.sort((a, b) => b.modifiedAtMs - a.modifiedAtMs) };
}

/** An attic file written before 0.4.0 can be recognized only by its name. */
export function isAtticFile(path: string): boolean {
  return /^(partition-\d+-[0-9a-f]+|damaged(-[0-9a-f]+)?)\.bak$/.test(basename(path));
}

function problemOf(name: string): string | undefined {
  if (name.endsWith(".bak")) return undefined;
  if (/^journal-\d+\.log$/.test(name)) return "damaged journal; its intact writes are in damaged*.bak";
  return name.endsWith(".ckpt") ? "damaged checkpoint" : "not a *.bak file";
}

function isFolder(path: string): Promise<boolean> {
  return stat(path).then(
    (found) => found.isDirectory(),
    () => false,
  );
}

/** Atomic file replacement, for every command that writes a file: readers see the old content or the new one. */
import { randomBytes } from "node:crypto";
import type { Stats } from "node:fs";
import { type FileHandle, lstat, open, readlink, realpath, rename, rm, stat } from "node:fs/promises";
import { basename, dirname, isAbsolute, join, sep } from "node:path";
import { codeOf } from "../../disk/disk.ts";
import { NodeDisk } from "../../disk/node-disk.ts";

const privateMode = 0o600;
/** Keeps the temporary name below 255 bytes. */
const prefixLengthMax = 64;

export interface Replacement {
  /** Appends to the new content. */
  write(content: Uint8Array | string): Promise<void>;
  /** Syncs the new content and puts it in place. */
  commit(): Promise<void>;
  /** Discards the new content. Must also be called after a failed `write` or `commit`. */
  abort(): Promise<void>;
}

/** Follows symbolic links. An existing file keeps its owner, group and mode; a new one gets `newMode`. */
export async function beginReplacement(path: string, newMode: number = privateMode): Promise<Replacement> {
  // Also rejects a loop of links, which `followLinks` relies on.
  const old = await stat(path).catch(ignoreMissing);
  if (old !== undefined && !old.isFile()) throw new Error(`${path} is not a regular file`);
  const target = await followLinks(path);
  const name = `${basename(target).slice(0, prefixLengthMax)}.${randomBytes(6).toString("hex")}.part`;
  const temporary = join(dirname(target), name);
  const file = await open(temporary, "wx", old === undefined ? newMode : privateMode);
  const abort = async (): Promise<void> => {
    await file.close().finally(() => rm(temporary, { force: true }));
  };
  try {
    if (old !== undefined) await copyPermissions(old, file);
  } catch (error) {
    await abort();
    throw error;
  }
  return {
    write: (content) => file.writeFile(content),
    async commit() {
      await file.sync();
      await file.close();
      await rename(temporary, target);
      await new NodeDisk(dirname(target)).syncFolder("");
    },
    abort,
  };
}

/** {@link beginReplacement} for content that is in memory. */
export async function replaceFile(
  path: string,
  content: Uint8Array | string,
  newMode?: number,
): Promise<void> {
  const replacement = await beginReplacement(path, newMode);
  try {
    await replacement.write(content);
    await replacement.commit();
  } catch (error) {
    await replacement.abort();
    throw error;
  }
}

/** Unlike `realpath`, also resolves a link whose target does not exist yet. */
async function followLinks(path: string): Promise<string> {
  const folder = await realpath(dirname(path));
  const found = await lstat(path).catch(ignoreMissing);
  if (!found?.isSymbolicLink()) return join(folder, basename(path));
  const target = await readlink(path);
  // Not `join`, which would collapse `link/..` without following the link.
  return followLinks(isAbsolute(target) ? target : folder + sep + target);
}

async function copyPermissions({ uid, gid, mode }: Stats, file: FileHandle): Promise<void> {
  const created = await file.stat();
  if (created.uid !== uid || created.gid !== gid) {
    await file.chown(uid, gid).catch((cause: unknown) => {
      throw new Error(`cannot preserve the file's owner ${uid}:${gid}; run as that user or as root`, {
        cause,
      });
    });
  }
  if (created.mode !== mode) await file.chmod(mode & 0o7777);
}

function ignoreMissing(error: unknown): undefined {
  if (codeOf(error) !== "ENOENT") throw error;
  return undefined;
}

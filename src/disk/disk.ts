/**
 * The few file operations that persistence needs, below one folder. `node-disk.ts` is the real one; the simulator has its own, which loses
 * what wasn't synced. Both pass one contract suite (`tests/contract/disk.ts`).
 *
 * What a caller may rely on, and no more:
 * - what was written is read back by this process and the next one, but survives a loss of power only once it was synced;
 * - a file's name, new or changed, survives a loss of power only once its folder was synced; a rename takes effect wholly or not at all;
 * - after a failed `sync` nothing is known of what was written since the one before, whatever later ones say.
 *
 * Paths are relative to the folder, with forward slashes. Failures are Node's errors, with its `code`.
 */
import { isError } from "../base/errors.ts";

/**
 * `read` and `change`: a file that there is. `write`: a new one, in place of it; `synced`: the same, and what a `write` has written survives a loss of
 * power.
 */
export type OpenMode = "read" | "change" | "write" | "synced";

export interface DiskFile {
  /** Fills `bytes` from that place on; fewer only at the file's end. Returns how many. */
  read(bytes: Buffer, at: number): Promise<number>;
  /** `bytes` must stay as they are until it has ended. After a failure some of them may be written. */
  write(bytes: Uint8Array, at: number): Promise<void>;
  /** The same, before it returns: then the death of this process takes nothing back. */
  writeNow(bytes: Uint8Array, at: number): void;
  sync(): Promise<void>;
  close(): Promise<void>;
}

export interface ListedFile {
  readonly name: string;
  readonly sizeBytes: number;
}

export interface Disk {
  /** For messages. */
  readonly location: string;
  open(path: string, mode: OpenMode): Promise<DiskFile>;
  /** The files of a folder, in no order. The empty path is the folder itself. */
  list(folder: string): Promise<ListedFile[]>;
  /** Does nothing if it is there. */
  makeFolder(folder: string): Promise<void>;
  /** In place of a file that has that name. */
  rename(from: string, to: string): Promise<void>;
  /** Does nothing if there is none. */
  remove(path: string): Promise<void>;
  /** The same, before it returns. */
  removeNow(path: string): void;
  /** The names of its files, present and removed, survive a loss of power. */
  syncFolder(folder: string): Promise<void>;
  /** Undefined: the file system doesn't tell. */
  freeBytes(): Promise<number | undefined>;
  /**
   * Claims the folder among the processes that can see each other's claims; undefined: one that lives has it. Else it names where this was: who
   * made an earlier claim at the same place is dead. Empty: nobody can see it. The claim ends with {@link unclaim}, or the process.
   */
  claim(): Promise<string | undefined>;
  unclaim(): Promise<void>;
}

/** Whether the disk had no room for it. */
export function isFullError(error: unknown): boolean {
  const code = codeOf(error);
  return code === "ENOSPC" || code === "EDQUOT";
}

/** Node's code of a failure; empty if it has none. */
export function codeOf(error: unknown): string {
  const code: unknown = isError(error) && "code" in error ? error.code : undefined;
  return typeof code === "string" ? code : "";
}

/** As {@link Disk.list}, but a missing folder is empty. */
export async function listIfPresent(disk: Disk, folder: string): Promise<ListedFile[]> {
  try {
    return await disk.list(folder);
  } catch (error) {
    if (codeOf(error) === "ENOENT") return [];
    throw error;
  }
}

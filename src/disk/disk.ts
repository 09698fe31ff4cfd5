/**
 * The file operations that persistence needs, within one folder. `node-disk.ts` is the real implementation;
 * the simulator has one that loses unsynced data. Both pass the same contract suite
 * (`tests/persistence/disk-contract.ts`).
 *
 * Callers may rely only on the following:
 * - Written data is visible to this process and the next, but survives a power loss only once it is synced.
 * - A new or changed file name survives a power loss only once its folder is synced. A rename is atomic.
 * - After a failed `sync`, the state of all data written since the previous one is unknown, even if later
 *   syncs succeed.
 *
 * Paths are relative to the folder, with forward slashes. Failures are Node errors with a `code`.
 */
import { isError } from "../base/errors.ts";

/**
 * `read` and `change` open an existing file. `write` creates or truncates one. `synced` is like `write`, but
 * each completed write survives a power loss. `create` fails with EEXIST if the file exists.
 */
export type OpenMode = "read" | "change" | "write" | "synced" | "create";

export interface DiskFile {
  /**
   * Reads into `bytes` from offset `at`. Returns the number of bytes read, which is short only at the end of
   * the file.
   */
  read(bytes: Buffer, at: number): Promise<number>;
  /** `bytes` must not change until the write completes. A failed write may be partly applied. */
  write(bytes: Uint8Array, at: number): Promise<void>;
  /** Writes synchronously. Once it returns, the data survives a crash of this process. */
  writeNow(bytes: Uint8Array, at: number): void;
  sync(): Promise<void>;
  close(): Promise<void>;
}

export interface ListedFile {
  readonly name: string;
  readonly sizeBytes: number;
}

export interface Disk {
  /** The folder's path, for messages. */
  readonly location: string;
  open(path: string, mode: OpenMode): Promise<DiskFile>;
  /** The files of a folder, in no order. The empty path is the folder itself. */
  list(folder: string): Promise<ListedFile[]>;
  /** Does nothing if the folder exists. */
  makeFolder(folder: string): Promise<void>;
  /** Replaces any existing file at `to`. */
  rename(from: string, to: string): Promise<void>;
  /** Does nothing if the file is missing. */
  remove(path: string): Promise<void>;
  /** Like {@link remove}, but synchronous. */
  removeNow(path: string): void;
  /** Makes the creation, renaming and removal of the folder's files durable. */
  syncFolder(folder: string): Promise<void>;
  /** Undefined if the file system doesn't report it. */
  freeBytes(): Promise<number | undefined>;
  /**
   * Claims the folder exclusively among the processes that can see each other's claims. Returns undefined if
   * a live process holds it. Otherwise returns the claim's scope: any earlier claimant with the same scope is
   * dead. An empty scope means that no other process can see the claim. The claim lasts until {@link unclaim}
   * or the end of the process.
   */
  claim(): Promise<string | undefined>;
  unclaim(): Promise<void>;
  /** See `git-ignore.ts`. Absent in a simulation. */
  excludeFromGit?(): void;
}

/** Whether the error means that the disk is full or a quota is exceeded. */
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

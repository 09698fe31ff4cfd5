/**
 * File operations of the folder backend. They are synchronous: each takes microseconds on a local file system, and
 * heartbeats must not queue behind the application's work in the thread pool. Only fsync runs there.
 */
import { closeSync, fsync, openSync, readdirSync, readFileSync, rmSync, statSync, unlinkSync } from "node:fs";
import { promisify } from "node:util";
import { tolerateDeniedSync } from "../../base/permissions.ts";

/** The folder holds the peer secret. */
export const fileMode = 0o600;
export const folderMode = 0o700;

export function systemCodeOf(error: unknown): string {
  return (error as NodeJS.ErrnoException | undefined)?.code ?? "";
}

/** Undefined if the file or one of its folders doesn't exist. */
export function unlessMissing<T>(operation: () => T): T | undefined {
  try {
    return operation();
  } catch (error) {
    if (systemCodeOf(error) === "ENOENT") return undefined;
    throw error;
  }
}

export function readIfPresent(path: string): string | undefined {
  // Every poll looks for a file that isn't there, and an exception costs more than the extra call.
  if (statSync(path, { throwIfNoEntry: false }) === undefined) return undefined;
  return unlessMissing(() => readFileSync(path, "utf8"));
}

export function listIfPresent(path: string): string[] {
  return unlessMissing(() => readdirSync(path)) ?? [];
}

export function removeFileQuietly(path: string): void {
  try {
    unlinkSync(path);
  } catch {
    // It was never created, or a later sweep of the scratch folder tries again.
  }
}

export function removeQuietly(path: string): void {
  try {
    rmSync(path, { recursive: true, force: true });
  } catch {
    // A later sweep of the scratch folder tries again.
  }
}

/** Makes the names in the folder durable. Torn content is detected by its checksum, but a lost name would not be. */
export async function syncFolder(path: string): Promise<void> {
  // Windows can't open a folder.
  const fd = process.platform === "win32" ? undefined : unlessMissing(() => openSync(path, "r"));
  if (fd === undefined) return;
  try {
    await promisify(fsync)(fd).catch(tolerateDeniedSync);
  } finally {
    closeSync(fd);
  }
}

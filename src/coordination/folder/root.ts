/** The coordination folder itself: its creation, its permissions, its scratch space, and the wording of its failures. */
import { linkSync, lstatSync, mkdirSync, readdirSync, type Stats, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { messageOf, RingcacheError } from "../../base/errors.ts";
import { processOwner } from "../../base/machine.ts";
import type { Runtime } from "../../base/runtime.ts";
import { fileMode, folderMode, listIfPresent, removeQuietly, systemCodeOf, unlessMissing } from "./files.ts";

/** Can't collide with a bucket, because bucket names contain no dot. */
const scratchName = "ringcache.tmp";
/** Scratch files of this age belong to a killed process. A paused one that loses its file retries the write. */
const abandonedAfterMs = 60_000;

/** Explanations of permanent failures, which need an operator's action, by system error code. */
const causes: Readonly<Record<string, string>> = {
  EACCES: "permission denied; choose a folder that this user can write",
  EPERM:
    "operation not permitted; choose a folder that this user can write, on a file system with hard links",
  ERR_ACCESS_DENIED: "Node's permission model must allow reading and writing it",
  EROFS: "its file system is read-only",
  ENOSPC: "its file system is full",
  EDQUOT: "the disk quota is exhausted",
  ENOTDIR: "a part of the path is a file, not a folder",
  EEXIST: "a part of the path is a file, not a folder",
  ENAMETOOLONG: "the path is too long",
  ELOOP: "the path has a loop of symbolic links",
  ENOTSUP: "its file system has no hard links",
  ENOSYS: "its file system has no hard links",
};

export class Root {
  readonly path: string;
  readonly #runtime: Runtime;
  readonly #scratch: string;

  constructor(path: string, runtime: Runtime) {
    this.path = path;
    this.#runtime = runtime;
    this.#scratch = join(path, scratchName);
  }

  /** Creates the folders if necessary. Throws COORDINATION_REFUSED if another user could modify them. */
  prepare(): void {
    mkdirSync(this.path, { recursive: true, mode: folderMode });
    const exposure = exposureOf(statSync(this.path));
    if (exposure !== undefined) throw this.refusal(exposure);
    const isEmpty = readdirSync(this.path).length === 0;
    mkdirSync(this.#scratch, { recursive: true, mode: folderMode });
    // Keeps the peer secret out of the application's repository.
    if (isEmpty) writeFileSync(join(this.path, ".gitignore"), "*\n", { mode: fileMode });
  }

  /** Throws unless files can be written and hard-linked, as every bucket write requires. */
  probe(): void {
    const [file, link] = [this.scratchPath(), this.scratchPath()];
    try {
      writeFileSync(file, "probe", { mode: fileMode });
      linkSync(file, link);
    } finally {
      removeQuietly(file);
      removeQuietly(link);
    }
  }

  /** An unused path on the same file system. */
  scratchPath(): string {
    return join(this.#scratch, this.#runtime.randomBytes(8).toString("hex"));
  }

  /** Removes scratch files left by killed processes. */
  sweep(): void {
    for (const name of listIfPresent(this.#scratch)) {
      const path = join(this.#scratch, name);
      const stats = unlessMissing(() => lstatSync(path));
      if (stats && this.#runtime.wallMs() - stats.mtimeMs > abandonedAfterMs) removeQuietly(path);
    }
  }

  refusal(why: string, cause?: unknown): RingcacheError {
    const message = `Cannot use the coordination folder ${this.path}: ${why}.`;
    return new RingcacheError("COORDINATION_REFUSED", message, { cause });
  }

  translate(error: unknown): RingcacheError {
    if (error instanceof RingcacheError) return error;
    const code = systemCodeOf(error);
    const why = causes[code];
    if (why !== undefined) return this.refusal(`${why} (${code})`, error);
    const message = `Cannot use the coordination folder ${this.path}: ${messageOf(error)}.`;
    return new RingcacheError("COORDINATION_UNAVAILABLE", message, { cause: error });
  }
}

/**
 * Returns why the folder's permissions are unsafe, if they are. Any user with write access could replace the
 * peer secret and join the cluster.
 */
function exposureOf({ mode, uid, gid }: Stats): string | undefined {
  const owner = processOwner();
  if (owner === undefined) return undefined;
  // Many distributions give each user a group with the same number, and make new folders writable for that group.
  const isGroupPrivate = gid === uid && uid !== 0;
  if ((mode & 0o002) !== 0 || ((mode & 0o020) !== 0 && !isGroupPrivate)) {
    return "other users can write to it; restrict it with `chmod 700`, or name a new folder inside it";
  }
  if (uid === owner) return undefined;
  return `it belongs to user ${uid}, and this process runs as user ${owner}; run all nodes and commands as its owner`;
}

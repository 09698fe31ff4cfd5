/**
 * One generation of a bucket: a folder with one file per recent revision, named by its number. A writer
 * completes the file elsewhere and hard-links it to the next number, which succeeds for only one writer.
 * There are no locks, so a process can be killed or paused at any point.
 *
 * Every {@link snapshotEvery}th revision contains the whole bucket, and its writer deletes old files. This
 * frees their names, so a process that was paused could link a number that has been used before. Files are
 * therefore deleted in ascending order, and after reading or linking a file, a process checks that the
 * revision it started from still exists. If so, no later name has been freed yet, and the files are the
 * original ones.
 */
import { linkSync, mkdirSync, unlinkSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import type { Runtime } from "../../base/runtime.ts";
import { fileMode, folderMode, listIfPresent, readIfPresent, systemCodeOf, unlessMissing } from "./files.ts";
import {
  decodeRevision,
  encodeRevision,
  idOf,
  type Revision,
  type RevisionFile,
  type StoredEntry,
} from "./revision-file.ts";

export const snapshotEvery = 32;

/** Sets or removes a key's value, or purges its tombstone. */
export type Edit = Omit<StoredEntry, "revision"> | { readonly forgets: string };

/** `unknown`: the link succeeded, but perhaps on a name that had been freed. */
export type AppendResult = "appended" | "taken" | "unknown";

export class RevisionLog {
  readonly path: string;
  #head: RevisionFile;
  /** Oldest first. Removed keys have an entry without a value. */
  #entries = new Map<string, StoredEntry>();

  private constructor(path: string, snapshot: RevisionFile) {
    this.path = path;
    this.#head = snapshot;
    this.#apply(snapshot);
  }

  /** Creates the folder of an empty log. */
  static initialize(path: string, runtime: Runtime): void {
    mkdirSync(path, { mode: folderMode });
    const { content } = encodeRevision({ nonce: newNonce(runtime), revision: 0, parent: "", entries: [] });
    writeFileSync(join(path, "0"), content, { mode: fileMode });
  }

  /** Undefined if the log is missing or damaged. */
  static load(path: string): RevisionLog | undefined {
    for (;;) {
      const listed = revisionsIn(path);
      const start = latestSnapshot(listed);
      const snapshot = start === undefined ? undefined : readRevision(path, start);
      const log = snapshot && snapshot !== "damaged" ? new RevisionLog(path, snapshot) : undefined;
      const end = log && (log.#readNewRevisions() ? log.head.revision : undefined);
      const isWhole = end !== undefined && end >= listed.at(-1)!;
      // A cleanup follows a new snapshot. Without one, no name was freed while the files were read.
      if (latestSnapshot(revisionsIn(path)) === start) return isWhole ? log : undefined;
    }
  }

  get generation(): string {
    return basename(this.path);
  }

  get head(): RevisionFile {
    return this.#head;
  }

  get entries(): ReadonlyMap<string, StoredEntry> {
    return this.#entries;
  }

  /**
   * Catches up to the latest revision. Returns false and changes nothing if the log is missing or damaged, or
   * has lost revisions.
   */
  advance(): boolean {
    if (this.#readNewRevisions()) return true;
    const reloaded = RevisionLog.load(this.path);
    if (reloaded === undefined) return false;
    // Only a cleanup may legitimately remove the head, and it always keeps at least one snapshot interval of
    // revisions.
    if (reloaded.head.revision <= this.#head.revision + snapshotEvery) return false;
    this.#head = reloaded.#head;
    this.#entries = reloaded.#entries;
    return true;
  }

  /** The compare-and-set. The file is written to the unused path `source`, which the caller removes. */
  append(edit: Edit, source: string, runtime: Runtime): AppendResult {
    const parent = this.#head;
    const { file, content } = encodeRevision(this.#next(edit, runtime));
    writeFileSync(source, content, { mode: fileMode });
    try {
      linkSync(source, join(this.path, String(file.revision)));
    } catch (error) {
      if (systemCodeOf(error) === "EEXIST") return "taken";
      throw error;
    }
    if (!this.#exists(parent)) return "unknown";
    this.#apply(file);
    return "appended";
  }

  /** Deletes the files before the previous snapshot. The order matters: see the top of this file. */
  cleanUp(): void {
    const keptFrom = this.#head.revision - (this.#head.revision % snapshotEvery) - snapshotEvery;
    for (const revision of revisionsIn(this.path)) {
      if (revision < keptFrom) unlessMissing(() => unlinkSync(join(this.path, String(revision))));
    }
  }

  #next(edit: Edit, runtime: Runtime): Revision {
    const revision = this.#head.revision + 1;
    const next: Revision = {
      nonce: newNonce(runtime),
      revision,
      parent: this.#head.id,
      ...("forgets" in edit ? { ...edit, entries: [] } : { entries: [{ ...edit, revision }] }),
    };
    if (!isSnapshot(revision)) return next;
    const entries = new Map(this.#entries);
    applyTo(entries, next);
    return { ...next, entries: [...entries.values()] };
  }

  /**
   * Applies the files after the head. Returns false and changes nothing if any of them may be missing,
   * damaged or a reused name.
   */
  #readNewRevisions(): boolean {
    const files: RevisionFile[] = [];
    for (let last = this.#head; ;) {
      const file = readRevision(this.path, last.revision + 1);
      if (file === undefined) break;
      if (file === "damaged" || file.parent !== last.id) return false;
      files.push(file);
      last = file;
    }
    if (!this.#exists(this.#head)) return false;
    for (const file of files) this.#apply(file);
    return true;
  }

  #exists({ revision, id }: RevisionFile): boolean {
    return idOf(readIfPresent(join(this.path, String(revision))) ?? "") === id;
  }

  #apply(file: RevisionFile): void {
    if (isSnapshot(file.revision)) this.#entries.clear();
    applyTo(this.#entries, file);
    this.#head = file;
  }
}

export function isSnapshot(revision: number): boolean {
  return revision % snapshotEvery === 0;
}

function applyTo(entries: Map<string, StoredEntry>, revision: Revision): void {
  if (revision.forgets !== undefined) entries.delete(revision.forgets);
  for (const entry of revision.entries) {
    entries.delete(entry.key);
    entries.set(entry.key, entry);
  }
}

function newNonce(runtime: Runtime): string {
  return runtime.randomBytes(8).toString("hex");
}

function readRevision(folder: string, revision: number): RevisionFile | "damaged" | undefined {
  const path = join(folder, String(revision));
  const content = readIfPresent(path);
  if (content === undefined) return undefined;
  const file = decodeRevision(content, path);
  return file?.revision === revision ? file : "damaged";
}

/** Lists the folder's revision numbers in ascending order. */
function revisionsIn(folder: string): number[] {
  const names = listIfPresent(folder).filter((name) => /^(0|[1-9]\d{0,14})$/.test(name));
  return names.map(Number).sort((a, b) => a - b);
}

function latestSnapshot(revisions: readonly number[]): number | undefined {
  return revisions.findLast(isSnapshot);
}

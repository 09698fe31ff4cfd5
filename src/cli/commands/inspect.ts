import { messageOf } from "../../base/errors.ts";
import { keepAlive } from "../../base/runtime.ts";
import { type BackupAbout, BackupReader } from "../../disk/backup-file.ts";
import type { ExportMetadata } from "../../node/backup/exported-partition.ts";
import { type Attic, type AtticFile, listAttic } from "../client/attic.ts";
import { type Source, withSource } from "../client/backup-files.ts";
import { type ClientContext, printResult } from "../client/client.ts";
import { alignColumns, type Fact, factLine } from "../terminal/columns.ts";
import { printable } from "../terminal/printable.ts";
import { Progress } from "../terminal/progress.ts";
import { formatBytes } from "../terminal/status-view.ts";

/** A summary of a backup file. */
interface Contents {
  readonly about: BackupAbout;
  readonly sizeBytes: number;
  /** The entry count of each partition, in partition order. */
  readonly entries: readonly number[];
  readonly total: number;
}

const dateTime = new Intl.DateTimeFormat("sv-SE", { dateStyle: "short", timeStyle: "medium" });

/** `ringcache inspect FILE|FOLDER|-`: reads each backup completely; exit code 0 if all are intact. */
export async function inspect(context: ClientContext): Promise<number> {
  const [path = ""] = context.operands;
  const attic = await listAttic(path);
  return attic === undefined ? inspectFile(path, context) : inspectAttic(attic, context);
}

async function inspectFile(path: string, context: ClientContext): Promise<number> {
  const { about, entries, sizeBytes, total } = await withSource(path, context, (source) =>
    read(source, context),
  );
  const { platform, partitions, release, atMs } = about;
  const known = { platform, release, at_ms: atMs, partitions, entries: total, size_bytes: sizeBytes };
  const facts: Fact[] = [
    ["state", "complete and valid"],
    ["platform", about.platform],
    ["made", `${dateTime.format(atMs)}, by ringcache ${about.release}`],
    ["partitions", String(about.partitions)],
    ["entries", total.toLocaleString("en-US")],
    ["size", formatBytes(sizeBytes)],
  ];
  const words = facts.map((fact) => `${factLine(fact)}\n`).join("");
  await printResult(context, { ...known, entries_by_partition: entries }, words);
  return 0;
}

/** One file of a folder, as `--json` shows it. */
interface FileReport {
  readonly name: string;
  readonly restorable: boolean;
  readonly entries: number;
  readonly size_bytes: number;
  readonly at_ms: number;
  readonly problem?: string;
}

async function inspectAttic(attic: Attic, context: ClientContext): Promise<number> {
  const files: FileReport[] = [];
  let exitCode = 0;
  for (const file of attic.files) {
    const report = await reportOf(file, context);
    if (file.problem === undefined && !report.restorable) exitCode = 1;
    files.push(report);
  }
  files.sort((a, b) => b.at_ms - a.at_ms);
  const entries = files.reduce((sum, file) => sum + file.entries, 0);
  const words = files.length === 0 ? `${attic.folder} is empty.\n` : tableOf(files);
  await printResult(context, { folder: attic.folder, entries, files }, words);
  return exitCode;
}

async function reportOf(file: AtticFile, context: ClientContext): Promise<FileReport> {
  const { name, path, problem, sizeBytes, modifiedAtMs } = file;
  const listed = {
    name,
    restorable: false,
    entries: 0,
    size_bytes: sizeBytes,
    at_ms: Math.round(modifiedAtMs),
  };
  if (problem !== undefined) return { ...listed, problem };
  try {
    const { about, total } = await withSource(path, context, (source) => read(source, context));
    return { ...listed, restorable: true, entries: total, at_ms: about.atMs };
  } catch (error) {
    return { ...listed, problem: messageOf(error) };
  }
}

function tableOf(files: readonly FileReport[]): string {
  const rows = files.map(({ name, restorable, entries, size_bytes, at_ms, problem }) => {
    const [count, note] = restorable
      ? [entries.toLocaleString("en-US"), ""]
      : ["-", `  not restorable: ${problem}`];
    return [name, count, formatBytes(size_bytes), dateTime.format(at_ms) + note];
  });
  const columns = [{}, { width: 11, right: true }, { width: 8, right: true }];
  const lines = alignColumns([["FILE", "ENTRIES", "SIZE", "WRITTEN"], ...rows], columns);
  return lines.map((line) => `${printable(line)}\n`).join("");
}

async function read(source: Source, { runtime, terminal }: ClientContext): Promise<Contents> {
  const release = keepAlive();
  const progress = new Progress({ stream: terminal.stderr, runtime, env: terminal.env });
  let about: BackupAbout | undefined;
  let sizeBytes = 0;
  const entries: number[] = [];
  const reader = new BackupReader(source.name, {
    begin: (found) => {
      about = found;
    },
    partition: (header) => {
      entries.push((JSON.parse(header.about.toString("utf8")) as ExportMetadata).entries);
    },
  });
  try {
    await reader.read({
      read: async (bytes, at) => {
        const count = await source.file.read(bytes, at);
        sizeBytes = at + count;
        const [done, total] = [sizeBytes, source.sizeBytes].map((size) => Math.ceil(size / 1024 ** 2));
        progress.step({ done: done!, total: total!, text: "MB read" });
        return count;
      },
    });
    return { about: about!, sizeBytes, entries, total: entries.reduce((sum, count) => sum + count, 0) };
  } finally {
    progress.clear();
    release();
  }
}

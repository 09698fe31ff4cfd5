import { messageOf } from "../../base/errors.ts";
import { keepAlive } from "../../base/runtime.ts";
import { BackupReader } from "../../disk/backup-file.ts";
import type { AtticEntry } from "../../node/backup/merge-plan.ts";
import {
  firstOccurrences,
  type KeyFilter,
  type RestoreUnit,
  type SavedPartition,
  unitVisitor,
} from "../../node/backup/restore-units.ts";
import { SplitCollection } from "../../node/backup/split-collection.ts";
import { CommandError } from "../args/command-error.ts";
import { type Attic, isAtticFile, listAttic } from "../client/attic.ts";
import { AtticMerge } from "../client/attic-merge.ts";
import { type Source, withSource } from "../client/backup-files.ts";
import { type ClientContext, printResult } from "../client/client.ts";
import { clockOf, Importer } from "../client/importer.ts";
import { RestoreTally } from "../client/restore-tally.ts";
import { RetryPolicy } from "../client/retry-policy.ts";
import { printable } from "../terminal/printable.ts";
import { formatDuration, Progress } from "../terminal/progress.ts";
import { formatBytes } from "../terminal/status-view.ts";

/** The maximum number of restore units in flight. Reading pauses while others are queued. */
const inFlightMax = 4;

/**
 * `ringcache restore FILE|FOLDER|-`: exits with code 0 once every entry is restored, has expired, or was
 * skipped in favour of a live key.
 */
export async function restore(context: ClientContext): Promise<number> {
  const { operands, runtime, values } = context;
  if (values.replace && values["keep-existing"])
    throw new CommandError("--replace can't be combined with --keep-existing.", 2);
  const [path = ""] = operands;
  const attic = await listAttic(path);
  const listed = new Set<string>();
  const paths = attic === undefined ? [path] : await newestFirst(attic, listed, context);
  if (paths.length === 0) await context.err(`${attic?.folder} contains no backups.\n`);
  const release = keepAlive();
  const fromMs = runtime.monotonicMs();
  // The newest file decides a key even if its entry has expired: an older value must not come back.
  const work = new Restore(context, paths.length > 1 ? firstOccurrences(runtime) : () => true);
  const { tally } = work;
  try {
    for (let files = paths; files.length > 0;) {
      for (const file of files) await withSource(file, context, (source) => work.run(source));
      // A node that has just started may have added files, which the operator is about to delete.
      files = attic === undefined ? [] : await newestFirst((await listAttic(path))!, listed, context);
    }
  } catch (error) {
    throw new CommandError(`${messageOf(error)} Before the failure, ${tally.summary}.`, 1, { cause: error });
  } finally {
    release();
  }
  const { stored, kept, expired, ...others } = tally.counts;
  const report = {
    stored,
    kept,
    expired,
    ...Object.fromEntries(Object.entries(others).filter(([, n]) => n > 0)),
  };
  await printResult(
    context,
    report,
    `${tally.summary} in ${formatDuration(runtime.monotonicMs() - fromMs)}.\n`,
  );
  if (others.conflicts > 0) throw new CommandError(tally.conflictReport, 1);
  return 0;
}

/** Orders by the time recorded in each backup, which survives copying the folder. Skips the files in `listed`, and adds the others. */
async function newestFirst({ files }: Attic, listed: Set<string>, context: ClientContext): Promise<string[]> {
  const backups: { path: string; atMs: number }[] = [];
  for (const { path, problem } of files) {
    if (listed.has(path)) continue;
    listed.add(path);
    if (problem !== undefined) {
      await context.err(`Skipping ${printable(path)}: not restorable (${problem}).\n`);
      continue;
    }
    const { atMs } = await withSource(path, context, ({ file }) =>
      new BackupReader(path, {}).readAbout(file),
    );
    backups.push({ path, atMs });
  }
  return backups.sort((a, b) => b.atMs - a.atMs).map(({ path }) => path);
}

class Restore {
  readonly tally = new RestoreTally();
  readonly #context: ClientContext;
  readonly #accepts: KeyFilter;
  readonly #importer: Importer;
  readonly #merge: AtticMerge;
  readonly #progress: Progress;
  readonly #waiting: (() => Promise<void>)[] = [];
  #inFlight = 0;
  /** The attic replica that is being read. It is merged once it is complete. */
  #replica: { readonly saved: SavedPartition; readonly entries: AtticEntry[] } | undefined;
  /** Replicas are merged one at a time, because each needs memory for its live partition. */
  #merged: Promise<void> = Promise.resolve();
  #readBytes = 0;
  #sizeBytes = 0;
  #failure: unknown;
  /** Called when a task has ended. */
  #ended: () => void = () => {};

  constructor(context: ClientContext, accepts: KeyFilter) {
    const { runtime, terminal, values } = context;
    const retries = new RetryPolicy(context);
    const policy = values.replace ? "replace" : values["keep-existing"] ? "keep" : "report";
    this.#context = context;
    this.#accepts = accepts;
    this.#importer = new Importer(runtime, retries);
    this.#merge = new AtticMerge({ runtime, retries, importer: this.#importer, policy, tally: this.tally });
    this.#progress = new Progress({ stream: terminal.stderr, runtime, env: terminal.env });
  }

  async run(source: Source): Promise<void> {
    this.#sizeBytes = source.sizeBytes;
    const isAttic = (saved: SavedPartition): boolean => saved.attic !== undefined || isAtticFile(source.name);
    const visitor = unitVisitor(this.#accepts, {
      add: (unit, saved) => (isAttic(saved) ? this.#collect(unit, saved) : this.#store(unit, saved)),
      end: (saved) => isAttic(saved) && this.#mergeReplica(saved),
    });
    const damage = await new BackupReader(source.name, visitor)
      .read({ read: (bytes, at) => this.#read(source, bytes, at) })
      .catch((error: unknown) => error);
    if (this.#replica !== undefined) {
      const { attic, ...saved } = this.#replica.saved;
      this.#mergeReplica({ ...saved, ...(attic && { attic: { ...attic, isPartial: true } }) });
    }
    await this.#until(() => this.#inFlight === 0 && this.#waiting.length === 0);
    this.#progress.clear();
    // A task's failure takes precedence: it stops the reading, which makes the file look truncated.
    if (this.#failure !== undefined) throw this.#failure;
    if (damage !== undefined) throw damage;
  }

  #store(unit: RestoreUnit, { clockOffsetMs }: SavedPartition): void {
    const { runtime, values } = this.#context;
    this.#enqueue(async () =>
      this.tally.add(await this.#importer.store(unit, clockOf(runtime, clockOffsetMs), values.replace)),
    );
  }

  #collect(unit: RestoreUnit, saved: SavedPartition): void {
    this.#replica ??= { saved, entries: [] };
    for (const entry of unit instanceof SplitCollection ? [unit] : unit) this.#replica.entries.push(entry);
  }

  #mergeReplica(saved: SavedPartition): void {
    const entries = this.#replica?.entries ?? [];
    this.#replica = undefined;
    this.#enqueue(() => {
      this.#merged = this.#merged.then(() => this.#merge.restore(saved, entries));
      return this.#merged;
    });
  }

  /** Reads more of the file, with backpressure: waits until no task is queued. */
  async #read({ file }: Source, bytes: Buffer, at: number): Promise<number> {
    await this.#until(
      () => this.#waiting.length === 0 && (this.#replica === undefined || this.#inFlight === 0),
    );
    if (this.#failure !== undefined) return 0;
    const count = await file.read(bytes, at);
    this.#readBytes = at + count;
    return count;
  }

  async #until(holds: () => boolean): Promise<void> {
    while (!holds()) {
      await new Promise<void>((resolve) => {
        this.#ended = resolve;
      });
    }
  }

  #enqueue(task: () => Promise<void>): void {
    if (this.#failure !== undefined) return;
    this.#waiting.push(task);
    this.#begin();
  }

  #begin(): void {
    while (this.#inFlight < inFlightMax && this.#waiting.length > 0) {
      this.#inFlight++;
      void this.#execute(this.#waiting.shift()!);
    }
  }

  async #execute(task: () => Promise<void>): Promise<void> {
    try {
      await task();
      this.#show();
    } catch (error) {
      this.#failure ??= error;
      this.#waiting.length = 0;
    }
    this.#inFlight--;
    this.#begin();
    this.#ended();
  }

  #show(): void {
    const [done, total] = [this.#readBytes, this.#sizeBytes].map((size) => Math.ceil(size / 1024 ** 2));
    const text = total === 0 ? formatBytes(this.#readBytes) : "MB";
    this.#progress.step({ done: done!, total: total!, text: `${text}, ${this.tally.summary}` });
  }
}

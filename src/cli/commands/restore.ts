import { messageOf } from "../../base/errors.ts";
import { keepAlive } from "../../base/runtime.ts";
import { SplitCollection } from "../../cache/exports/split-collection.ts";
import type { Imported } from "../../cache/import.ts";
import { BackupReader } from "../../disk/backup-file.ts";
import { CommandError } from "../args/command-error.ts";
import { type Attic, listAttic } from "../client/attic.ts";
import { type Source, withSource } from "../client/backup-files.ts";
import { answer, type ClientContext } from "../client/client.ts";
import { firstOccurrences, type KeyFilter, type RestoreUnit, unitVisitor } from "../client/restore-units.ts";
import { RetryPolicy } from "../client/retry-policy.ts";
import { printable } from "../terminal/printable.ts";
import { formatDuration, Progress } from "../terminal/progress.ts";
import { formatBytes } from "../terminal/status-view.ts";

/** Units in flight. Reading pauses while others are queued. */
const underWayMax = 4;
/** A staging key can be lost to eviction, expiry or a failover. */
const stagingAttemptsMax = 3;

/** `ringcache restore FILE|FOLDER|- [--replace]`: exit code 0 once every entry is there, has expired, or had to give way to one that there was. */
export async function restore(context: ClientContext): Promise<number> {
  const { operands, runtime } = context;
  const [path = ""] = operands;
  const attic = await listAttic(path);
  const paths = attic === undefined ? [path] : await newestFirst(attic, context);
  const release = keepAlive();
  const fromMs = runtime.monotonicMs();
  // The newest file decides a key even if its entry has expired: an older value must not come back.
  const work = new Restore(context, paths.length > 1 ? firstOccurrences(runtime) : () => true);
  try {
    for (const file of paths) await withSource(file, context, (source) => work.run(source));
    const words = `${work.summary} in ${formatDuration(runtime.monotonicMs() - fromMs)}.\n`;
    await answer(context, work.counts, words);
    return 0;
  } catch (error) {
    throw new CommandError(`${messageOf(error)} Before the failure, ${work.summary}.`, 1, { cause: error });
  } finally {
    release();
  }
}

/** Orders by the time recorded in each backup, which survives copying the folder. */
async function newestFirst({ folder, files }: Attic, context: ClientContext): Promise<string[]> {
  const backups: { path: string; atMs: number }[] = [];
  for (const { path, problem } of files) {
    if (problem !== undefined) {
      await context.err(`Skipping ${printable(path)}: not restorable (${problem}).\n`);
      continue;
    }
    const { atMs } = await withSource(path, context, ({ file }) =>
      new BackupReader(path, {}).readAbout(file),
    );
    backups.push({ path, atMs });
  }
  if (backups.length === 0) await context.err(`${folder} contains no backups.\n`);
  return backups.sort((a, b) => b.atMs - a.atMs).map(({ path }) => path);
}

/** What becomes of entries, as nodes say it. */
const countNames = ["stored", "kept", "expired"] as const;

class Restore {
  readonly #context: ClientContext;
  readonly #accepts: KeyFilter;
  readonly #patience: RetryPolicy;
  readonly #progress: Progress;
  readonly #waiting: RestoreUnit[] = [];
  #underWay = 0;
  #readBytes = 0;
  #sizeBytes = 0;
  #failure: unknown;
  /** Called when a unit has ended. */
  #ended: () => void = () => {};
  readonly counts: Imported = { stored: 0, kept: 0, expired: 0 };

  constructor(context: ClientContext, accepts: KeyFilter) {
    const { runtime, terminal } = context;
    this.#context = context;
    this.#accepts = accepts;
    this.#patience = new RetryPolicy(context);
    this.#progress = new Progress({ stream: terminal.stderr, runtime, env: terminal.env });
  }

  /** Without an end. */
  get summary(): string {
    const { stored, kept, expired } = this.counts;
    const count = (number: number): string => number.toLocaleString("en-US");
    const others = [
      ...(kept > 0 ? [`${count(kept)} already existed and were kept`] : []),
      ...(expired > 0 ? [`${count(expired)} had expired`] : []),
    ];
    return [`${count(stored)} entries were restored`, ...others].join(", ");
  }

  async run(source: Source): Promise<void> {
    this.#sizeBytes = source.sizeBytes;
    const visitor = unitVisitor(this.#accepts, (unit) => {
      if (this.#failure !== undefined) return;
      this.#waiting.push(unit);
      this.#begin();
    });
    const damage = await new BackupReader(source.name, visitor)
      .read({ read: (bytes, at) => this.#read(source, bytes, at) })
      .catch((error: unknown) => error);
    await this.#until(() => this.#underWay === 0 && this.#waiting.length === 0);
    this.#progress.clear();
    // First: the reader got no more after it.
    if (this.#failure !== undefined) throw this.#failure;
    if (damage !== undefined) throw damage;
  }

  /** More of the file, once the nodes have taken most of what there was. */
  async #read({ file }: Source, bytes: Buffer, at: number): Promise<number> {
    await this.#until(() => this.#waiting.length === 0);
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

  #begin(): void {
    while (this.#underWay < underWayMax && this.#waiting.length > 0) {
      this.#underWay++;
      void this.#import(this.#waiting.shift()!);
    }
  }

  async #import({ content, clockOffsetMs }: RestoreUnit): Promise<void> {
    const nowMs = (): number => Math.max(Math.round(this.#context.runtime.wallMs() + clockOffsetMs), 0);
    try {
      const counts =
        content instanceof SplitCollection
          ? await this.#stage(content, nowMs)
          : await this.#post(() => `now=${nowMs()}`, content);
      for (const name of countNames) this.counts[name] += counts[name];
      this.#show();
    } catch (error) {
      this.#failure ??= error;
      this.#waiting.length = 0;
    }
    this.#underWay--;
    this.#begin();
    this.#ended();
  }

  /** See `importBatch`. */
  async #stage(collection: SplitCollection, nowMs: () => number): Promise<Imported> {
    for (let attempt = 0; attempt < stagingAttemptsMax; attempt++) {
      const id = this.#context.runtime.randomBytes(8).toString("hex");
      for (const { image, isLast } of collection.batches()) {
        const end = isLast ? `&count=${collection.count}` : "";
        const counts = await this.#post(() => `staging=${id}&at=${nowMs()}${end}`, image);
        if (countNames.some((name) => counts[name] > 0)) return counts;
      }
    }
    const key = printable(collection.key.toString("utf8"));
    throw new CommandError(
      `Cannot restore ${key}: its staging key was lost ${stagingAttemptsMax} times. Check that it fits in --max-memory.`,
      1,
    );
  }

  /** `query` is evaluated for each retry, because it contains the time. */
  async #post(query: () => string, image: Buffer): Promise<Imported> {
    const replace = this.#context.values.replace ? "&replace=true" : "";
    const body = await this.#patience.until((url) =>
      this.#patience.ask(url, `/import?${query()}${replace}`, image),
    );
    return JSON.parse(body.toString("utf8")) as Imported;
  }

  #show(): void {
    const [done, total] = [this.#readBytes, this.#sizeBytes].map((size) => Math.ceil(size / 1024 ** 2));
    const text = total === 0 ? formatBytes(this.#readBytes) : "MB";
    this.#progress.step({ done: done!, total: total!, text: `${text}, ${this.summary}` });
  }
}

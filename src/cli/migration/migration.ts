/** The two passes over the source's keys: copying and verifying. */
import { CommandError } from "../args/command-error.ts";
import type { Progress } from "../terminal/progress.ts";
import { Comparer } from "./comparer.ts";
import { ignoreRefusal, isRefusal, Refusal } from "./connection.ts";
import { Changed, Copier, type CopyOptions } from "./copier.ts";
import { KeyReader, type SourceKey, Unsupported } from "./key-reader.ts";
import type { ProblemKind, Summary } from "./summary.ts";
import { isTemporary, temporaryPattern } from "./temporary-key.ts";

export interface MigrationOptions extends CopyOptions {
  readonly match: string;
  readonly summary: Summary;
  readonly progress: Progress;
}

export interface DatabasePair {
  readonly from: number;
  readonly to: number;
}

interface Pass {
  readonly database: number;
  readonly verb: string;
  readonly failure: ProblemKind;
  /** Returns the reason if the key fails. `found` is undefined if the key is gone. */
  visit(found: SourceKey | undefined): Promise<string | undefined>;
}

/** Several pages are in flight, so that the source, the target and this process work at the same time. */
const workers = 3;
/** Bounds the total size of the keys that one worker handles concurrently. */
const groupBytesMax = 2 * 1024 * 1024;
const attemptsMax = 3;

export class Migration {
  readonly #options: MigrationOptions;
  readonly #reader: KeyReader;
  readonly #copier: Copier;
  readonly #comparer: Comparer;

  constructor(options: MigrationOptions) {
    this.#options = options;
    this.#reader = new KeyReader(options.source, options.runtime);
    this.#copier = new Copier(options);
    this.#comparer = new Comparer(options);
  }

  async copy({ from, to }: DatabasePair): Promise<void> {
    const { target, isDryRun } = this.#options;
    const hasDatabase = await target.select(to);
    if (hasDatabase && !isDryRun) await this.#removeTemporaryKeys().catch(ignoreRefusal);
    const visit: Pass["visit"] = hasDatabase
      ? (found) => this.#copyKey(found)
      : async () => `the target has no database ${to}`;
    await this.#run({ database: from, verb: "read", failure: "skipped", visit });
  }

  async verify({ from, to }: DatabasePair): Promise<void> {
    if (!(await this.#options.target.select(to))) return;
    await this.#run({
      database: from,
      verb: "compared",
      failure: "mismatched",
      visit: (found) => this.#verifyKey(found),
    });
  }

  async #copyKey(found: SourceKey | undefined): Promise<string | undefined> {
    const { counts } = this.#options.summary;
    const outcome = found === undefined ? "expired" : await this.#copier.copy(found);
    if (outcome !== "exists") {
      counts[outcome]++;
      return undefined;
    }
    // An identical key is no conflict: it comes from an earlier run, or SCAN has repeated it.
    const comparison = await this.#comparer.compare(found!);
    if (comparison === "different") return "exists in the target with another value or TTL (see --replace)";
    if (comparison !== "equal") throw new Changed();
    counts.unchanged++;
    return undefined;
  }

  async #verifyKey(found: SourceKey | undefined): Promise<string | undefined> {
    const comparison = found === undefined ? "expired" : await this.#comparer.compare(found);
    if (comparison === "equal") this.#options.summary.counts.verified++;
    return comparison === "equal" || comparison === "expired" ? undefined : `${comparison} in the target`;
  }

  async #removeTemporaryKeys(): Promise<void> {
    const { target, signal } = this.#options;
    for await (const keys of target.scan(temporaryPattern)) {
      signal.throwIfAborted();
      await Promise.all(keys.map((key) => target.send("UNLINK", key)));
    }
  }

  async #run(pass: Pass): Promise<void> {
    const { source, match, progress, signal } = this.#options;
    if (!(await source.select(pass.database)))
      throw new CommandError(`The source has no database ${pass.database}.`, 1);
    const total = match === "*" ? ((await source.size().catch(ignoreRefusal)) ?? 0) : 0;
    const text = `keys of database ${pass.database} ${pass.verb}`;
    const pages = source.scan(match);
    let done = 0;
    progress.step({ done, total, text });
    // A worker that fails closes the shared generator, which stops the others.
    const work = async (): Promise<void> => {
      for await (const keys of pages) {
        signal.throwIfAborted();
        await this.#visitAll(
          pass,
          keys.filter((key) => !isTemporary(key)),
        );
        done += keys.length;
        progress.step({ done, total, text });
      }
    };
    await finishAll(Array.from({ length: workers }, work));
  }

  async #visitAll(pass: Pass, keys: readonly Buffer[], attempt = 1): Promise<void> {
    const { summary, signal } = this.#options;
    const again: Buffer[] = [];
    const note = (key: Buffer, reason: string | undefined): void => {
      if (reason !== undefined) summary.note(pass.failure, reason, pass.database, key);
    };
    const failed = (key: Buffer, error: unknown): void => {
      if (error instanceof Changed || isRefusal(error, "WRONGTYPE") || isRefusal(error, "ERR no such key")) {
        if (attempt < attemptsMax) again.push(key);
        else note(key, "kept changing in the source, or was evicted from the target");
      } else if (error instanceof Unsupported || error instanceof Refusal) note(key, error.message);
      else throw error;
    };
    const described = await Promise.allSettled(keys.map((key) => this.#reader.describe(key)));
    for (const [i, result] of described.entries())
      if (result.status === "rejected") failed(keys[i]!, result.reason);
    const group: Promise<void>[] = [];
    let groupBytes = 0;
    for (const [i, result] of described.entries()) {
      if (result.status === "rejected") continue;
      const key = keys[i]!;
      group.push(
        pass.visit(result.value).then(
          (reason) => note(key, reason),
          (error) => failed(key, error),
        ),
      );
      groupBytes += result.value?.sizeBytes ?? 0;
      if (groupBytes < groupBytesMax) continue;
      await finishAll(group.splice(0));
      groupBytes = 0;
      signal.throwIfAborted();
    }
    await finishAll(group);
    if (again.length > 0) await this.#visitAll(pass, again, attempt + 1);
  }
}

/** Unlike `Promise.all`, lets every task remove its temporary key before it rejects. */
async function finishAll(tasks: readonly Promise<void>[]): Promise<void> {
  for (const result of await Promise.allSettled(tasks)) if (result.status === "rejected") throw result.reason;
}

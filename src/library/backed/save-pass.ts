/**
 * One pass over the unsaved entries of some partitions: it saves them in batches, and marks them as saved. Batches are formed and
 * split in the order of the writes, because a row may reference an earlier one.
 */
import type { RingcacheError } from "../../base/errors.ts";
import { type ClaimedEntry, type ClaimTerms, markFailedOf } from "../../engine/operations/backed.ts";
import { backedKeyOf } from "../../storage/databases.ts";
import { send } from "../requests/send.ts";
import type { BackedScope } from "./backed-scope.ts";
import { Claims } from "./claims.ts";
import type { UnsavedChange } from "./options.ts";
import { changeOf, markSaved, reasonOf, saveChanges, saveError } from "./saving.ts";

const batchEntriesMax = 500;
const batchBytesMax = 4 * 1024 * 1024;
/** After this many failures without any success, the database counts as unavailable. */
const probesMax = 64;
/** After a success, so it does only beyond the failures that it takes to split a whole batch of bad rows. */
const failuresMax = 2 * batchEntriesMax;

interface Unsaved<V> {
  readonly entry: ClaimedEntry;
  readonly change: UnsavedChange<V>;
}

/** The calls that have failed in a row. */
interface Streak {
  failures: number;
}

export class SavePass<V> {
  isCancelled = false;
  /** When a batch was last saved, on the monotonic clock. 0 if none was. */
  savedAtMs = 0;
  /** The least `firstUs` of the saved entries. */
  oldestSavedUs: number = Number.POSITIVE_INFINITY;
  readonly claims: Claims;
  readonly #scope: BackedScope<V>;
  readonly #unsaved = new Set<ClaimedEntry>();
  readonly #marks: Promise<void>[] = [];
  /** Entries that have failed before are counted apart, so that they never end the pass. */
  readonly #streaks = { fresh: { failures: 0 }, failed: { failures: 0 } };
  #error: RingcacheError | undefined;

  constructor(scope: BackedScope<V>, partitions: Iterable<number>, terms: ClaimTerms) {
    this.#scope = scope;
    this.claims = new Claims(scope, partitions, terms);
  }

  /** The last error of a save, or else of a claim. */
  get error(): RingcacheError | undefined {
    return this.#error ?? this.claims.error;
  }

  /** The partitions that may still have an entry which the pass should have saved. */
  get unfinished(): Set<number> {
    return new Set([...this.claims.unread, ...Array.from(this.#unsaved, ({ partition }) => partition)]);
  }

  /** Whether an entry that had failed before is still unsaved. */
  get hasFailedAgain(): boolean {
    return this.#error !== undefined && [...this.#unsaved].some(({ hasFailed }) => hasFailed);
  }

  /** The number of calls, unless one has succeeded. */
  get futileCalls(): number {
    return this.savedAtMs === 0 ? this.#streaks.fresh.failures + this.#streaks.failed.failures : 0;
  }

  /** Never rejects. */
  async run(): Promise<void> {
    const { fresh, failed } = this.#streaks;
    for await (const entries of this.claims.rounds()) {
      for (const entry of entries) this.#unsaved.add(entry);
      const all = (await Promise.all(entries.map((entry) => this.#decode(entry)))).flat();
      for (const batch of batchesOf(all.filter(({ entry }) => !entry.hasFailed)))
        await this.#save(batch, fresh);
      for (const batch of batchesOf(all.filter(({ entry }) => entry.hasFailed)))
        await this.#save(batch, failed);
      if (this.#endsAt(fresh)) break;
    }
    await Promise.all(this.#marks);
  }

  #endsAt({ failures }: Streak): boolean {
    return this.isCancelled || failures >= (this.savedAtMs === 0 ? probesMax : failuresMax);
  }

  /** An entry that this process can't decode stays unsaved, because another release of the application may be able to. */
  async #decode(entry: ClaimedEntry): Promise<Unsaved<V>[]> {
    const key = backedKeyOf(entry.key).toString();
    try {
      return [{ entry, change: await changeOf(this.#scope, key, entry.write) }];
    } catch (cause) {
      this.#reject(entry, saveError(this.#scope, key, cause));
      return [];
    }
  }

  async #save(batch: readonly Unsaved<V>[], streak: Streak): Promise<void> {
    if (batch.length === 0 || this.#endsAt(streak) || (await this.#call(batch, streak))) return;
    if (batch.length === 1 || (this.savedAtMs === 0 && !(await this.#probe(batch, streak)))) return;
    const left = batch.filter(({ entry }) => this.#unsaved.has(entry));
    await this.#save(left.slice(0, left.length >> 1), streak);
    await this.#save(left.slice(left.length >> 1), streak);
  }

  /**
   * Tells bad rows from an outage, and returns whether an entry could be saved alone. The first depends on no other, and the
   * one that was written last may be a correction.
   */
  async #probe(batch: readonly Unsaved<V>[], streak: Streak): Promise<boolean> {
    const { runtime } = this.#scope.host;
    const latest = batch.reduce((a, b) => (b.change.version > a.change.version ? b : a));
    const shuffled = batch.map((one) => ({ one, rank: runtime.random() })).sort((a, b) => a.rank - b.rank);
    for (const one of new Set([batch[0]!, latest, ...shuffled.map(({ one }) => one)])) {
      if (this.#endsAt(streak)) break;
      if (await this.#call([one], streak)) return true;
    }
    return false;
  }

  /** Returns whether `save` has succeeded. */
  async #call(batch: readonly Unsaved<V>[], streak: Streak): Promise<boolean> {
    const scope = this.#scope;
    const changes = batch.map(({ change }) => change);
    let outdated: ReadonlySet<string>;
    try {
      outdated = await saveChanges(scope, changes);
    } catch (error) {
      streak.failures++;
      if (batch.length === 1) this.#reject(batch[0]!.entry, error as RingcacheError);
      else this.#error ??= error as RingcacheError;
      return false;
    }
    streak.failures = 0;
    this.savedAtMs = scope.host.runtime.monotonicMs();
    this.oldestSavedUs = Math.min(this.oldestSavedUs, batch[0]!.entry.firstUs);
    for (const { entry, change } of batch) {
      this.#unsaved.delete(entry);
      this.#marks.push(markSaved(scope, entry.key, entry.write.version, outdated.has(change.key)));
    }
    return true;
  }

  #reject({ key }: ClaimedEntry, error: RingcacheError): void {
    this.#error = error;
    this.#marks.push(
      send(this.#scope.host, markFailedOf(key, reasonOf(error.cause)), ignored).catch(ignored),
    );
  }
}

function* batchesOf<V>(all: readonly Unsaved<V>[]): Generator<Unsaved<V>[]> {
  let [from, sizeBytes] = [0, 0];
  for (const [i, { entry }] of all.entries()) {
    sizeBytes += entry.write.plainBytes || entry.write.value.length;
    if (i + 1 < all.length && i + 1 - from < batchEntriesMax && sizeBytes < batchBytesMax) continue;
    yield all.slice(from, i + 1);
    from = i + 1;
    sizeBytes = 0;
  }
}

function ignored(): void {}

/**
 * One pass over the unsaved entries of some partitions. For each round of entries that `Claims` yields, the pass calls
 * the application's `save` in batches, and marks the entries of each successful batch as saved at their owners.
 *
 * A failed call doesn't say whether the database is down or one row is bad. So the pass halves a failed batch until the
 * bad rows are alone, and stops after too many failures in a row. Whatever stays unsaved is left to a later pass.
 * Batches are formed and split in the order of the writes, because a row may reference an earlier one.
 */
import type { RingcacheError } from "../../base/errors.ts";
import { invariant } from "../../base/invariant.ts";
import { type ClaimedEntry, type ClaimTerms, markFailedOf } from "../../engine/operations/backed.ts";
import { backedKeyOf } from "../../storage/databases.ts";
import { send } from "../requests/send.ts";
import type { BackedScope } from "./backed-scope.ts";
import { Claims } from "./claims.ts";
import type { UnsavedChange } from "./options.ts";
import { changeOf, markSaved, reasonOf, saveChanges, saveError } from "./saving.ts";

const batchEntriesMax = 500;
const batchBytesMax = 4 * 1024 * 1024;

/**
 * - `probing`: no call of `save` has succeeded in this pass, so the database may be down. A failed batch is split only
 *   if one of its entries can be saved alone. Leads to `saving` with the first success.
 * - `saving`: a call has succeeded, so a failure probably means a bad row, and a failed batch is split at once. This
 *   state is final.
 */
type PassState = "probing" | "saving";

/**
 * After this many failures in a row, the database counts as unavailable. `saving` has enough to split a whole batch of
 * bad rows.
 */
const failuresMax: Readonly<Record<PassState, number>> = { probing: 64, saving: 2 * batchEntriesMax };

interface Unsaved<V> {
  readonly entry: ClaimedEntry;
  readonly change: UnsavedChange<V>;
}

/** Counts the consecutive failed calls of `save`. */
interface Streak {
  failures: number;
}

export class SavePass<V> {
  /**
   * May be set in any state. The pass then makes no further call of `save`, but still marks what a running call saves.
   */
  isCancelled = false;
  /** When a batch was last saved, on the monotonic clock. 0 if none was. */
  savedAtMs = 0;
  /** The earliest write time (`firstUs`) among the entries that this pass has saved. */
  oldestSavedUs: number = Number.POSITIVE_INFINITY;
  readonly claims: Claims;
  readonly #scope: BackedScope<V>;
  #state: PassState = "probing";
  /** The entries that this pass has claimed and not saved. */
  readonly #unsaved = new Set<ClaimedEntry>();
  /** The requests that mark entries as saved or failed. None of them rejects. */
  readonly #marks: Promise<void>[] = [];
  /** Entries that an earlier pass has failed to save have their own streak, so that known bad rows never end the pass. */
  readonly #streaks = { fresh: { failures: 0 }, retried: { failures: 0 } };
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

  /** The number of failed calls of `save`, or 0 if any call has succeeded. */
  get futileCalls(): number {
    return this.#state === "probing" ? this.#streaks.fresh.failures + this.#streaks.retried.failures : 0;
  }

  /** Never rejects. */
  async run(): Promise<void> {
    const { fresh, retried } = this.#streaks;
    for await (const entries of this.claims.rounds()) {
      for (const entry of entries) this.#unsaved.add(entry);
      const all = (await Promise.all(entries.map((entry) => this.#decode(entry)))).flat();
      for (const batch of batchesOf(all.filter(({ entry }) => !entry.hasFailed)))
        await this.#save(batch, fresh);
      for (const batch of batchesOf(all.filter(({ entry }) => entry.hasFailed)))
        await this.#save(batch, retried);
      if (this.#mustStop(fresh)) break;
    }
    await Promise.all(this.#marks);
  }

  #mustStop({ failures }: Streak): boolean {
    return this.isCancelled || failures >= failuresMax[this.#state];
  }

  /** An entry that this process can't decode stays unsaved, because another release of the application may be able to. */
  async #decode(entry: ClaimedEntry): Promise<Unsaved<V>[]> {
    const key = backedKeyOf(entry.key).toString();
    try {
      return [{ entry, change: await changeOf(this.#scope, key, entry.write) }];
    } catch (cause) {
      this.#markFailed(entry, saveError(this.#scope, key, cause));
      return [];
    }
  }

  /** Saves the batch, or else as many of its entries as splitting allows. */
  async #save(batch: readonly Unsaved<V>[], streak: Streak): Promise<void> {
    if (batch.length === 0 || this.#mustStop(streak)) return;
    if (await this.#trySave(batch, streak)) return;
    if (batch.length === 1 || (this.#state === "probing" && !(await this.#probe(batch, streak)))) return;
    // A probe may have saved one of the entries.
    const left = batch.filter(({ entry }) => this.#unsaved.has(entry));
    await this.#save(left.slice(0, left.length >> 1), streak);
    await this.#save(left.slice(left.length >> 1), streak);
  }

  /**
   * Tells bad rows from an outage: tries the entries one at a time, and returns true once one is saved. It begins with
   * the oldest entry, which can't reference the others, and the latest write, which may correct a bad row. The rest
   * follow in random order.
   */
  async #probe(batch: readonly Unsaved<V>[], streak: Streak): Promise<boolean> {
    const { runtime } = this.#scope.host;
    const latest = batch.reduce((a, b) => (b.change.version > a.change.version ? b : a));
    const shuffled = batch.map((one) => ({ one, rank: runtime.random() })).sort((a, b) => a.rank - b.rank);
    for (const one of new Set([batch[0]!, latest, ...shuffled.map(({ one }) => one)])) {
      if (this.#mustStop(streak)) break;
      if (await this.#trySave([one], streak)) return true;
    }
    return false;
  }

  /** Returns whether `save` has succeeded. */
  async #trySave(batch: readonly Unsaved<V>[], streak: Streak): Promise<boolean> {
    const scope = this.#scope;
    const changes = batch.map(({ change }) => change);
    let outdated: ReadonlySet<string>;
    try {
      invariant(
        batch.every(({ entry }) => this.#unsaved.has(entry)),
        "a pass saves an entry twice",
      );
      outdated = await saveChanges(scope, changes);
    } catch (error) {
      streak.failures++;
      if (batch.length === 1) this.#markFailed(batch[0]!.entry, error as RingcacheError);
      else this.#error ??= error as RingcacheError;
      return false;
    }
    streak.failures = 0;
    this.#state = "saving";
    this.savedAtMs = scope.host.runtime.monotonicMs();
    this.oldestSavedUs = Math.min(this.oldestSavedUs, batch[0]!.entry.firstUs);
    for (const { entry, change } of batch) {
      this.#unsaved.delete(entry);
      this.#marks.push(markSaved(scope, entry.key, entry.write.version, outdated.has(change.key)));
    }
    return true;
  }

  /**
   * Records the error at the entry's owner, for the status and for the `hasFailed` of later claims. The entry stays
   * unsaved.
   */
  #markFailed({ key }: ClaimedEntry, error: RingcacheError): void {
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

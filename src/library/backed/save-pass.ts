/** One pass over the unsaved entries of some partitions: claim them, save them in batches, and mark them as saved. */
import type { RingcacheError } from "../../base/errors.ts";
import { settledWithin } from "../../base/runtime.ts";
import type { Operation } from "../../engine/keyspace/operation.ts";
import {
  type ClaimCursor,
  type ClaimedEntry,
  type ClaimedPage,
  claimedPageOf,
  claimOf,
  markFailedOf,
  markSavedOf,
} from "../../engine/operations/backed.ts";
import { backedKeyOf } from "../../storage/databases.ts";
import { send } from "../requests/send.ts";
import type { BackedScope } from "./backed-scope.ts";
import type { BackedRules, UnsavedChange } from "./options.ts";
import { changeOf, reasonOf, saveChanges, saveError } from "./saving.ts";

const batchEntriesMax = 500;
const batchBytesMax = 4 * 1024 * 1024;
/** About how many entries a pass claims at once. They must be saved before their claims expire. */
const claimedMax = 4_096;
/** Pages that have arrived wait this long for the others, whose owners may be unavailable. */
const pagesMsMax = 100;
/** After this many failures in a row, the database counts as unavailable. Isolating one entry of a batch takes up to 10. */
const failuresMax = 16;

interface Unsaved<V> {
  readonly entry: ClaimedEntry;
  readonly change: UnsavedChange<V>;
}

export class SavePass<V> {
  /** The partitions that may still have an entry which the pass should have saved. */
  readonly unfinished: Set<number>;
  /** The partitions in which other processes were saving entries. */
  readonly skipped: Set<number> = new Set();
  /** The last error of a save, or else of a claim. */
  error: RingcacheError | undefined;
  isCancelled = false;
  readonly #scope: BackedScope<V>;
  readonly #rules: BackedRules<V>;
  readonly #isForced: boolean;
  readonly #pageEntries: number;
  readonly #claims = new Set<Promise<void>>();
  readonly #pages: (ClaimedPage & { readonly partition: number })[] = [];
  readonly #saved = new WeakSet<ClaimedEntry>();
  readonly #marks: Promise<void>[] = [];
  #failures = 0;

  /** With `isForced`, it also saves the entries that others have claimed, because those may never finish. */
  constructor(scope: BackedScope<V>, rules: BackedRules<V>, partitions: Iterable<number>, isForced: boolean) {
    this.#scope = scope;
    this.#rules = rules;
    this.#isForced = isForced;
    this.unfinished = new Set(partitions);
    this.#pageEntries = Math.min(Math.ceil(claimedMax / this.unfinished.size), batchEntriesMax);
  }

  /** Whether it has given up, because the database seems to be unavailable. */
  get hasGivenUp(): boolean {
    return this.#failures >= failuresMax;
  }

  /** Never rejects. */
  async run(): Promise<void> {
    const failed = new Set<number>();
    for (const partition of this.unfinished)
      this.#claim({ partition, ownershipEpoch: -1, after: 0, upTo: 0 });
    while (this.#claims.size + this.#pages.length > 0 && !this.hasGivenUp && !this.isCancelled) {
      await settledWithin(this.#scope.host.runtime, Promise.all(this.#claims), pagesMsMax);
      const pages = this.#pages.splice(0);
      await this.#saveAll(pages.flatMap(({ entries }) => entries));
      for (const { partition, entries, next } of pages) {
        if (!entries.every((entry) => this.#saved.has(entry))) failed.add(partition);
        if (next === undefined && !failed.has(partition)) this.unfinished.delete(partition);
        if (next !== undefined && !this.hasGivenUp) this.#claim(next);
      }
    }
    await Promise.all(this.#marks);
  }

  #claim(cursor: ClaimCursor): void {
    const { host, namespace } = this.#scope;
    const { partition } = cursor;
    const request = claimOf(Buffer.from(namespace), cursor, this.#pageEntries, this.#isForced);
    const claim = send(host, request, (result) => claimedPageOf(result, partition)).then(
      (page) => {
        this.#claims.delete(claim);
        this.#pages.push({ ...page, partition });
        if (page.hasSkipped) this.skipped.add(partition);
      },
      (error: RingcacheError) => {
        this.#claims.delete(claim);
        this.error ??= error;
      },
    );
    this.#claims.add(claim);
  }

  /** Entries that have failed before come last, and their failures don't end the pass. */
  async #saveAll(entries: readonly ClaimedEntry[]): Promise<void> {
    const all = (await Promise.all(entries.map((entry) => this.#decode(entry)))).flat();
    for (const batch of batchesOf(all.filter(({ entry }) => !entry.hasFailed))) await this.#save(batch);
    const failures = this.#failures;
    for (const batch of batchesOf(all.filter(({ entry }) => entry.hasFailed))) await this.#save(batch);
    this.#failures = failures;
  }

  /** An entry that this process can't decode stays unsaved, because another release of the application may be able to. */
  async #decode(entry: ClaimedEntry): Promise<Unsaved<V>[]> {
    const key = backedKeyOf(entry.key).toString();
    try {
      return [{ entry, change: await changeOf(this.#scope, key, entry.found, entry.version) }];
    } catch (cause) {
      this.#reject(entry, saveError(this.#scope, key, cause));
      return [];
    }
  }

  /** Splits a failing batch at random, so that no entry is always grouped with a bad one. */
  async #save(batch: readonly Unsaved<V>[]): Promise<void> {
    if (this.hasGivenUp || this.isCancelled) return;
    try {
      await saveChanges(
        this.#scope,
        this.#rules,
        batch.map(({ change }) => change),
      );
    } catch (error) {
      this.#failures++;
      if (batch.length === 1) return this.#reject(batch[0]!.entry, error as RingcacheError);
      const { runtime } = this.#scope.host;
      const shuffled = batch
        .map((one) => ({ ...one, rank: runtime.random() }))
        .sort((a, b) => a.rank - b.rank);
      await this.#save(shuffled.slice(0, batch.length >> 1));
      return await this.#save(shuffled.slice(batch.length >> 1));
    }
    this.#failures = 0;
    for (const { entry } of batch) {
      this.#saved.add(entry);
      this.#mark(markSavedOf(entry.key, entry.version, this.#rules.expiry));
    }
  }

  #reject({ key }: ClaimedEntry, error: RingcacheError): void {
    this.error = error;
    this.#mark(markFailedOf(key, reasonOf(error.cause)));
  }

  /** If this fails, the entry is only saved once more. */
  #mark(request: Operation): void {
    this.#marks.push(send(this.#scope.host, request, ignored).catch(ignored));
  }
}

function* batchesOf<V>(all: readonly Unsaved<V>[]): Generator<Unsaved<V>[]> {
  let [from, sizeBytes] = [0, 0];
  for (const [i, { entry }] of all.entries()) {
    sizeBytes += entry.found.plainBytes || entry.found.value.length;
    if (i + 1 < all.length && i + 1 - from < batchEntriesMax && sizeBytes < batchBytesMax) continue;
    yield all.slice(from, i + 1);
    from = i + 1;
    sizeBytes = 0;
  }
}

function ignored(): void {}

/** Claims the unsaved entries of some partitions, and merges their pages in the order in which the entries became unsaved. */
import type { RingcacheError } from "../../base/errors.ts";
import { settledWithin } from "../../base/runtime.ts";
import { Code, ofKey } from "../../engine/keyspace/operation.ts";
import {
  type ClaimCursor,
  type ClaimedEntry,
  type ClaimTerms,
  claimedPageOf,
  claimOf,
  type UnsavedWrite,
} from "../../engine/operations/backed.ts";
import { copyOfFound, foundOf } from "../../engine/operations/types/entries.ts";
import { succeeded } from "../../engine/results/result.ts";
import type { FindTuple } from "../../engine/results/tuples.ts";
import type { CallOptions } from "../options/calls.ts";
import type { Scope } from "../requests/scope.ts";
import { send } from "../requests/send.ts";

/** About how many entries are claimed at once. They must be saved before their claims expire. */
const claimedMax = 4_096;
const pageEntriesMax = 500;
/** Pages that have arrived wait this long for the others, whose owners may be unavailable. */
const pagesMsMax = 500;

/** The entries of a partition that no round has had yet. */
interface Backlog {
  entries: ClaimedEntry[];
  /** The length of the last page. */
  readonly pageEntries: number;
  readonly next: ClaimCursor | undefined;
}

export function allPartitionsOf({ host }: Scope<unknown>): number[] {
  return Array.from({ length: host.handle.facts.partitionCount }, (_, i) => i);
}

/** Undefined unless the key's entry is unsaved. */
export function findUnsaved(
  scope: Scope<unknown>,
  key: Buffer,
  call: CallOptions | undefined,
): Promise<UnsavedWrite | undefined> {
  const decode = (result: FindTuple | null): UnsavedWrite | undefined => {
    const found = foundOf(result);
    return found?.isExempt === true ? copyOfFound(found) : undefined;
  };
  return scope.execute(ofKey(Code.find, key), decode, call);
}

export class Claims {
  /** The partitions that may have further entries. */
  readonly unread: Set<number>;
  /** The partitions in which other passes were saving entries. */
  readonly skipped: Set<number> = new Set();
  /** The first error of a claim. */
  error: RingcacheError | undefined;
  readonly #scope: Scope<unknown>;
  readonly #terms: ClaimTerms;
  readonly #pageEntries: number;
  readonly #pending = new Set<Promise<void>>();
  readonly #backlogs = new Map<number, Backlog>();

  constructor(scope: Scope<unknown>, partitions: Iterable<number>, terms: ClaimTerms) {
    this.#scope = scope;
    this.#terms = terms;
    this.unread = new Set(partitions);
    this.#pageEntries = Math.min(Math.ceil(claimedMax / this.unread.size), pageEntriesMax);
  }

  /** Never throws. The keys of a round are distinct. */
  async *rounds(): AsyncGenerator<ClaimedEntry[]> {
    for (const partition of this.unread) this.#claim({ partition, ownershipEpoch: -1, after: 0, upTo: 0 });
    while (this.#pending.size + this.#backlogs.size > 0) {
      await settledWithin(this.#scope.host.runtime, Promise.all(this.#pending), pagesMsMax);
      yield this.#nextRound();
    }
  }

  /** Takes the entries that no further page can precede. */
  #nextRound(): ClaimedEntry[] {
    let untilUs = Number.POSITIVE_INFINITY;
    for (const { entries, next } of this.#backlogs.values()) {
      const lastUs = entries.reduce((max, { firstUs }) => Math.max(max, firstUs), 0);
      if (next !== undefined) untilUs = Math.min(untilUs, lastUs);
    }
    // A new owner's pages start over, so a key may come twice.
    const round = new Map<string, ClaimedEntry>();
    for (const [partition, { entries, pageEntries, next }] of this.#backlogs) {
      for (const entry of entries)
        if (entry.firstUs <= untilUs) round.set(entry.key.toString("latin1"), entry);
      const later = entries.filter(({ firstUs }) => firstUs > untilUs);
      this.#backlogs.get(partition)!.entries = later;
      if (next === undefined ? later.length > 0 : later.length >= pageEntries) continue;
      this.#backlogs.delete(partition);
      if (next === undefined) this.unread.delete(partition);
      else this.#claim(next, later);
    }
    return [...round.values()].sort((a, b) => a.firstUs - b.firstUs);
  }

  #claim(cursor: ClaimCursor, earlier: readonly ClaimedEntry[] = []): void {
    const { host, namespace } = this.#scope;
    const { partition } = cursor;
    const request = claimOf(Buffer.from(namespace), cursor, this.#pageEntries, this.#terms);
    const claim = send(host, request, ([page]) => claimedPageOf(succeeded(page), partition)).then(
      ({ entries, next, hasSkipped }) => {
        this.#pending.delete(claim);
        this.#backlogs.set(partition, {
          entries: [...earlier, ...entries],
          pageEntries: entries.length,
          next,
        });
        if (hasSkipped) this.skipped.add(partition);
      },
      (error: RingcacheError) => {
        this.#pending.delete(claim);
        this.error ??= error;
      },
    );
    this.#pending.add(claim);
  }
}

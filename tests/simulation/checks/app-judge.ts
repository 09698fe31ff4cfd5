/**
 * Checks the results seen by applications that cache database rows. Each row has a counter that grows with
 * every change, and the writer then invalidates its cache entry. Once the invalidation is acknowledged, no
 * read may return an older counter. This catches a factory, replica, disk or clock that resurrects an old
 * value.
 */

import type { Entry } from "../../../src/library/entries.ts";

/** A database row and the known state of its cache entry. */
export class Row {
  readonly name: string;
  readonly tag: string;
  /** The row's current counter in the database. */
  number = 0;
  /**
   * Entries with a counter below `gone` must never be returned. Those below `outdated` may be returned only
   * as stale.
   */
  gone = 0;
  outdated = 0;
  /** Incremented at the start and end of every operation that changes the entry or cancels its load. */
  changes = 0;
  readonly changing = new Set<PendingChange>();
  /** The running factories, each with the state in which it was requested. */
  readonly factories = new Set<RunningFactory>();
  /** One of its factories has failed. Each process that waited for it may then run its own. */
  hasFailed = false;
  /** The highest version returned to any caller. */
  version = "";
  /** The last observation. The same value must keep its version unless the entry changed in between. */
  seen: { readonly id: number; readonly version: string; readonly changes: number } | undefined;
  /** By value ID: when a value was known to be stored, and when it was found to be gone. */
  readonly stored = new Map<number, number>();
  readonly ended = new Map<number, number>();

  constructor(name: string, tag: string) {
    this.name = name;
    this.tag = tag;
  }
}

interface PendingChange {
  /** The partition's owner and ownership epoch when the change began. */
  readonly ownershipEpoch: string;
  isAlive(): boolean;
}

interface RunningFactory {
  /** The state when the load was requested. See {@link Judge.stateOf}. */
  readonly since: string;
  readonly process: { readonly isCrashed: boolean };
}

/** A snapshot of the guarantees that hold when a read starts. */
export interface ReadStart {
  readonly row: Row;
  readonly atMs: number;
  readonly gone: number;
  readonly outdated: number;
  readonly changes: number;
  readonly version: string;
  readonly state: string;
}

/** The most recent holder of the lock. */
export interface Lock {
  token: string;
  /** No other caller may acquire the lock in this interval. */
  heldFromMs: number;
  heldUntilMs: number;
}

const form = /^(row-\d+):(\d+):(\d+)~*$/;

export class Judge {
  readonly violations: string[] = [];
  readonly rows: readonly Row[];
  readonly lock: Lock = { token: "", heldFromMs: 0, heldUntilMs: 0 };
  readonly #nowMs: () => number;
  readonly #ownershipEpochOf: (row: Row) => string;
  #ids = 0;

  /** `ownershipEpochOf` returns the owner and ownership epoch of a row's partition. */
  constructor(rows: readonly Row[], nowMs: () => number, ownershipEpochOf: (row: Row) => string) {
    this.rows = rows;
    this.#nowMs = nowMs;
    this.#ownershipEpochOf = ownershipEpochOf;
  }

  get nowMs(): number {
    return this.#nowMs();
  }

  /** While this is unchanged, a load can be ended only by the caller that runs its factory. */
  stateOf(row: Row): string {
    return `${this.#ownershipEpochOf(row)} ${row.changes}`;
  }

  /** Builds a unique cache value from the row's current state. */
  valueOf({ name, number }: Row): string {
    return `${name}:${number}:${++this.#ids}`;
  }

  beginRead(row: Row): ReadStart {
    const { gone, outdated, changes, version } = row;
    const state = this.stateOf(row);
    return { row, atMs: this.nowMs, gone, outdated, changes, version, state };
  }

  /**
   * Checks a read's result, which is undefined for a miss. `mayBeStale` means that the caller accepts stale
   * values.
   */
  checkValue(asked: ReadStart, value: string | undefined, mayBeStale = false): void {
    const { row, gone, outdated } = asked;
    if (value === undefined) return;
    const [, name, number] = form.exec(value) ?? [];
    const least = mayBeStale ? gone : Math.max(gone, outdated);
    if (name !== row.name)
      this.violation("value", `${row.name} has a value that was never written to it: ${value.slice(0, 60)}`);
    else if (Number(number) < least) {
      this.violation(
        "stale-read",
        `stale read: ${row.name} is ${value}, although write ${least} was already acknowledged`,
      );
    }
  }

  /**
   * Like {@link checkValue}, for a read without a factory. Also checks that a value found to be gone never returns.
   */
  checkRead(asked: ReadStart, value: string | undefined): void {
    this.checkValue(asked, value);
    const { row, atMs } = asked;
    const { stored, ended } = row;
    if (value === undefined) {
      for (const [id, storedAtMs] of stored) {
        if (storedAtMs >= atMs) continue;
        stored.delete(id);
        ended.set(id, this.nowMs);
      }
    } else if ((ended.get(idOf(value)) ?? Number.POSITIVE_INFINITY) < atMs) {
      this.violation("resurrection", `${row.name} is ${value} again after that value was gone`);
    }
  }

  /** Records that a write of the value was acknowledged. */
  stored({ stored }: Row, value: string): void {
    stored.set(idOf(value), this.nowMs);
  }

  checkVersion(
    { row, version: before, changes }: ReadStart,
    { value, version, isStale }: Entry<string>,
  ): void {
    if (version < before) {
      this.violation("version", `the version of ${row.name} decreased from ${before} to ${version}`);
    }
    if (version > row.version) row.version = version;
    // Expiring an entry changes its version.
    if (isStale) return;
    const { seen } = row;
    const id = idOf(value);
    // A read that overlaps a change, such as a touch, may return the version from before it or after it.
    if (changes !== row.changes || this.#isChanging(row)) return;
    if (seen?.id === id && seen.changes === changes && seen.version !== version) {
      this.violation("version", `${value} had version ${seen.version}, now ${version}`);
    }
    row.seen = { id, version, changes };
  }

  /**
   * Records the start of an operation that changes the rows' entries or cancels their loads. Call the
   * returned function when it completes.
   */
  changes(rows: readonly Row[], isAlive: () => boolean): () => void {
    const all = rows.map((row) => ({
      row,
      change: { ownershipEpoch: this.#ownershipEpochOf(row), isAlive },
    }));
    for (const { row, change } of all) {
      row.changes++;
      row.changing.add(change);
    }
    return () => {
      for (const { row, change } of all) {
        row.changes++;
        row.changing.delete(change);
      }
    };
  }

  /**
   * Records the start of a factory and checks that no other runs for the row. Call the returned function when
   * it ends.
   */
  beginFactory({ row, state }: ReadStart, process: RunningFactory["process"]): () => void {
    const { name, factories } = row;
    const now = this.stateOf(row);
    // A change in progress cancels loads at an unknown moment, and so may one that began after this caller's
    // request.
    const isSteady = state === now && !this.#isChanging(row);
    for (const other of factories) {
      const mayTakeOver = row.hasFailed && other.process !== process;
      if (isSteady && other.since === now && !other.process.isCrashed && !mayTakeOver) {
        this.violation("single-flight", `two loads of ${name} run concurrently`);
      }
    }
    const own: RunningFactory = { since: state, process };
    factories.add(own);
    return () => factories.delete(own);
  }

  /** A request can still arrive after its sender has died, but only at the same owner. */
  #isChanging(row: Row): boolean {
    const now = this.#ownershipEpochOf(row);
    return [...row.changing].some(({ ownershipEpoch, isAlive }) => isAlive() || ownershipEpoch === now);
  }

  violation(kind: string, what: string): void {
    this.violations.push(`${kind}: ${what.replace(/~+/, "~")}`);
  }
}

function idOf(value: string): number {
  return Number(form.exec(value)?.[3]);
}

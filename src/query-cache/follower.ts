/** One catch-up: read the cursor, read the log, invalidate, and only then store the new cursor. Races only repeat work. */
import type { RingcacheError } from "../base/errors.ts";
import type { Cache } from "../library/cache.ts";
import type { QueryBackend } from "../library/query-backend.ts";
import { CatalogCheck } from "./catalog-check.ts";
import type { ChangeLog, LogReading } from "./change-log.ts";
import { shortHash } from "./column-values.ts";
import { Coverage } from "./coverage.ts";
import { type Advance, advance, type Cursor, tablesAfterGap } from "./cursor.ts";
import type { CatchUps } from "./freshness.ts";
import type { Objects } from "./objects.ts";
import type { QueryWarnings } from "./query-warnings.ts";
import { refusalError, withInstall } from "./refusals.ts";
import type { Signals } from "./signals.ts";
import type { TableChoice } from "./tables.ts";
import { Tags } from "./tags.ts";

/** The state of the last catch-up, which a read needs before it can use a cached result. */
export interface CatchUpState {
  /** Identifies the results that processes with this state share. */
  readonly sourceId: string;
  readonly coverage: Coverage;
  readonly tags: Tags;
  readonly reading: LogReading;
}

/** How far a set of results has been invalidated: those in the cluster, or those in this process. */
export interface Position {
  cursorOf(generation: string): Promise<Cursor | undefined>;
  invalidate(changes: Omit<Advance, "next">, tags: Tags): Promise<void>;
  store(generation: string, cursor: Cursor): Promise<void>;
}

/** A reading that has been applied, and after which only a new row in the log can mean a change of rows. */
export type Followed = Pick<LogReading, "head" | "snapshot">;

/** Called with each reading that has been applied, and the cursor from which it was read. */
export type OnReading = (reading: LogReading, cursor: Cursor | undefined) => void;

export interface FollowerParts {
  readonly backend: QueryBackend<Cache>;
  readonly log: ChangeLog;
  readonly signals: Signals;
  readonly objects: Objects;
  readonly tables: TableChoice;
  /** Set with `tables: "auto"`. */
  readonly installer: { follow(fingerprint: string): void } | undefined;
  readonly warnings: QueryWarnings;
}

/** The format version in all keys, so that releases with different cursors or tags share no entries. */
const format = 2;

export function cursorKeyOf(generation: string): string {
  return `${format}:${generation}`;
}

export class Follower implements CatchUps<CatchUpState | RingcacheError> {
  invalidations = 0;
  resets = 0;
  followed: Followed | undefined;
  readonly #parts: FollowerParts;
  readonly #position: Position;
  readonly #onReading: OnReading | undefined;
  #generation: string | undefined;
  #isQuiet = false;
  /** The last complete catch-up. */
  #last: { readonly check: CatalogCheck; readonly tags: Tags } | undefined;

  constructor(parts: FollowerParts, position: Position, onReading?: OnReading) {
    this.#parts = parts;
    this.#position = position;
    this.#onReading = onReading;
  }

  /** Resolves with an error if invalidation succeeded but caching is impossible. For `isSync`, see {@link advance}. */
  async catchUp(isSync: boolean): Promise<CatchUpState | RingcacheError> {
    const { backend, log, signals, objects } = this.#parts;
    const { cursor, reading } = await this.#read();
    await signals.announce(reading);
    if (reading === undefined) return await this.#withoutLog(isSync);
    const tags = new Tags(reading.database, objects.schema);
    // Writers must be listed before the invalidation, which then covers any that have ended since the reading.
    const writers = await log.writersOf(tablesAfterGap(cursor, reading), reading.snapshot);
    const { next, ...changes } = advance(cursor, reading, writers, tags, isSync);
    await this.#apply(changes, tags, reading, cursor, next);
    this.#parts.installer?.follow(reading.fingerprint);
    if (changes.invalidated[0] === tags.everything) this.resets++;
    if (next !== undefined) await this.#position.store(reading.head.generation, next);
    this.#last = { check: new CatalogCheck(backend, log.sqlNames, reading), tags };
    // After `sync()`, each process checks for itself, and this one may be about to exit.
    if (!isSync) this.#last.check.publish();
    // After a failure, a later catch-up or the triggers prune instead.
    if (reading.head.is_prunable) log.prune().catch(() => {});
    return this.#stateOf(reading, tags);
  }

  async catchUpOnRows(): Promise<boolean> {
    return (await this.#followRows(true)) !== undefined;
  }

  async confirm(): Promise<number | undefined> {
    const check = this.#last?.check;
    // While nothing commits, the others' checks aren't needed.
    const repeatedAtMs = this.#isQuiet ? undefined : await check?.repeatedAtMs();
    const reading = await this.#followRows(false);
    if (reading === undefined || check !== this.#last?.check) return undefined;
    // No transaction has committed since the check.
    this.#isQuiet = reading.snapshot === check!.reading.snapshot;
    if (this.#isQuiet) return 0;
    return repeatedAtMs !== undefined && repeatedAtMs <= reading.at_ms
      ? reading.at_ms - repeatedAtMs
      : undefined;
  }

  /** Assumes the catalog of the last complete catch-up. Undefined if the cursor or the log contradicts that. */
  async #followRows(isSync: boolean): Promise<LogReading | undefined> {
    if (this.#last === undefined) return undefined;
    const { check, tags } = this.#last;
    const { generation } = check.reading.head;
    const cursor = await this.#position.cursorOf(generation);
    const reading =
      cursor && (await this.#parts.log.readRows(check.reading, cursor.snapshot).catch(() => undefined));
    if (reading === undefined) return undefined;
    const { next, ...changes } = advance(cursor, reading, [], tags, isSync);
    if (changes.isCatalogChanged) return undefined;
    await this.#apply(changes, tags, reading, cursor, next);
    if (next !== undefined) this.#position.store(generation, next).catch(() => {});
    return reading;
  }

  async #withoutLog(isSync: boolean): Promise<RingcacheError> {
    this.followed = undefined;
    const tags = new Tags(this.#parts.signals.database!, this.#parts.objects.schema);
    if (isSync)
      await this.#position.invalidate({ invalidated: [tags.everything], isCatalogChanged: false }, tags);
    return refusalError("DATABASE_REFUSED", withInstall("the change log and its triggers are not installed"));
  }

  async #apply(
    changes: Omit<Advance, "next">,
    tags: Tags,
    reading: LogReading,
    cursor: Cursor | undefined,
    next = cursor,
  ): Promise<void> {
    await this.#position.invalidate(changes, tags);
    this.invalidations += changes.invalidated.length;
    // The end of a listed writer invalidates its table without a row.
    this.followed = next?.writers.length === 0 ? reading : undefined;
    this.#onReading?.(reading, cursor);
  }

  /** Reads the cursor, then the log. Repeats once if the log has a new generation, because each has its own cursor. */
  async #read(mayRepeat = true): Promise<{ cursor: Cursor | undefined; reading: LogReading | undefined }> {
    const cursor =
      this.#generation === undefined ? undefined : await this.#position.cursorOf(this.#generation);
    const reading = await this.#parts.log.read(cursor?.snapshot);
    if (reading === undefined || reading.head.generation === this.#generation) return { cursor, reading };
    this.#generation = reading.head.generation;
    return mayRepeat ? await this.#read(false) : { cursor: undefined, reading };
  }

  /** Processes share results only if they follow the same log with the same cursor, and their table names mean the same. */
  #stateOf(reading: LogReading, tags: Tags): CatchUpState {
    const coverage = new Coverage(this.#parts.tables, reading.tables);
    const { warnings } = this.#parts;
    for (const problem of coverage.warnings)
      if (!warnings.isExpected(problem)) warnings.degraded(problem.message);
    const identity = [
      cursorKeyOf(reading.head.generation),
      this.#parts.backend.host.handle.facts.clusterId,
      reading.search_path,
      coverage.shadowable.sort(),
    ];
    return { sourceId: shortHash(JSON.stringify(identity)), coverage, tags, reading };
  }
}

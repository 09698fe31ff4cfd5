/** One catch-up: read the cursor, read the log, invalidate, and only then store the new cursor. Any process may do that at any time. */
import { RingcacheError } from "../base/errors.ts";
import { unrestorableTag } from "../cache/keyspace/unrestorable-tag.ts";
import { Feature, supports } from "../config/features.ts";
import type { Cache } from "../library/cache.ts";
import type { QueryBackend, QueryResults } from "../library/query-backend.ts";
import type { ChangeLog, LogReading } from "./change-log.ts";
import { shortHash } from "./column-values.ts";
import { Coverage, runInstall } from "./coverage.ts";
import { advance, type Cursor, tablesAfterGap } from "./cursor.ts";
import type { WatchedTables } from "./tables.ts";
import { Tags } from "./tags.ts";

/** The state of the last catch-up, which a read needs before it can use a cached result. */
export interface CatchUpState {
  /** Identifies the results that processes with this state share. */
  readonly sourceId: string;
  readonly results: QueryResults;
  readonly coverage: Coverage;
  readonly tags: Tags;
  readonly reading: LogReading;
}

/** The format version in all keys, so that releases with different cursors or tags share no entries. */
const format = 2;
/** Cursors expire so that those of earlier generations don't accumulate. */
const cursorTtl = "7d";

export class Follower {
  invalidations = 0;
  resets = 0;
  readonly #backend: QueryBackend<Cache>;
  readonly #log: ChangeLog;
  readonly #schema: string;
  readonly #tables: WatchedTables;
  #generation: string | undefined;

  constructor(backend: QueryBackend<Cache>, log: ChangeLog, schema: string, tables: WatchedTables) {
    this.#backend = backend;
    this.#log = log;
    this.#schema = schema;
    this.#tables = tables;
  }

  /** Resolves with an error if invalidation succeeded but caching is impossible. For `isSync`, see {@link advance}. */
  async catchUp(isSync: boolean): Promise<CatchUpState | RingcacheError> {
    const { cursors, host } = this.#backend;
    const { cursor, reading } = await this.#read();
    if (reading === undefined) {
      if (isSync) await cursors.invalidateTag(this.#tagsOf(await this.#log.describe()).everything);
      return new RingcacheError(
        "DATABASE_REFUSED",
        `the change log and its triggers are not installed: ${runInstall}`,
      );
    }
    const tags = this.#tagsOf(reading);
    // Writers must be listed before the invalidation, which then covers any that have ended since the reading.
    const writers = await this.#log.writersOf(tablesAfterGap(cursor, reading), reading.snapshot);
    const { invalidated, isCatalogChanged, next } = advance(cursor, reading, writers, tags, isSync);
    // Permits are invalidated first, so that no result of an outdated analysis is stored after the invalidation.
    if (isCatalogChanged) await cursors.invalidateTag(tags.permits);
    await this.#invalidate(invalidated);
    if (invalidated[0] === tags.everything) this.resets++;
    await this.#store(next, reading);
    // After a failure, a later catch-up or the triggers prune instead.
    if (reading.head.is_prunable) this.#log.prune().catch(() => {});
    if (supports(host.handle.facts.featureLevel, Feature.unrestorableTag))
      return this.#stateOf(reading, tags);
    return new RingcacheError(
      "UPGRADE_INCOMPLETE",
      `cached queries need feature level ${Feature.unrestorableTag}: see \`ringcache upgrade\``,
    );
  }

  /**
   * A catch-up after a write that has changed only rows. It skips the catalog, so it doesn't count towards `maxLag`.
   * Resolves with false if a complete one is needed instead.
   */
  async catchUpOnRows(): Promise<boolean> {
    const generation = this.#generation;
    const cursor = await this.#backend.cursors.get<Cursor>(this.#cursorKey(generation));
    const reading = cursor && (await this.#log.readRows(cursor.snapshot).catch(() => undefined));
    if (reading === undefined || reading.head.generation !== generation) return false;
    const { invalidated, isCatalogChanged, next } = advance(cursor, reading, [], this.#tagsOf(reading), true);
    if (isCatalogChanged) return false;
    await this.#invalidate(invalidated);
    this.#store(next, reading).catch(() => {});
    return true;
  }

  async #invalidate(tags: readonly string[]): Promise<void> {
    if (tags.length > 0) await this.#backend.cursors.invalidateTag(tags);
    this.invalidations += tags.length;
  }

  async #store(next: Cursor | undefined, { head }: LogReading): Promise<void> {
    if (next !== undefined)
      await this.#backend.cursors.set(this.#cursorKey(head.generation), next, {
        ttl: cursorTtl,
        tags: [unrestorableTag],
      });
  }

  #cursorKey(generation = this.#generation): string {
    return `${format}:${generation}`;
  }

  /** Reads the cursor, then the log. Repeats once if the log has a new generation, because each has its own cursor. */
  async #read(mayRepeat = true): Promise<{ cursor: Cursor | undefined; reading: LogReading | undefined }> {
    const { cursors } = this.#backend;
    const cursor = this.#generation === undefined ? undefined : await cursors.get<Cursor>(this.#cursorKey());
    const reading = await this.#log.read(cursor?.snapshot);
    if (reading === undefined || reading.head.generation === this.#generation) return { cursor, reading };
    this.#generation = reading.head.generation;
    return mayRepeat ? await this.#read(false) : { cursor: undefined, reading };
  }

  #tagsOf({ database }: Pick<LogReading, "database">): Tags {
    return new Tags(database, this.#schema);
  }

  /** Processes share results only if they follow the same log with the same cursor, and their table names mean the same. */
  #stateOf(reading: LogReading, tags: Tags): CatchUpState {
    const { tables, search_path } = reading;
    const { host, resultsOf } = this.#backend;
    const coverage = new Coverage(this.#tables, tables);
    const identity = [
      this.#cursorKey(),
      host.handle.facts.clusterId,
      search_path,
      coverage.shadowable.sort(),
    ];
    const sourceId = shortHash(JSON.stringify(identity));
    return { sourceId, results: resultsOf(sourceId), coverage, tags, reading };
  }
}

/**
 * Keeps the definitions current, and guards against an outdated analysis. When another process has seen DDL, this one may
 * still consider a table free of row-level security, say. It therefore stores results only while it has a *permit*: an entry
 * that it wrote before it last read the catalog, and that any process invalidates on seeing the catalog change.
 */
import { RingcacheError } from "../../base/errors.ts";
import type { Runtime } from "../../base/runtime.ts";
import { unrestorableTag } from "../../cache/keyspace/unrestorable-tag.ts";
import { sqlStateOf } from "../../coordination/postgres/errors.ts";
import { Definitions } from "../analysis/definitions.ts";
import { definitionsSql, extensionSettingsSql } from "../analysis/definitions-sql.ts";
import type { Database } from "../database.ts";
import type { CatchUpState, Follower } from "../follower.ts";
import type { Objects } from "../objects.ts";
import type { QueryWarnings } from "../query-warnings.ts";

export interface AttachedState extends CatchUpState {
  readonly definitions: Definitions;
  /** The names of the extensions' settings that a session can change. */
  readonly extensionSettings: readonly string[];
  /** The permit's key. */
  readonly permit: string;
}

interface CatalogParts {
  readonly follower: Follower;
  readonly database: Database;
  readonly objects: Objects;
  readonly warnings: QueryWarnings;
}

export class AttachedCatalog {
  /** The latest definitions, kept to tell reads from writes even while the cache is unavailable. */
  definitions: Definitions | undefined;
  readonly #parts: CatalogParts;
  readonly #runtime: Runtime;
  #permit = "none";
  #extensionSettings: { readonly version: string; readonly names: readonly string[] } | undefined;

  constructor(parts: CatalogParts, runtime: Runtime) {
    this.#parts = parts;
    this.#runtime = runtime;
  }

  /** Like {@link Follower.catchUp}. The state has no permit if statements can't be cached until the next catch-up. */
  async catchUp(isSync: boolean): Promise<CatchUpState | RingcacheError> {
    this.definitions ??= await this.#load().catch(() => undefined);
    const state = await this.#parts.follower.catchUp(isSync);
    if (state instanceof RingcacheError) return state;
    return await this.#addDefinitions(state).catch((error: RingcacheError) => {
      if (error.code !== "CLOSED") this.#parts.warnings.bypassed(error.message);
      return state;
    });
  }

  async #addDefinitions(first: CatchUpState): Promise<AttachedState | CatchUpState | RingcacheError> {
    const state = (await first.results.texts.has(this.#permit)) ? first : await this.#renewPermit(first);
    if (state instanceof RingcacheError) return state;
    if (state.reading.definitions !== this.definitions?.version) this.definitions = await this.#load();
    if (state.reading.definitions !== this.definitions.version) return state;
    const { definitions } = this;
    if (this.#extensionSettings?.version !== definitions.version) {
      const names = await Promise.all(definitions.libraries.map((oid) => this.#settingsOfLibrary(oid)));
      this.#extensionSettings = { version: definitions.version, names: [...new Set(names.flat())] };
    }
    return { ...state, definitions, extensionSettings: this.#extensionSettings.names, permit: this.#permit };
  }

  async #renewPermit({ results, tags }: CatchUpState): Promise<CatchUpState | RingcacheError> {
    const key = this.#runtime.randomBytes(12).toString("hex");
    await results.texts.set(key, "permit", { ttl: "1h", tags: [unrestorableTag, tags.permits] });
    this.#permit = key;
    return await this.#parts.follower.catchUp(false);
  }

  async #load(): Promise<Definitions> {
    const row = await this.#parts.database.query(definitionsSql(this.#parts.objects));
    return new Definitions(JSON.parse(row!.json!));
  }

  async #settingsOfLibrary(functionOid: string): Promise<string[]> {
    try {
      return JSON.parse((await this.#parts.database.query(extensionSettingsSql(functionOid)))!.json!);
    } catch (error) {
      // The application can't use a library either that is missing, incompatible, or must be preloaded.
      if (/^(58P01|42883|XX000|55000|0A000|22023)$/.test(sqlStateOf((error as Error).cause))) return [];
      throw error;
    }
  }
}

/** The catch-ups of an attached driver, which also keep the definitions current. */
import type { RingcacheError } from "../../base/errors.ts";
import { sqlStateOf } from "../../coordination/postgres/errors.ts";
import { Definitions } from "../analysis/definitions.ts";
import { definitionsSql, extensionSettingsSql } from "../analysis/definitions-sql.ts";
import type { Database } from "../database.ts";
import {
  type CatchUpState,
  Follower,
  type FollowerParts,
  type OnReading,
  type Position,
} from "../follower.ts";
import { originSql } from "../objects.ts";
import { refusalError } from "../refusals.ts";

export interface AttachedState extends CatchUpState {
  readonly definitions: Definitions;
  /** The names of the extensions' settings that a session can change. */
  readonly extensionSettings: readonly string[];
}

export interface CatalogParts extends FollowerParts {
  readonly database: Database;
}

export class AttachedFollower extends Follower {
  /** The latest definitions, kept to tell reads from writes even while the cache is unavailable. */
  definitions: Definitions | undefined;
  /** Begins with the value of {@link originSql} at the last catch-up. */
  origin: string | undefined;
  readonly #parts: CatalogParts;
  #firstLoad: Promise<Definitions | undefined> | undefined;
  #extensionSettings: { readonly version: string; readonly names: readonly string[] } | undefined;

  constructor(parts: CatalogParts, position: Position, onReading: OnReading) {
    super(parts, position, onReading);
    this.#parts = parts;
  }

  /** Needs only the database. Every statement calls this until the first catch-up, so calls share a query. Never rejects. */
  async loadFirstDefinitions(): Promise<void> {
    if (this.definitions !== undefined) return;
    this.#firstLoad ??= this.#load().catch(() => undefined);
    const loaded = await this.#firstLoad;
    this.#firstLoad = undefined;
    this.definitions ??= loaded;
  }

  override async catchUp(isSync: boolean, mayRepeat = true): Promise<AttachedState | RingcacheError> {
    const state = await super.catchUp(isSync);
    if (state instanceof Error) return await this.#keepDefinitionsCurrent().then(() => state);
    this.origin = state.reading.head.origin;
    const attached = await this.#addDefinitions(state).catch((error: RingcacheError) => error);
    if (attached !== undefined) return attached;
    if (mayRepeat) return await this.catchUp(isSync, false);
    return refusalError("DATABASE_UNAVAILABLE", {
      message: "functions, types or roles are being changed",
      refusal: "changingDefinitions",
    });
  }

  /** Undefined if they have changed since the reading. */
  async #addDefinitions(state: CatchUpState): Promise<AttachedState | undefined> {
    if (state.reading.definitions !== this.definitions?.id) this.definitions = await this.#load();
    const { definitions } = this;
    if (state.reading.definitions !== definitions.id) return undefined;
    if (this.#extensionSettings?.version !== definitions.version) {
      const names = await Promise.all(definitions.libraries.map((oid) => this.#settingsOfLibrary(oid)));
      this.#extensionSettings = { version: definitions.version, names: [...new Set(names.flat())] };
    }
    return { ...state, definitions, extensionSettings: this.#extensionSettings.names };
  }

  /** Without the log, a statement that uses a new type or function would never ask for triggers. */
  async #keepDefinitionsCurrent(): Promise<void> {
    const { database, installer, log } = this.#parts;
    if (installer === undefined) return;
    const { version, origin } = (await database.query(
      `SELECT ${log.versionSql()} AS version, ${originSql} AS origin`,
    ))!;
    this.origin = origin!;
    if (version !== this.definitions?.id) this.definitions = await this.#load();
  }

  async #load(): Promise<Definitions> {
    const { database, log, objects } = this.#parts;
    const row = await database.query(definitionsSql(objects, log.versionSql()));
    return new Definitions(JSON.parse(row!.json!), this.definitions);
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

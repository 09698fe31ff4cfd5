/** `postgresTable`: the `load` and `save` of a backed cache, for an existing PostgreSQL table. */
import { isDeepStrictEqual } from "node:util";
import { RingcacheError } from "../../base/errors.ts";
import { described, requireOptions } from "../../config/options.ts";
import {
  type BackedCacheOptions,
  type Table,
  tableOption,
  type UnsavedChange,
} from "../../library/backed/options.ts";
import { reasonOf } from "../../library/backed/saving.ts";
import { type Definition, keyOf, matches, readDefinition, refuseTable } from "./definition.ts";
import { type Connection, type TablePool, type TextResult, withConnection } from "./pool.ts";
import { beginSql, commitChanges, keysOf, selectRows } from "./queries.ts";
import { merged, serializerOf, valuesIn, withoutChanges } from "./rows.ts";
import { ensureVersions, raiseVersions } from "./versions.ts";

export interface PostgresTableOptions extends Pick<BackedCacheOptions<unknown>, "delay" | "ttl"> {
  /**
   * Makes this column the value, instead of the row. `NULL` then counts as no value, and a `bigint` is returned as a
   * number if the conversion is exact.
   */
  readonly column?: string;
}

/**
 * Returns the options of a backed cache for a table, whose `name` may include the schema. If the table is unsuitable,
 * the backed cache's calls throw OPTION_INVALID.
 */
export function postgresTable<V = Record<string, unknown>>(
  pool: TablePool,
  name: string,
  options: PostgresTableOptions = {},
): BackedCacheOptions<V> {
  requireOptions(options, ["column", "delay", "ttl"], "postgresTable", '{ column: "views" }');
  if (typeof pool?.connect !== "function" || typeof pool.ending !== "boolean")
    throw new RingcacheError("OPTION_INVALID", `postgresTable needs a pg.Pool, not ${described(pool)}`);
  if (typeof name !== "string" || name === "") refuseTable(name, "it is no table's name");
  const { column, ...others } = options;
  const table = new PostgresTable(pool, name, column);
  const [load, save] = [table.load.bind(table), table.save.bind(table)];
  return { ...others, load, save, [tableOption]: table } as BackedCacheOptions<V>;
}

/** Keeps the table's definition current. */
class PostgresTable implements Table<unknown> {
  /** Set by `prepare`. */
  definition!: Definition;
  readonly id: string;
  readonly hasRows: boolean;
  readonly serializer = serializerOf(this);
  readonly #pool: TablePool;
  readonly #name: string;
  readonly #column: string | undefined;
  #reading: Promise<void> | undefined;
  #hasVersions = false;

  constructor(pool: TablePool, name: string, column: string | undefined) {
    this.#pool = pool;
    this.#name = name;
    this.#column = column;
    this.id = column === undefined ? name : `${name}.${column}`;
    this.hasRows = column === undefined;
  }

  prepare(isWrite: boolean): Promise<void> | undefined {
    if (isWrite) return this.#hasVersions ? this.#reading : this.refresh();
    if (this.definition !== undefined) return undefined;
    return this.refresh().catch((error) => {
      // A role that only reads needs no versions.
      if (this.definition === undefined) throw error;
    });
  }

  refresh(): Promise<void> {
    this.#reading ??= withConnection(this.#pool, async (connection) => {
      const definition = await readDefinition(connection, this.#name, this.#column);
      // Calls go ahead once the definition is set, and must not overtake those that are waiting here.
      await ensureVersions(connection).finally(() => (this.definition = definition));
      this.#hasVersions = true;
    })
      .catch((cause) => {
        if (cause instanceof RingcacheError) throw cause;
        const advice =
          cause?.code === "42501" ? ". The role needs this table, and that of versionsSql(role)" : "";
        const message = `postgresTable could not prepare ${described(this.#name)}: ${reasonOf(cause)}${advice}`;
        throw new RingcacheError("FACTORY_FAILED", message, { cause });
      })
      .finally(() => (this.#reading = undefined));
    return this.#reading;
  }

  keyOf(key: string): string {
    return keyOf(this.definition, key);
  }

  hasColumnsOf(value: unknown): boolean {
    if (!this.hasRows) return true;
    const [names, { columns }] = [Object.keys(value as object), this.definition];
    return names.length === columns.size && names.every((name) => columns.has(name));
  }

  asSaved(bytes: Buffer): Buffer {
    return withoutChanges(this.definition, bytes);
  }

  merge(key: string, value: unknown, before?: unknown): unknown {
    return this.hasRows ? merged(this.definition, key, value, before) : value;
  }

  async load(keys: string[]): Promise<Map<string, unknown>> {
    await this.prepare(false);
    const result = await withConnection(this.#pool, (connection) => this.#select(connection, keys));
    return valuesIn(this.definition, result);
  }

  /** Resolves with the keys whose rows differ from their values, through a default, a trigger or a later version. */
  async save(changes: readonly UnsavedChange<unknown>[]): Promise<Set<string>> {
    await this.prepare(true);
    const saved = await withConnection(this.#pool, async (connection) => {
      await connection.query(beginSql);
      const { sql, value: column } = this.definition;
      const before = await raiseVersions(connection, column ? `${sql}.${column.name}` : sql, changes);
      // From here on, a lock keeps the definition from changing.
      const current = await this.#select(connection, keysOf(changes));
      return await commitChanges(connection, this.definition, changes, before, current);
    }).catch((error) => {
      // The table of versions, or its schema, may have been dropped.
      if (error?.code === "42P01" || error?.code === "3F000") this.#hasVersions = false;
      throw error;
    });
    const differs = ({ key, value }: UnsavedChange<unknown>): boolean =>
      !saved.has(key) || !isDeepStrictEqual(saved.get(key), value);
    return new Set(keysOf(changes.filter(differs)));
  }

  async #select(connection: Connection, keys: string[]): Promise<TextResult> {
    const result = await selectRows(connection, this.definition, keys);
    if (!matches(this.definition, result))
      this.definition = await readDefinition(connection, this.#name, this.#column);
    return result;
  }
}

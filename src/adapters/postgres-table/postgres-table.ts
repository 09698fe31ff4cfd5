/** `postgresTable`: the `load` and `save` of a backed cache, for an existing PostgreSQL table. */
import { RingcacheError } from "../../base/errors.ts";
import { described, requireOptions } from "../../config/options.ts";
import {
  type BackedCacheOptions,
  type Merged,
  missingRow,
  type Table,
  type TableSet,
  tableOption,
  type UnsavedChange,
} from "../../library/backed/options.ts";
import { reasonOf } from "../../library/backed/saving.ts";
import { refuse } from "./cells.ts";
import { type Definition, keyOf, matches, readDatabase, readDefinition, refuseTable } from "./definition.ts";
import { digitsOf } from "./parameters.ts";
import { type Connection, type TablePool, type TextResult, withConnection } from "./pool.ts";
import { beginSql, commitChanges, keysOf, selectRows } from "./queries.ts";
import { loadedOf, readValue, type Stored, serializerOf, textsIn, withoutChanges } from "./rows.ts";
import { ensureVersions, raiseVersions } from "./versions.ts";
import { setOf, updated } from "./writes.ts";

export interface PostgresTableOptions extends Pick<BackedCacheOptions<unknown>, "delay" | "ttl"> {
  /**
   * Makes this column the value, instead of the row. Writes then need an existing row, and `delete` writes `NULL`, which
   * counts as no value. A `bigint` is returned as a number if the conversion is exact.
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
  const { load, save } = table;
  return { ...others, load, save, [tableOption]: table } as BackedCacheOptions<V>;
}

/** The largest value that an owner's `increment` may reach, by the column's type. */
const sumsMax: Readonly<Record<string, number>> = {
  smallint: 2 ** 15 - 1,
  integer: 2 ** 31 - 1,
  bigint: Infinity,
  "double precision": Infinity,
  json: Infinity,
  jsonb: Infinity,
};

/** Keeps the table's definition current. */
class PostgresTable implements Table<unknown> {
  /** Set by `prepare`. */
  definition!: Definition;
  readonly id: string;
  readonly hasRows: boolean;
  readonly serializer = serializerOf(this);
  readonly pool: TablePool;
  source = "";
  /** The connections whose database has been read. */
  readonly #identified = new WeakSet<object>();
  readonly #name: string;
  readonly #column: string | undefined;
  #reading: Promise<void> | undefined;
  /** Whether the table of versions exists, and the definition is believed to be current. */
  #mayWrite = false;

  constructor(pool: TablePool, name: string, column: string | undefined) {
    this.pool = pool;
    this.#name = name;
    this.#column = column;
    this.id = column === undefined ? name : `${name}.${column}`;
    this.hasRows = column === undefined;
  }

  prepare(isWrite: boolean): Promise<void> | undefined {
    if (isWrite) return this.#mayWrite ? this.#reading : this.refresh();
    if (this.definition !== undefined) return undefined;
    return this.refresh().catch((error) => {
      // A role that only reads needs no versions.
      if (this.definition === undefined) throw error;
    });
  }

  refresh(): Promise<void> {
    this.#reading ??= withConnection(this.pool, async (connection) => {
      const definition = await readDefinition(connection, this.#name, this.#column);
      await this.#identify(connection, definition);
      // Calls go ahead once the definition is set, and must not overtake those that are waiting here.
      await ensureVersions(connection).finally(() => (this.definition = definition));
      this.#mayWrite = true;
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

  get sumMax(): number {
    const { type, modifier, mayUpdate } = this.definition.value!;
    if (!mayUpdate) return -1;
    if (type !== "numeric") return sumsMax[type] ?? -1;
    const { precision, scale } = digitsOf(modifier);
    return 10 ** (precision - scale) - 1;
  }

  setOf(key: string, value: unknown): TableSet<unknown> {
    return setOf(this, key, value);
  }

  updated(key: string, value: unknown, before: unknown): Merged<unknown> {
    return updated(this, key, value, before);
  }

  readValue(merged: unknown): unknown {
    return readValue(this.definition, merged as Stored);
  }

  requireDelete(): void {
    const { mayDelete, sql } = this.definition;
    if (!mayDelete) refuse(`the role may not delete from ${sql}`);
  }

  async hasValue(key: string): Promise<boolean> {
    const values = await this.loadStored([key]).catch((cause) => {
      const message = `could not load ${described(key)} of ${this.definition.sql}: ${reasonOf(cause)}`;
      throw new RingcacheError("FACTORY_FAILED", message, { cause });
    });
    if (this.hasRows || values.has(key)) return values.get(key) !== undefined;
    const message = `${this.definition.sql} has no row ${described(key)}, and a backed column doesn't insert rows`;
    throw new RingcacheError("KEY_INVALID", message, { cause: missingRow });
  }

  readonly load = async (keys: string[]): Promise<Map<string, unknown>> => {
    const loaded = await this.loadStored(keys);
    return new Map(loaded.entries().map(([key, stored]) => [key, stored && this.readValue(stored)]));
  };

  readonly loadStored = async (keys: string[]): Promise<Map<string, Stored | undefined>> => {
    await this.prepare(false);
    const [result, definition] = await withConnection(this.pool, (connection) =>
      this.#select(connection, keys),
    );
    const rows = textsIn(definition, result);
    return new Map(rows.entries().map(([key, texts]) => [key, loadedOf(definition, texts)]));
  };

  /** Resolves with the keys whose rows differ from their values, through a default, a trigger or a later version. */
  readonly save = async (changes: readonly UnsavedChange<unknown>[]): Promise<Set<string>> => {
    await this.prepare(true);
    const current = await withConnection(this.pool, async (connection) => {
      await connection.query(beginSql);
      const { sql, value: column } = this.definition;
      const before = await raiseVersions(connection, column ? `${sql}.${column.name}` : sql, changes);
      // From here on, a lock keeps the definition from changing.
      const [rows, definition] = await this.#select(connection, keysOf(changes));
      return await commitChanges(connection, definition, changes, before, rows);
    }).catch((error) => {
      // The table of versions or its schema may have been dropped, a privilege revoked, or a column made NOT NULL.
      if (["42P01", "3F000", "42501", "23502"].includes(error?.code)) this.#mayWrite = false;
      throw error;
    });
    return new Set(keysOf(changes)).difference(current);
  };

  /** Also returns the definition that the rows have. */
  async #select(connection: Connection, keys: string[]): Promise<[TextResult, Definition]> {
    if (!this.#identified.has(connection.client)) await this.#identify(connection, this.definition);
    const result = await selectRows(connection, this.definition, keys);
    if (!matches(this.definition, result))
      this.definition = await readDefinition(connection, this.#name, this.#column);
    return [result, this.definition];
  }

  async #identify(connection: Connection, { sql, value: column }: Definition): Promise<void> {
    this.source = `${column ? `${sql}.${column.sql}` : sql} in ${await readDatabase(connection)}`;
    this.#identified.add(connection.client);
  }
}

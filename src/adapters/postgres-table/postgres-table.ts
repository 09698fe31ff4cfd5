/** `postgresTable`: the `load` and `save` of a backed cache, for an existing PostgreSQL table. */
import { isDeepStrictEqual } from "node:util";
import { RingcacheError } from "../../base/errors.ts";
import { described, isPlainObject, requireOptions } from "../../config/options.ts";
import {
  type BackedCacheOptions,
  type Table,
  tableOption,
  type UnsavedChange,
} from "../../library/backed/options.ts";
import { reasonOf } from "../../library/backed/saving.ts";
import { jsonSerializer, type Serializer } from "../../library/encoding/serializers.ts";
import { type Cell, cellOf, parameterOf, valueIn } from "./cells.ts";
import { type Definition, keyOf, matches, readDefinition, unsuitable } from "./definition.ts";
import { type Connection, type TablePool, type TextResult, withConnection } from "./pool.ts";
import { deleteSql, selectSql, writeSql } from "./statements.ts";
import { ensureVersions, pruneVersions, raiseVersions } from "./versions.ts";

type Row = Record<string, unknown>;

export interface PostgresTableOptions extends Pick<BackedCacheOptions<unknown>, "delay" | "ttl"> {
  /** Makes this column the value, instead of the row. `NULL` then counts as no value, and a `bigint` is a number if that is exact. */
  readonly column?: string;
}

/**
 * Returns the options of a backed cache for a table with a primary key of one column. `name` may include the schema. The first
 * call of the backed cache reads the table's definition, and throws OPTION_INVALID if it is unsuitable.
 */
export function postgresTable<V = Record<string, unknown>>(
  pool: TablePool,
  name: string,
  options: PostgresTableOptions = {},
): BackedCacheOptions<V> {
  requireOptions(options, ["column", "delay", "ttl"], "postgresTable", '{ column: "views" }');
  if (typeof pool?.connect !== "function" || typeof pool.ending !== "boolean")
    throw new RingcacheError("OPTION_INVALID", `postgresTable needs a pg.Pool, not ${described(pool)}`);
  if (typeof name !== "string" || name === "") throw unsuitable(name, "it is no table's name");
  const { column, ...others } = options;
  const table = new PostgresTable(pool, name, column);
  const load = (keys: string[]): Promise<Map<string, unknown>> => table.load(keys);
  const save = (changes: UnsavedChange<unknown>[]): Promise<Set<string>> => table.save(changes);
  return { ...others, load, save, [tableOption]: table } as BackedCacheOptions<V>;
}

/** A paused process must not keep its locks, and a locked row must not hold up the others. */
const beginSql = `BEGIN ISOLATION LEVEL READ COMMITTED;
  SET LOCAL idle_in_transaction_session_timeout = '5s'; SET LOCAL lock_timeout = '2s'`;

class PostgresTable implements Table<unknown> {
  readonly hasRows: boolean;
  readonly serializer: Serializer<unknown> = {
    encode: (value) =>
      jsonSerializer.encode(this.hasRows ? this.#cellsOf(value) : this.#cellsOf(value)[this.#column!]),
    decode: (bytes) => this.#decode(jsonSerializer.decode(bytes)),
  };
  readonly #pool: TablePool;
  readonly #name: string;
  readonly #column: string | undefined;
  #definition!: Definition;
  #reading: Promise<void> | undefined;
  #hasVersions = false;
  /** Columns of cached rows that the definition lacks, because they have been added or dropped since. */
  readonly #cachedColumns = new Set<string>();

  constructor(pool: TablePool, name: string, column: string | undefined) {
    this.#pool = pool;
    this.#name = name;
    this.#column = column;
    this.hasRows = column === undefined;
  }

  prepare(isWrite: boolean): Promise<void> | undefined {
    if (isWrite) return this.#hasVersions ? undefined : this.refresh();
    // A role that only reads needs no versions.
    const unlessRead = (error: unknown): void => {
      if (this.#definition === undefined) throw error;
    };
    return this.#definition === undefined ? this.refresh().catch(unlessRead) : undefined;
  }

  refresh(): Promise<void> {
    this.#reading ??= withConnection(this.#pool, async (connection) => {
      const definition = await this.#read(connection);
      // Calls go ahead once the definition is set, and must not overtake those that are waiting here.
      await ensureVersions(connection).finally(() => (this.#definition = definition));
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
    return keyOf(this.#definition, key);
  }

  merge(key: string, value: unknown, before?: unknown): unknown {
    if (!this.hasRows) return value;
    if (!isPlainObject(value))
      throw invalid(`a value must be a plain object with the row's columns, not ${described(value)}`);
    const { keyName, key: column, sql } = this.#definition;
    const given = parameterOf(cellOf(this.#definition, keyName, (value as Row)[keyName] ?? null), column);
    if (given !== null && this.keyOf(given) !== key)
      throw invalid(`the row for ${described(key)} of ${sql} has another key: ${described(given)}`);
    return {
      ...(before as Row),
      ...Object.fromEntries(Object.entries(value).filter(([, one]) => one !== undefined)),
    };
  }

  async load(keys: string[]): Promise<Map<string, unknown>> {
    await this.prepare(false);
    return await withConnection(this.#pool, async (connection) => {
      const result = await connection.query(selectSql(this.#definition), [keys]);
      if (!matches(this.#definition, result)) this.#definition = await this.#read(connection);
      return this.#valuesIn(result);
    });
  }

  /** Resolves with the keys whose rows differ from their values, through a default, a trigger or a later version. */
  async save(changes: readonly UnsavedChange<unknown>[]): Promise<Set<string>> {
    await this.prepare(true);
    const saved = await withConnection(this.#pool, (connection) => this.#write(connection, changes)).catch(
      (error) => {
        // Either table may have been dropped and created again.
        if (error?.code === "42P01" || error?.code === "3F000") this.#hasVersions = false;
        throw error;
      },
    );
    const differs = ({ key, value }: UnsavedChange<unknown>): boolean =>
      !saved.has(key) || !isDeepStrictEqual(saved.get(key), value);
    return new Set(changes.filter(differs).map(({ key }) => key));
  }

  /** Resolves with the new values of the keys that it has written. */
  async #write(
    connection: Connection,
    changes: readonly UnsavedChange<unknown>[],
  ): Promise<Map<string, unknown>> {
    const { query } = connection;
    await query(beginSql);
    // From here on, a lock keeps the definition from changing.
    const empty = await query(`SELECT * FROM ${this.#definition.sql} LIMIT 0`);
    if (!matches(this.#definition, empty)) this.#definition = await this.#read(connection);
    const definition = this.#definition;
    const before = await raiseVersions(
      connection,
      [definition.sql, this.#column ?? []].flat().join("."),
      changes,
    );
    const isNewer = (key: string, version = "0"): boolean => BigInt(version) > before.get(key)!;
    const newer = changes.filter(({ key, version }) => isNewer(key, version));
    const deleted = newer.filter(
      ({ key, value, deletedVersion }) => value === undefined || isNewer(key, deletedVersion),
    );
    if (deleted.length > 0) await query(deleteSql(definition), [deleted.map(({ key }) => key)]);
    const saved = new Map<string, unknown>(deleted.map(({ key }) => [key, undefined]));
    for (const [sql, parameters] of this.#statementsOf(newer.filter(({ value }) => value !== undefined)))
      for (const [key, value] of this.#valuesIn(await query(sql, parameters))) saved.set(key, value);
    await pruneVersions(connection);
    await query("COMMIT");
    return saved;
  }

  /** One statement for each set of columns. The smallest comes first, because a row with more may reference its rows. */
  #statementsOf(
    changes: readonly UnsavedChange<unknown>[],
  ): [sql: string, parameters: (string | null)[][]][] {
    const definition = this.#definition;
    const writable = [...definition.columns].filter(
      ([name, { isWritable }]) => isWritable && name !== definition.keyName,
    );
    const statements = new Map<string, [string, (string | null)[][]]>();
    for (const { key, value } of changes) {
      const cells = this.#cellsOf(value);
      // A column that has been renamed must not lose its writes silently.
      const unknown = Object.keys(cells).find((name) => !definition.columns.has(name));
      if (unknown !== undefined && !definition.hasDroppedColumns) throw noColumn(definition, unknown);
      const given = writable.filter(([name]) => Object.hasOwn(cells, name));
      const id = given.map(([, { sql }]) => sql).join();
      if (!statements.has(id))
        statements.set(id, [
          writeSql(
            definition,
            given.map(([, column]) => column),
          ),
          [[], ...given.map(() => [])],
        ]);
      const [, parameters] = statements.get(id)!;
      parameters[0]!.push(key);
      for (const [i, [name, column]] of given.entries())
        parameters[i + 1]!.push(parameterOf(cells[name]!, column));
    }
    return [...statements.values()].sort(([, a], [, b]) => a.length - b.length);
  }

  async #read(connection: Connection): Promise<Definition> {
    const definition = await readDefinition(connection, this.#name);
    const column = this.#column;
    if (column === undefined || (definition.columns.get(column)?.isWritable && column !== definition.keyName))
      return definition;
    throw unsuitable(this.#name, `it has no column ${described(column)} that can be written`);
  }

  #valuesIn({ rows, fields }: TextResult): Map<string, unknown> {
    const definition = this.#definition;
    const columnOf = (row: TextResult["rows"][0], { name, dataTypeID }: TextResult["fields"][0]): unknown =>
      row[name] === null ? null : valueIn(definition, [dataTypeID, row[name]!]);
    const field = fields.find(({ name }) => name === this.#column);
    const isInteger = /^(bigint|numeric)$/.test(definition.columns.get(this.#column!)?.type ?? "");
    const valueOfRow = (row: TextResult["rows"][0]): unknown => {
      if (field === undefined) return Object.fromEntries(fields.map((one) => [one.name, columnOf(row, one)]));
      const text = row[field.name];
      return isInteger && /^-?\d{1,15}$/.test(text ?? "")
        ? Number(text)
        : (columnOf(row, field) ?? undefined);
    };
    return new Map(rows.map((row) => [this.keyOf(row[definition.keyName]!), valueOfRow(row)]));
  }

  /** Throws FIELD_INVALID. */
  #cellsOf(value: unknown): Record<string, Cell> {
    const definition = this.#definition;
    const entries = this.hasRows ? Object.entries(value as Row) : [[this.#column!, value] as const];
    return Object.fromEntries(
      entries.map(([name, one]) => {
        if (!definition.columns.has(name) && !this.#cachedColumns.has(name)) throw noColumn(definition, name);
        return [name, cellOf(definition, name, one)];
      }),
    );
  }

  #decode(stored: unknown): unknown {
    const definition = this.#definition;
    if (!this.hasRows) return valueIn(definition, stored as Cell);
    const row = stored as Row;
    for (const name of Object.keys(row)) {
      if (!definition.columns.has(name)) this.#cachedColumns.add(name);
      row[name] = valueIn(definition, row[name] as Cell);
    }
    return row;
  }
}

function noColumn({ sql }: Definition, name: string): RingcacheError {
  return invalid(`${sql} has no column ${described(name)}`);
}

function invalid(message: string): RingcacheError {
  return new RingcacheError("FIELD_INVALID", message);
}

/** Turns the value of a `set` or `update` into a stored row, and refuses a write that the table would never take. */
import { RingcacheError } from "../../base/errors.ts";
import { described, isPlainObject } from "../../config/options.ts";
import type { Merged, TableSet } from "../../library/backed/options.ts";
import { reasonOf } from "../../library/backed/saving.ts";
import { type Cell, type Given, givenOf, holds, parsed, refuse, refuseColumn, textIn } from "./cells.ts";
import { type Column, type Definition, keyOf } from "./definition.ts";
import { isJson } from "./parameters.ts";
import { type TablePool, withConnection } from "./pool.ts";
import { bases, isUnchanged, type Row, Stored } from "./rows.ts";

interface Target {
  readonly definition: Definition;
  readonly pool: TablePool;
}

/** By the name of the column. */
type Givens = ReadonlyMap<string, Given>;

/** A row whose cells are complete once PostgreSQL has converted `unchecked`. */
interface Draft {
  readonly cells: Map<string, Cell>;
  readonly changed: Set<string>;
  readonly unchecked: Map<Column, string>;
}

/** Writes all the given columns, even those that equal the cached ones. Throws FIELD_INVALID. */
export function setOf(table: Target, key: string, value: unknown): TableSet<unknown> {
  const { definition } = table;
  const row = rowOf(definition, value);
  const names = Object.keys(row);
  const givens = new Map(
    names
      .filter((name) => row[name] !== undefined)
      .map((name) => [name, givenOf(definition, name, row[name])]),
  );
  const removed = names.filter((name) => !givens.has(name));
  const isComplete = !definition.value && givens.size === definition.columns.size;
  // A row that was read includes its generated columns.
  if (isComplete)
    for (const [name, { isGenerated }] of definition.columns) if (isGenerated) givens.delete(name);
  return {
    sizeBytes: givens.values().reduce((sum, { text }) => sum + (text?.length ?? 0), 0),
    whole: isComplete || definition.value ? wholeOf(definition, key, givens) : undefined,
    over(before) {
      const base = bases.get(before as object);
      refuseRemoval(table.definition, base, removed);
      const kept = [...givens.keys()].filter((name) => {
        const cell = base?.cellOf(name);
        return (
          cell !== undefined && holds(definition, definition.columns.get(name)!.type, cell, givens.get(name)!)
        );
      });
      return completed(table, draftOf(table.definition, key, givens, base, kept));
    },
  };
}

/** Undefined if the result, or the role's right to write it, depends on the table's row. */
function wholeOf(definition: Definition, key: string, givens: Givens): Stored | undefined {
  const mayWrite = (one: Column): boolean => one.mayInsert && (one.mayUpdate || one === definition.key);
  if (!definition.value && !definition.columns.values().every(mayWrite)) return undefined;
  try {
    const { cells, changed, unchecked } = draftOf(definition, key, givens);
    return unchecked.size === 0 ? new Stored(Object.fromEntries(cells), [...changed]) : undefined;
  } catch {
    return undefined;
  }
}

/**
 * A result that has the key is the whole row, and its columns that differ from `before` are written. Any other result is a patch,
 * and all its columns are. Throws FIELD_INVALID.
 */
export function updated(table: Target, key: string, value: unknown, before: unknown): Merged<unknown> {
  const { definition } = table;
  const row = rowOf(definition, value);
  const base = definition.value ? jsonStringOf(definition, before) : bases.get(before as object);
  const isWhole = row === before || Object.hasOwn(row, definition.key.name);
  const givens = new Map<string, Given>();
  const unchanged = new Map<string, unknown>();
  for (const name of Object.keys(row)) {
    const [cell, own] = [base?.cellOf(name), row[name]];
    if (cell !== undefined && isUnchanged(definition, name, cell, own)) {
      unchanged.set(name, own);
      if (!isWhole && definition.columns.has(name)) givens.set(name, { value: own, text: undefined, cell });
    } else if (own !== undefined) givens.set(name, givenOf(definition, name, own));
  }
  const isRemoved = (name: string): boolean => (Object.hasOwn(row, name) ? row[name] === undefined : isWhole);
  const others = Object.keys(base?.cells ?? {}).filter((name) => name !== definition.key.name);
  refuseRemoval(definition, base, others.filter(isRemoved));
  return completed(table, draftOf(definition, key, givens, base, [...unchanged.keys()]), unchanged);
}

/** A column's value that was a JSON string. If it is written back, it must not be taken for JSON text. */
function jsonStringOf(definition: Definition, before: unknown): Stored | undefined {
  const column = definition.value!;
  if (typeof before !== "string" || !isJson(column.type)) return undefined;
  const [cell] = parsed(definition, column, JSON.stringify(before));
  return cell === before ? new Stored({ [column.name]: cell }, []) : undefined;
}

function rowOf({ value: column }: Definition, value: unknown): Row {
  if (column && value !== undefined) return { [column.name]: value };
  if (!column && isPlainObject(value)) return value as Row;
  refuse(
    `a value must be ${column ? "defined" : "a plain object with the row's columns"}, not ${described(value)}`,
  );
}

/** Keeping such a column would ignore the write, and clearing it would lose the value if the omission was an accident. */
function refuseRemoval({ columns, sql }: Definition, base: Stored | undefined, names: string[]): void {
  const name = names.find(
    (one) => (base?.cellOf(one) ?? null) !== null && columns.get(one)?.isGenerated === false,
  );
  if (name !== undefined)
    refuse(
      `the row for ${sql} has no value for ${described(name)}: write null to clear that column, or keep its value`,
    );
}

/** Without a `base`, the row is new, unless one column is the value. `kept` names the given values that `base` already has. */
function draftOf(
  definition: Definition,
  key: string,
  givens: Givens,
  base?: Stored,
  kept: readonly string[] = [],
): Draft {
  const isNew = base === undefined && !definition.value;
  const cells = isNew ? initialCellsOf(definition, key) : new Map(Object.entries(base?.cells ?? {}));
  const [changed, unchecked] = [new Set(base?.changed), new Map<Column, string>()];
  if (isNew && !definition.key.mayInsert) refuse(`the role may not insert into ${definition.sql}`);
  for (const [name, given] of givens) {
    const column = definition.columns.get(name) ?? refuseColumn(definition, name);
    const isWritable = column !== definition.key && (isNew ? column.mayInsert : column.mayUpdate);
    if (isWritable) changed.add(name);
    if (kept.includes(name)) continue;
    if (column === definition.key) requireKey(definition, key, given);
    else if (!isWritable)
      refuseWrite(
        definition,
        column,
        column.isGenerated ? "it is generated" : "the role lacks the privilege",
      );
    else if (given.cell === undefined) unchecked.set(column, given.text!);
    else cells.set(name, given.cell);
  }
  const draft = { cells, changed, unchecked };
  // A trigger may fill in the columns of a new row.
  if (!isNew || !definition.hasInsertTrigger) refuseNull(definition, draft);
  return draft;
}

function refuseNull(definition: Definition, { cells, unchecked }: Draft): void {
  for (const [name, column] of definition.columns) {
    if (column.isRequired && cells.get(name) === null && !unchecked.has(column))
      refuseWrite(definition, column, "it is NOT NULL, and needs a value");
  }
}

function refuseWrite({ sql }: Definition, { name }: Column, why: string): never {
  refuse(`can't write ${described(name)} of ${sql}: ${why}`);
}

function requireKey(definition: Definition, key: string, { cell, text }: Given): void {
  const given = cell === undefined ? text! : textIn(definition.key, cell);
  if (given !== null && given !== key && keyOf(definition, given) !== key)
    refuse(`the row for ${described(key)} of ${definition.sql} has another key: ${described(given)}`);
}

/** What an INSERT of only the key would return, without the columns that the database computes. */
function initialCellsOf(definition: Definition, key: string): Map<string, Cell> {
  const cells = new Map<string, Cell>();
  for (const [name, column] of definition.columns) {
    const text = column === definition.key ? key : column.initial;
    if (text !== undefined) cells.set(name, parsed(definition, column, text)[0]);
  }
  return cells;
}

/** Lets PostgreSQL convert the unchecked texts as it does a parameter's: unlike a cast, `json_to_record` truncates nothing. */
function completed(
  { definition, pool }: Target,
  { cells, changed, unchecked }: Draft,
  unchanged?: Stored["unchanged"],
): Merged<unknown> {
  const stored = (): Stored => new Stored(Object.fromEntries(cells), [...changed], unchanged);
  if (unchecked.size === 0) return stored();
  const columns = [...unchecked.keys()];
  for (const [column, text] of unchecked) {
    // All valid JSON has been recognized, and `json_to_record` would take the rest for a string.
    if (isJson(column.type)) refuseWrite(definition, column, "it isn't JSON text: use JSON.stringify");
    // PostgreSQL would read the JSON of `{ days: 1 }` as one second.
    if (column.type === "interval" && text.startsWith("{"))
      refuseWrite(definition, column, 'an interval must be text, such as "1 day"');
  }
  // A parameter is read as a plain interval, and only then cut to the fields that its column declares.
  const inputs = columns.map((one) => `${one.sql} ${one.type === "interval" ? one.type : one.declaredType}`);
  const outputs = columns.map((one) => `c.${one.sql}::${one.declaredType}`);
  const sql = `SELECT ${outputs} FROM json_to_record($1) c (${inputs})`;
  const texts = JSON.stringify(
    Object.fromEntries(unchecked.entries().map(([{ name }, text]) => [name, text])),
  );
  const what = `${columns.map(({ name }) => described(name)).join(" or ")} of ${definition.sql}`;
  return withConnection(pool, ({ query }) => query(sql, [texts])).then(
    ({ rows }) => {
      for (const column of columns)
        cells.set(column.name, parsed(definition, column, rows[0]![column.name]!)[0]);
      return stored();
    },
    (cause) => {
      if (/^(22|23|42|54)...$/.test(cause?.code)) refuse(`can't write ${what}: ${reasonOf(cause)}`, cause);
      throw new RingcacheError("FACTORY_FAILED", `could not check ${what}: ${reasonOf(cause)}`, { cause });
    },
  );
}

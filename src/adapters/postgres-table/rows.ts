/**
 * The stored form of a row: the table's `mark`, a line that lists the columns which have changed since the row was last saved, and
 * its cells. A save writes only those columns, so it undoes no change that a trigger or another program has made to the others.
 */
import { RingcacheError } from "../../base/errors.ts";
import { jsonSerializer, type Serializer } from "../../library/encoding/serializers.ts";
import { type Cell, givenOf, holds, isObject, parsed, valueIn } from "./cells.ts";
import { type Definition, keyOf } from "./definition.ts";
import type { TextResult, TextRow } from "./pool.ts";

export type Row = Record<string, unknown>;

/** If one column is the value, it is the only cell. */
export class Stored {
  readonly cells: Readonly<Record<string, Cell>>;
  readonly changed: readonly string[];
  /** In the result of an update, the values that it has left unchanged, which needn't be parsed again. */
  readonly unchanged: ReadonlyMap<string, unknown> | undefined;

  constructor(cells: Stored["cells"], changed: Stored["changed"], unchanged?: Stored["unchanged"]) {
    this.unchanged = unchanged;
    this.cells = cells;
    this.changed = changed;
  }

  cellOf(name: string): Cell | undefined {
    return Object.hasOwn(this.cells, name) ? this.cells[name] : undefined;
  }
}

/** The stored row from which a row was read. */
export const bases: WeakMap<object, Stored> = new WeakMap();

/** `encode` takes a {@link Stored}, or a value that was read. A primitive cell of one column is plain JSON, so that its owner can increment it. */
export function serializerOf(table: { readonly definition: Definition }): Serializer<unknown> {
  return {
    encode(value) {
      const { definition } = table;
      const { value: column } = definition;
      // The sum of an increment, or what a wrapper around `load` has returned.
      if (column && !isObject(value)) return jsonSerializer.encode(value);
      const { cells, changed } = value instanceof Stored ? value : storedOf(definition, value);
      if (column && !isObject(cells[column.name])) return jsonSerializer.encode(cells[column.name]);
      return bytesOf(definition, changed, jsonSerializer.encode(cells));
    },
    decode: (bytes) => readValue(table.definition, storedIn(table.definition, bytes)),
  };
}

/** What a reader gets. NULL in a column that is the value counts as no value. */
export function readValue(definition: Definition, stored: Stored): unknown {
  const { cells } = stored;
  if (definition.value) return valueIn(definition, cells[definition.value.name]!) ?? undefined;
  const row: Row = { ...cells };
  for (const name of Object.keys(row))
    row[name] = stored.unchanged?.get(name) ?? valueIn(definition, cells[name]!);
  bases.set(row, stored);
  return row;
}

/** The stored form of a value that was read. A wrapper around `load` or `save` may have changed it since. */
export function storedOf(definition: Definition, value: unknown, from?: Stored): Stored {
  const row = definition.value ? { [definition.value.name]: value ?? null } : (value as Row);
  const base = bases.get(row) ?? from;
  const changed = new Set(base?.changed);
  const cells = { ...row } as Record<string, Cell>;
  for (const name of Object.keys(cells)) {
    let cell = base?.cellOf(name);
    if (cell === undefined || !isUnchanged(definition, name, cell, row[name])) {
      const given = givenOf(definition, name, row[name]);
      cell = given.cell === undefined ? given.text! : given.cell;
      changed.add(name);
    }
    cells[name] = cell;
  }
  return new Stored(cells, [...changed]);
}

/** The definition may lack the column, if that has been added or dropped since. */
export function isUnchanged(definition: Definition, name: string, cell: Cell, value: unknown): boolean {
  return holds(definition, definition.columns.get(name)?.type ?? "text", cell, { value });
}

export function storedIn({ value: column, mark, sql }: Definition, bytes: Buffer): Stored {
  if (mark.compare(bytes, 0, Math.min(mark.length, bytes.length)) === 0) {
    const cellsAt = bytes.indexOf("\n", mark.length) + 1;
    const cells = jsonSerializer.decode(bytes.subarray(cellsAt)) as Stored["cells"];
    return new Stored(
      cells,
      column ? [column.name] : JSON.parse(bytes.toString("utf8", mark.length, cellsAt)),
    );
  }
  const cell = column && bytes[0] !== mark[0] ? jsonSerializer.decode(bytes) : {};
  if (!isObject(cell)) return new Stored({ [column!.name]: cell as Cell }, [column!.name]);
  const message = `an entry of this backed cache isn't from ${sql} of this database: give each table its own name, and each database its own cluster, or call clear()`;
  throw new RingcacheError("VALUE_UNDECODABLE", message);
}

function bytesOf({ mark }: Definition, changed: readonly string[], cells: Uint8Array): Buffer {
  return Buffer.concat([mark, Buffer.from(`${JSON.stringify(changed)}\n`), cells]);
}

/** The stored row without its list of changed columns. */
export function withoutChanges(definition: Definition, bytes: Buffer): Buffer {
  const { mark } = definition;
  if (!bytes.subarray(0, mark.length).equals(mark)) return bytes;
  return bytesOf(definition, [], bytes.subarray(bytes.indexOf("\n", mark.length) + 1));
}

/** A query's rows, by key. */
export function textsIn(definition: Definition, { rows }: TextResult): Map<string, TextRow> {
  return new Map(rows.map((texts) => [keyOf(definition, texts[definition.key.name]!), texts]));
}

/** Undefined if one column is the value, and has none. */
export function loadedOf(definition: Definition, texts: TextRow): Stored | undefined {
  const { columns, value: only } = definition;
  const cells: Record<string, Cell> = only ? { [only.name]: null } : { ...texts };
  for (const name of Object.keys(cells)) {
    const [cell, value] = parsed(definition, columns.get(name)!, texts[name]!);
    if (only && (value ?? null) === null) return undefined;
    cells[name] = cell;
  }
  return new Stored(cells, []);
}

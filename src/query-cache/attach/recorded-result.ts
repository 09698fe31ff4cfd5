/** A result as the server sent it. A hit replays these messages, so `pg` parses it with the caller's own types and row mode. */

interface Field {
  name: string;
  tableID: number;
  columnID: number;
  dataTypeID: number;
  dataTypeSize: number;
  dataTypeModifier: number;
  format: string;
}

/** The properties of the server's messages that are used here. */
export interface Message {
  /** The columns of a `rowDescription`, or the values of a `dataRow`. */
  readonly fields?: readonly unknown[];
  /** The command tag of a `commandComplete`, such as `SELECT 1`. */
  readonly text?: string;
  /** The transaction status of a `readyForQuery`: `I` outside a transaction. */
  readonly status?: string;
  /** The SQLSTATE of an `errorMessage`. */
  readonly code?: string;
}

export type FieldClass = new () => object;
export type Columns = readonly Field[];

/** The longest cached result, in characters. A longer one would block the event loop on each hit. */
export const resultLengthMax: number = 1024 * 1024;
/** Hashing the values of more rows can take as long as the query. */
const listedRowsMax = 1_000;
/** What V8 needs beyond the characters, which can take two bytes each. */
const overheadBytes = { result: 300, column: 120, row: 64, value: 32 };

export class Recording {
  columns: Columns;
  sizeBytes: number = overheadBytes.result;
  readonly #rows: (readonly unknown[])[] = [];
  #length = 0;

  /** If the result has the columns `expected`, it shares them instead of keeping a copy. */
  constructor(expected: Columns) {
    this.columns = expected;
  }

  get isTooLong(): boolean {
    return this.#length > resultLengthMax;
  }

  add(name: string, { fields }: Message): void {
    if (name === "rowDescription") this.#describe(fields as Columns);
    if (name !== "dataRow" || this.isTooLong) return;
    let length = 0;
    for (const value of fields as (string | null)[]) length += value?.length ?? 0;
    // A row counts even if its values are empty.
    this.#length += length + 3 * (fields!.length + 1);
    this.sizeBytes += overheadBytes.row + overheadBytes.value * fields!.length + 2 * length;
    this.#rows.push(fields!);
  }

  /** The distinct values of the column with this name. Undefined unless there is exactly one such column, and few rows. */
  valuesOf(name: string): ReadonlySet<string | null> | undefined {
    if (this.#rows.length > listedRowsMax) return undefined;
    const index = this.columns.findIndex((column) => column.name === name);
    if (index < 0 || index !== this.columns.findLastIndex((column) => column.name === name)) return undefined;
    return new Set(this.#rows.map((row) => row[index] as string | null));
  }

  /** `pg` passes the columns on to the caller, but only reads the rows. */
  replay(deliver: (name: string, message: Message) => unknown, FieldClass: FieldClass): void {
    deliver("rowDescription", { fields: this.columns.map((field) => copyOf(field, new FieldClass())) });
    for (const fields of this.#rows) deliver("dataRow", { fields });
    deliver("commandComplete", { text: `SELECT ${this.#rows.length}` });
    deliver("readyForQuery", { status: "I" });
  }

  #describe(columns: Columns): void {
    if (
      columns.length === this.columns.length &&
      columns.every((field, i) => isEqual(field, this.columns[i]!))
    )
      return;
    this.columns = columns.map((field) => copyOf(field, {}));
    for (const { name } of columns) this.sizeBytes += overheadBytes.column + 2 * name.length;
  }
}

function copyOf(field: Field, target: object): Field {
  const copy = target as Field;
  copy.name = field.name;
  copy.tableID = field.tableID;
  copy.columnID = field.columnID;
  copy.dataTypeID = field.dataTypeID;
  copy.dataTypeSize = field.dataTypeSize;
  copy.dataTypeModifier = field.dataTypeModifier;
  copy.format = field.format;
  return copy;
}

function isEqual(a: Field, b: Field): boolean {
  const isSameColumn = a.name === b.name && a.tableID === b.tableID && a.columnID === b.columnID;
  return isSameColumn && a.dataTypeID === b.dataTypeID && a.dataTypeModifier === b.dataTypeModifier;
}

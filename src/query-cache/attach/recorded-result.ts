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

type StoredField = [string, number, number, number, number, number];
type Stored = [StoredField[], (string | null)[][]];
export type FieldClass = new () => object;

/** The longest cached result, in characters. A longer one would block the event loop on each hit, and evict many others. */
export const resultLengthMax: number = 1024 * 1024;
/** The quotes and comma around a value. */
const valueOverhead = 3;

export class Recording {
  readonly #stored: Stored = [[], []];
  #length = 0;

  get isTooLarge(): boolean {
    return this.#length > resultLengthMax;
  }

  get text(): string {
    return JSON.stringify(this.#stored);
  }

  add(name: string, { fields }: Message): void {
    if (name === "rowDescription")
      this.#stored[0] = (fields as Field[]).map((f) => [
        f.name,
        f.tableID,
        f.columnID,
        f.dataTypeID,
        f.dataTypeSize,
        f.dataTypeModifier,
      ]);
    if (name !== "dataRow" || this.isTooLarge) return;
    const row = fields as (string | null)[];
    this.#length += row.reduce((sum, value) => sum + (value?.length ?? 0) + valueOverhead, valueOverhead);
    this.#stored[1].push(row);
  }
}

/** Decodes {@link Recording.text} into the messages to replay. Undefined if the text isn't a recording. */
export function decodeRecording(text: string, FieldClass: FieldClass): [string, Message][] | undefined {
  try {
    const [stored, rows] = JSON.parse(text) as Stored;
    const fields = stored.map((values) => {
      const f = new FieldClass() as Field;
      [f.name, f.tableID, f.columnID, f.dataTypeID, f.dataTypeSize, f.dataTypeModifier] = values;
      f.format = "text";
      return f;
    });
    return [
      ["rowDescription", { fields }],
      ...rows.map((row): [string, Message] => ["dataRow", { fields: row }]),
      ["commandComplete", { text: `SELECT ${rows.length}` }],
      ["readyForQuery", { status: "I" }],
    ];
  } catch {
    return undefined;
  }
}

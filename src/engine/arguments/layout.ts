/** Derives positions, a wire format and a type from an operation's fields, which `fields.ts` declares. */
import type { Span } from "../../storage/span.ts";

/** By type of field: the list of the `Operation` that holds it, and its letter in {@link Layout.form}. */
const fieldTypes = {
  flags: { list: undefined, letter: "f" },
  /** Flags that a later release has added. They come last, and are not sent if they are 0. */
  addedFlags: { list: undefined, letter: "o" },
  number: { list: "numbers", letter: "n" },
  "number?": { list: "numbers", letter: "n" },
  "number[]": { list: "numbers", letter: "n" },
  value: { list: "values", letter: "v" },
  "value?": { list: "values", letter: "v" },
  "value[]": { list: "values", letter: "v" },
  /** These two are one argument on the wire. The second holds it if it is too large for the first. */
  integer: { list: "numbers", letter: "i" },
  "largeInteger?": { list: "values", letter: "" },
} as const;
type FieldType = keyof typeof fieldTypes;

/** Names and types, in wire order. */
export type Fields = Readonly<Record<string, FieldType>>;

export interface Layout {
  /**
   * The arguments after the keys, in wire order: `f` or `o` is the flags (u8), `n` a number (f64), `v` a value,
   * and `i` an integer (i64). The last letter applies to all further arguments.
   */
  readonly form: string;
  /** The names of the fields in `Operation.numbers` and in `Operation.values`. */
  readonly numbers: readonly string[];
  readonly values: readonly string[];
}

export function layoutOf(fields: Fields): Layout {
  const layout = { form: "", numbers: [] as string[], values: [] as string[] };
  for (const [name, type] of Object.entries(fields)) {
    const { list, letter } = fieldTypes[type];
    layout.form += letter;
    if (list !== undefined) layout[list].push(name);
  }
  return layout;
}

export type Positions<F extends Fields> = { readonly [N in Exclude<keyof F, "flags">]: number };

export function positionsOf({ numbers, values }: Layout): Readonly<Record<string, number>> {
  return Object.fromEntries([numbers, values].flatMap((names) => names.map((name, i) => [name, i])));
}

export type Bytes = Uint8Array | Span;

type Optional = "flags" | "addedFlags" | `${string}?`;
type Item<T extends FieldType> = (typeof fieldTypes)[T]["list"] extends "values" ? Bytes : number;
type Argument<T extends FieldType> = T extends `${string}[]` ? readonly Item<T>[] : Item<T>;

/** The object from which an operation with these fields is built. */
export type Arguments<F extends Fields> = keyof F extends never
  ? Readonly<Record<string, never>>
  : { readonly [N in keyof F as F[N] extends Optional ? never : N]: Argument<F[N]> } & {
      readonly [N in keyof F as F[N] extends Optional ? N : never]?: Argument<F[N]> | undefined;
    };

/**
 * The lists that follow a JSON text and name the original types of its values. They consist of white space, so every JSON
 * parser skips them, and whatever copies the text keeps them.
 *
 * A list consists of spaces (0) and tabs (1). Each item is two positive integers in Elias's gamma code: the distance from the
 * previous item's position, and a {@link ValueType}. Positions count the values of the text in order, from 1. From the type
 * `temporal` on, the number of a *detail* follows. The details of a list are numbered from 1, and the first use of each is
 * followed by its length and its UTF-16 code units, each plus 1.
 *
 * Format 1 has one list. Format 2 adds a line feed and a second list. A reader of format 1 stops at the line feed, and so
 * returns the JSON form of the second list's values. Both formats end with {@link signature}.
 */

/** The numbers are stored. */
export const ValueType = {
  date: 1,
  bigint: 2,
  bytes: 3,
  map: 4,
  set: 5,
  undefined: 6,
  nan: 7,
  infinity: 8,
  negativeInfinity: 9,
  url: 10,
  bare: 11,
  temporal: 12,
  instance: 13,
} as const;
export type ValueType = (typeof ValueType)[keyof typeof ValueType];

const signature = "\t \t\t  \t\t\t   \t";
const space = 0x20;
const tab = 0x09;

function gammaOf(number: number): string {
  const bits = number.toString(2);
  return " ".repeat(bits.length - 1) + bits.replaceAll("0", " ").replaceAll("1", "\t");
}

const smallGammas = Array.from({ length: 128 }, (_, i) => gammaOf(i));

function codeOf(number: number): string {
  return smallGammas[number] ?? gammaOf(number);
}

export class TypeListWriter {
  items = "";
  #position = 0;
  #details: Map<string, number> | undefined;

  /** Positions must ascend. */
  add(position: number, type: ValueType, detail?: string): void {
    this.items += codeOf(position - this.#position) + smallGammas[type];
    this.#position = position;
    if (detail !== undefined) this.#addDetail(detail);
  }

  #addDetail(detail: string): void {
    this.#details ??= new Map();
    const isNew = !this.#details.has(detail);
    this.items += codeOf(this.#details.getOrInsert(detail, this.#details.size + 1));
    if (!isNew) return;
    this.items += codeOf(detail.length + 1);
    for (let i = 0; i < detail.length; i++) this.items += codeOf(detail.charCodeAt(i) + 1);
  }
}

/** Empty without items. */
export function textOfLists(first: TypeListWriter | undefined, second: TypeListWriter | undefined): string {
  if (second === undefined) return first === undefined ? "" : first.items + signature;
  return `${first?.items ?? ""}\n${second.items}${signature}`;
}

export function hasTypeList(text: string): boolean {
  return text.charCodeAt(text.length - 1) === tab && text.endsWith(signature);
}

export function listsIn(text: string): readonly [TypeListReader, TypeListReader] {
  const start = text.trimEnd().length;
  const end = text.length - signature.length;
  const lineEnd = text.indexOf("\n", start);
  const between = lineEnd === -1 ? end : lineEnd;
  return [new TypeListReader(text, start, between), new TypeListReader(text, between + 1, end)];
}

export class TypeListReader {
  /** The position of the current item. Infinity after the last. */
  position = 0;
  type = 0;
  detail = "";
  readonly #text: string;
  readonly #end: number;
  #at: number;
  #details: string[] | undefined;

  constructor(text: string, start: number, end: number) {
    this.#text = text;
    this.#end = end;
    this.#at = start;
    this.next();
  }

  next(): void {
    if (this.#at >= this.#end) this.position = Infinity;
    else {
      this.position += this.#number();
      this.type = this.#number();
      if (this.type >= ValueType.temporal) this.detail = this.#detail();
    }
  }

  #detail(): string {
    this.#details ??= [];
    const known = this.#details[this.#number() - 1];
    if (known !== undefined) return known;
    let detail = "";
    for (let left = this.#number() - 1; left > 0 && this.#at < this.#end; left--)
      detail += String.fromCharCode(this.#number() - 1);
    this.#details.push(detail);
    return detail;
  }

  #number(): number {
    const text = this.#text;
    let at = this.#at;
    while (text.charCodeAt(at) === space) at++;
    let number = 0;
    for (let bits = at - this.#at; bits >= 0; bits--)
      number = 2 * number + Number(text.charCodeAt(at++) === tab);
    this.#at = at;
    return number;
  }
}

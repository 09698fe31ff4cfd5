/**
 * The list that follows a JSON text and names the original types of its values. It consists of spaces (0) and tabs (1),
 * so every JSON parser skips it, and whatever copies the text keeps it.
 *
 * Each item is two positive integers in Elias's gamma code: the distance from the previous item's position, and a
 * {@link ValueType}. Positions count the values of the text in order, from 1. The list ends with {@link signature}.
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
} as const;
export type ValueType = (typeof ValueType)[keyof typeof ValueType];

/** Identifies format 1. */
const signature = "\t \t\t  \t\t\t   \t";
const space = 0x20;
const tab = 0x09;

function gammaOf(number: number): string {
  const bits = number.toString(2);
  return " ".repeat(bits.length - 1) + bits.replaceAll("0", " ").replaceAll("1", "\t");
}

const smallGammas = Array.from({ length: 64 }, (_, i) => gammaOf(i));

export class TypeListWriter {
  #items = "";
  #position = 0;

  /** Empty without items. */
  get text(): string {
    return this.#items && this.#items + signature;
  }

  /** Positions must ascend. */
  add(position: number, type: ValueType): void {
    const distance = position - this.#position;
    this.#items += (smallGammas[distance] ?? gammaOf(distance)) + smallGammas[type];
    this.#position = position;
  }
}

export function hasTypeList(text: string): boolean {
  return text.charCodeAt(text.length - 1) === tab && text.endsWith(signature);
}

export class TypeListReader {
  /** The position of the current item. Infinity after the last. */
  position = 0;
  type = 0;
  readonly #text: string;
  readonly #end: number;
  #at: number;

  constructor(text: string) {
    this.#text = text;
    this.#end = text.length - signature.length;
    this.#at = text.trimEnd().length;
    this.next();
  }

  next(): void {
    this.position += this.#at < this.#end ? this.#number() : Infinity;
    this.type = this.#number();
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

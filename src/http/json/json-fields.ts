/**
 * A streaming parser for one JSON object (RFC 8259) that keeps only the requested top-level fields. Whatever
 * the input contains, parsing time is linear in its size and spread over the ticks in which it arrives.
 */

import { BoundedBytes } from "./bounded-bytes.ts";
import { isNumber, isScalar, scalarStart, scalarStep } from "./json-scalar.ts";
import { JsonString } from "./json-string.ts";
import { Utf8Check } from "./utf8.ts";

/** How deep arrays and objects may be nested. */
export const jsonDepthMax = 1_000;

export interface JsonField {
  type: "string" | "number" | "other";
  /** A string's decoded content as UTF-8, or a number's source text. */
  readonly bytes: BoundedBytes;
  /** The string contains an unpaired surrogate, which was replaced by U+FFFD. */
  hasLoneSurrogate: boolean;
  /** The first elements, if the field is an array. */
  items?: JsonField[];
}

export function isNull({ type, bytes }: JsonField): boolean {
  return type === "other" && bytes.bytes().toString("latin1") === "null";
}

function newField(sizeBytesMax: number): JsonField {
  return { type: "other", bytes: new BoundedBytes(sizeBytesMax), hasLoneSurrogate: false };
}

/** The parser's state: the token that it expects next, apart from whitespace. */
const Next = {
  object: 0,
  value: 1,
  name: 2,
  colon: 3,
  valueOrEnd: 4,
  nameOrEnd: 5,
  commaOrEnd: 6,
  nothing: 7,
  /** Inside a string. The next state, `scalar`, is inside a number or literal. */
  string: 8,
  scalar: 9,
} as const;
type Next = (typeof Next)[keyof typeof Next];

const quote = 0x22;
const comma = 0x2c;
const colon = 0x3a;
const openBracket = 0x5b;
const closeBracket = 0x5d;
const utf8Bom = [0xef, 0xbb, 0xbf];
const openBrace = 0x7b;
const closeBrace = 0x7d;

const notJson = "The request body isn't valid JSON.";

export class JsonFields {
  /** The error message, if the input isn't a valid JSON object. */
  error: string | undefined;
  /** The start of the first top-level name that wasn't requested. */
  unknownName: string | undefined;
  /** The maximum bytes to keep, by field name. */
  readonly #sizesMax: ReadonlyMap<string, number>;
  /** If a name occurs twice, the last one wins, as in `JSON.parse`. */
  readonly #fields = new Map<string, JsonField>();
  /** Fields whose name matched only when case was ignored. They never replace an exact match. */
  #inexact: WeakSet<JsonField> | undefined;
  readonly #itemsMax: ReadonlyMap<string, number> | undefined;
  /** The name of the current top-level field, in lower case. */
  #fieldName = "";
  /** The elements of the current top-level field, if they are kept. */
  #items: JsonField[] | undefined;
  #bomBytes = 0;
  readonly #utf8 = new Utf8Check();
  readonly #string = new JsonString();
  #next: Next = Next.object;
  #scalar = scalarStart;
  /** Whether the current string is a property name. */
  #isName = false;
  /** Collects the name of a top-level field. */
  readonly #name = new BoundedBytes(16);
  /** The field whose value is being read, if it was requested. */
  #field: JsonField | undefined;
  #depth = 0;
  #isInObject = false;
  /** The kind of container at each depth: 1 for an object, 0 for an array. Depth 1 is always an object. */
  #nested: Uint8Array | undefined;

  /** `sizesMax` has lower-case names. `itemsMax`: for fields that may be arrays, how many elements are kept. */
  constructor(sizesMax: ReadonlyMap<string, number>, itemsMax?: ReadonlyMap<string, number>) {
    this.#itemsMax = itemsMax;
    this.#sizesMax = sizesMax;
  }

  get heldBytes(): number {
    let sum = 0;
    for (const { bytes } of this.#fields.values()) sum += bytes.heldBytes;
    return sum;
  }

  get(name: string): JsonField | undefined {
    return this.#fields.get(name);
  }

  add(chunk: Buffer): void {
    if (this.error !== undefined) return;
    if (!this.#utf8.add(chunk)) this.error = "The request body isn't UTF-8.";
    const { length } = chunk;
    for (let i = 0; i < length && this.error === undefined;) {
      if (this.#next === Next.string) i = this.#readString(chunk, i);
      else if (this.#next === Next.scalar) i = this.#readScalar(chunk, i);
      else {
        while (i < length && isSpace(chunk[i]!)) i++;
        if (i < length) this.#read(chunk[i++]!);
      }
    }
  }

  /** Signals the end of the input. */
  end(): void {
    if (this.#next !== Next.nothing) this.error ??= notJson;
  }

  #read(byte: number): void {
    const next = this.#next;
    if (next === Next.commaOrEnd) {
      if (byte === comma) this.#next = this.#isInObject ? Next.name : Next.value;
      else this.#close(byte);
    } else if (next === Next.value) this.#begin(byte);
    else if (next === Next.valueOrEnd) {
      if (byte === closeBracket) this.#close(byte);
      else this.#begin(byte);
    } else if (next === Next.colon && byte === colon) this.#next = Next.value;
    else if (byte === quote && (next === Next.name || next === Next.nameOrEnd)) this.#beginName();
    else if (next === Next.nameOrEnd) this.#close(byte);
    else if (next !== Next.object) this.error = notJson;
    else if (byte === openBrace) this.#open(true);
    else if (byte === utf8Bom[this.#bomBytes]) this.#bomBytes++;
    else this.error = "The request body isn't a JSON object.";
  }

  #beginName(): void {
    this.#isName = true;
    this.#name.clear();
    this.#string.begin(this.#depth === 1 ? this.#name : undefined);
    this.#next = Next.string;
  }

  #begin(byte: number): void {
    if (this.#depth === 2) this.#beginItem();
    const field = this.#field;
    if (byte === quote) {
      if (field !== undefined) field.type = "string";
      this.#string.begin(field?.bytes);
      this.#next = Next.string;
    } else if (byte === openBrace || byte === openBracket) {
      if (field !== undefined && byte === openBracket && this.#depth === 1) {
        this.#items = [];
        field.items = this.#items;
      }
      this.#open(byte === openBrace);
    } else {
      this.#scalar = scalarStep(scalarStart, byte);
      if (this.#scalar === scalarStart) this.error = notJson;
      field?.bytes.add(Buffer.of(byte));
      this.#next = Next.scalar;
    }
  }

  #open(isObject: boolean): void {
    this.#field = undefined;
    if (++this.#depth > jsonDepthMax) {
      this.error = `The request body is nested more than ${jsonDepthMax} deep.`;
      return;
    }
    if (this.#depth > 1) {
      this.#nested ??= new Uint8Array(jsonDepthMax + 1);
      this.#nested[this.#depth] = isObject ? 1 : 0;
    }
    this.#isInObject = isObject;
    this.#next = isObject ? Next.nameOrEnd : Next.valueOrEnd;
  }

  #close(byte: number): void {
    if (byte !== (this.#isInObject ? closeBrace : closeBracket)) this.error = notJson;
    this.#depth--;
    this.#isInObject = this.#depth === 1 || this.#nested?.[this.#depth] === 1;
    this.#endValue();
  }

  #endValue(): void {
    this.#field = undefined;
    this.#next = this.#depth === 0 ? Next.nothing : Next.commaOrEnd;
  }

  #readString(chunk: Buffer, start: number): number {
    const string = this.#string;
    const end = string.read(chunk, start);
    if (string.isInvalid) this.error = notJson;
    if (!string.isComplete) return end;
    if (this.#isName) {
      this.#isName = false;
      this.#next = Next.colon;
      if (this.#depth === 1) this.#beginField(this.#name.bytes().toString("latin1"));
    } else {
      if (this.#field !== undefined) this.#field.hasLoneSurrogate = string.hasLoneSurrogate;
      this.#endValue();
    }
    return end;
  }

  #beginField(given: string): void {
    const name = given.toLowerCase();
    this.#fieldName = name;
    this.#items = undefined;
    const sizeMax = this.#sizesMax.get(name);
    if (sizeMax === undefined) {
      this.unknownName ??= given;
      return;
    }
    const field = newField(sizeMax);
    if (name !== given) {
      this.#inexact ??= new WeakSet();
      const earlier = this.#fields.get(name);
      if (earlier !== undefined && !this.#inexact.has(earlier)) return;
      this.#inexact.add(field);
    }
    this.#field = field;
    this.#fields.set(name, field);
  }

  #beginItem(): void {
    const items = this.#items;
    if (items === undefined || items.length >= (this.#itemsMax?.get(this.#fieldName) ?? 0)) return;
    this.#field = newField(this.#sizesMax.get(this.#fieldName)!);
    items.push(this.#field);
  }

  #readScalar(chunk: Buffer, start: number): number {
    let i = start;
    let at = this.#scalar;
    for (; i < chunk.length; i++) {
      const next = scalarStep(at, chunk[i]!);
      if (next === scalarStart) break;
      at = next;
    }
    this.#scalar = at;
    const field = this.#field;
    field?.bytes.append(chunk, start, i);
    if (i === chunk.length) return i;
    if (!isScalar(at)) this.error = notJson;
    if (field !== undefined && isNumber(at)) field.type = "number";
    this.#endValue();
    return i;
  }
}

function isSpace(byte: number): boolean {
  return byte <= 0x20 && (byte === 0x20 || byte === 0x0a || byte === 0x0d || byte === 0x09);
}

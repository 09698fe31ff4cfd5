// @ts-check
/**
 * Parses V8's serialization format (`src/objects/value-serializer.cc`, versions 13 to 16) with Node's typed arrays. V8's own deserializer
 * is no option: it allocates whatever lengths the bytes claim, and cannot read the beginning of a value. Here, memory is linear in the input.
 */
import { EndOfBytes } from "./bytes.js";
import {
  arrayBuffer,
  bigIntText,
  dateText,
  numberText,
  regExpText,
  stringOf,
  viewText,
  viewTypes,
} from "./scalars.js";

/**
 * A value. A container has `entries` and `close`, and `text` opens it. `label` numbers the target of a circular reference, which is itself
 * a leaf, so parts may be shared but never form a cycle.
 * @typedef {{ text: string, string?: string, entries?: Entry[], close?: string, label?: number }} Part
 */
/** @typedef {{ key?: Part, separator?: string, value: Part }} Entry */

export const depthMax = 200;

/** Thrown for nesting beyond {@link depthMax}. */
export class TooDeep extends Error {}

/** @type {Record<string, string>} */
const constants = { _: "undefined", 0: "null", T: "true", F: "false", "-": "<empty>" };
/** @type {Record<string, string>} */
const errorNames = {
  E: "EvalError",
  R: "RangeError",
  F: "ReferenceError",
  S: "SyntaxError",
  T: "TypeError",
  U: "URIError",
};

export class Parser {
  /** After a failure, this holds the part of the value that was parsed. @type {Part} */
  root = { text: "…" };
  #bytes;
  /** By id, in order of appearance. @type {Part[]} */
  #objects = [];
  /** The containers being read. @type {Set<Part>} */
  #open = new Set();
  #labels = 0;

  /** @param {import("./bytes.js").Bytes} bytes */
  constructor(bytes) {
    this.#bytes = bytes;
  }

  /** Throws EndOfBytes, TooDeep, and a RangeError for invalid data. */
  parse() {
    const version = this.#bytes.varint();
    if (version < 13 || version > 16) throw new RangeError(`format version ${version} is unknown`);
    this.#read(this.root);
    if (this.#bytes.left > 0) throw new RangeError("bytes follow its end");
  }

  /** Fills `part` in place, so that a failure keeps what was read. @param {Part} part @returns {Part} */
  #read(part) {
    const tag = this.#bytes.tag();
    if (tag === "^") return Object.assign(part, this.#reference());
    if (this.#readPrimitive(tag, part)) return part;
    if (this.#open.size >= depthMax) throw new TooDeep();
    this.#objects.push(part);
    this.#open.add(part);
    if (!this.#readContainer(tag, part)) this.#readObject(tag, part);
    this.#open.delete(part);
    return part;
  }

  /** @returns {Part} */
  #reference() {
    const target = this.#objects[this.#bytes.varint()];
    if (target === undefined) throw new RangeError("a reference has no target");
    if (!this.#open.has(target)) return target;
    target.label ??= ++this.#labels;
    return { text: `[Circular *${target.label}]` };
  }

  /** Reads a primitive. Returns false for any other tag. @param {string} tag @param {Part} part */
  #readPrimitive(tag, part) {
    const bytes = this.#bytes;
    if (tag === '"' || tag === "c") {
      this.#readRun(bytes.varint(), (run) => {
        part.string = stringOf(run, tag === "c" ? 2 : 1);
        part.text = JSON.stringify(part.string);
      });
    } else if (tag === "I") {
      const zigzag = bytes.varint();
      part.text = String(zigzag % 2 === 0 ? zigzag / 2 : -(zigzag + 1) / 2);
    } else if (tag === "U") part.text = String(bytes.varint());
    else if (tag === "N") part.text = numberText(bytes.double());
    else if (tag === "Z") part.text = bigIntText(bytes);
    else if (constants[tag] !== undefined) part.text = constants[tag];
    else return false;
    return true;
  }

  /** Reads a container. Returns false for any other tag. @param {string} tag @param {Part} part */
  #readContainer(tag, part) {
    if (tag === "o") this.#readProperties(open(part, "{", "}"), "{");
    else if (tag === "A" || tag === "a") this.#readArray(tag === "A", part);
    else if (tag === ";") {
      const entries = open(part, "Map {", "}");
      while (this.#bytes.peekTag() !== ":") this.#readPair(entries, " => ");
      this.#readEnd(2 * entries.length);
      part.text = `Map(${entries.length}) {`;
    } else if (tag === "'") {
      const entries = open(part, "Set {", "}");
      while (this.#bytes.peekTag() !== ",") this.#readElement(entries);
      this.#readEnd(entries.length);
      part.text = `Set(${entries.length}) {`;
    } else if (tag === "r") this.#readError(part);
    else return false;
    return true;
  }

  /** Reads an object that is not a container. @param {string} tag @param {Part} part */
  #readObject(tag, part) {
    const bytes = this.#bytes;
    if (tag === "D") part.text = dateText(bytes.double());
    else if (tag === "R") part.text = regExpText(this.#string(), bytes.varint());
    else if (tag === "y" || tag === "x") part.text = `Boolean(${tag === "y"})`;
    else if (tag === "n") part.text = `Number(${numberText(bytes.double())})`;
    else if (tag === "z") part.text = `BigInt(${bigIntText(bytes)})`;
    else if (tag === "s") part.text = `String(${JSON.stringify(this.#string())})`;
    else this.#readBinary(tag, part);
  }

  /** @param {string} tag @param {Part} part */
  #readBinary(tag, part) {
    const bytes = this.#bytes;
    const type =
      tag === "\\" ? viewTypes[bytes.varint()] : tag === "B" || tag === "~" ? arrayBuffer : undefined;
    if (type === undefined) throw new RangeError("it has an unknown type");
    const sizeBytes = bytes.varint();
    // The maximum size of a resizable buffer.
    if (tag === "~") bytes.varint();
    this.#readRun(sizeBytes, (run) => {
      part.text = viewText(type, run, sizeBytes);
    });
  }

  /** A sparse array has its elements as properties. @param {boolean} isDense @param {Part} part */
  #readArray(isDense, part) {
    const length = this.#bytes.varint();
    const entries = open(part, isDense ? "[" : `Array(${length}) [`, "]");
    if (isDense) for (let i = 0; i < length; i++) this.#readElement(entries);
    this.#readProperties(entries, isDense ? "$" : "@");
    if (this.#bytes.varint() !== length) throw new RangeError("an array has two lengths");
    // V8 also writes an array as sparse if it once had holes, or if optimized code has allocated it.
    if (isDense || length > entries.length) return;
    const elements = entries.slice(0, length);
    if (elements.some(({ key }, i) => key?.text !== String(i))) return;
    part.text = "[";
    for (const element of elements) Object.assign(element, { key: undefined, separator: undefined });
  }

  /** @param {Part} part */
  #readError(part) {
    const entries = open(part, "Error {", "}");
    for (let tag = this.#bytes.tag(); tag !== "."; tag = this.#bytes.tag()) {
      const field = { m: "message", s: "stack", c: "cause" }[tag];
      if (field !== undefined) this.#readElement(entries, { text: field }, ": ");
      else if (errorNames[tag] !== undefined) part.text = `${errorNames[tag]} {`;
      else throw new RangeError("an error has an unknown field");
    }
  }

  /** @param {Entry[]} entries @param {string} endTag */
  #readProperties(entries, endTag) {
    const before = entries.length;
    while (this.#bytes.peekTag() !== endTag) this.#readPair(entries, ": ");
    this.#readEnd(entries.length - before);
  }

  /** @param {Entry[]} entries @param {string} separator */
  #readPair(entries, separator) {
    const key = this.#read({ text: "…" });
    if (separator === ": " && /^[A-Za-z_$][\w$]*$/.test(key.string ?? "")) key.text = String(key.string);
    this.#readElement(entries, key, separator);
  }

  /** @param {Entry[]} entries @param {Part} [key] @param {string} [separator] */
  #readElement(entries, key, separator) {
    const value = { text: "…" };
    entries.push({ key, separator, value });
    this.#read(value);
  }

  /** Consumes the end tag, and checks the count that follows it. @param {number} count */
  #readEnd(count) {
    this.#bytes.tag();
    if (this.#bytes.varint() !== count) throw new RangeError("a count is wrong");
  }

  /**
   * Passes `length` bytes to `use`. If the input is truncated, passes the available bytes before it throws.
   * @param {number} length @param {(run: Uint8Array) => void} use
   */
  #readRun(length, use) {
    const run = this.#bytes.take(Math.min(length, this.#bytes.left));
    use(run);
    if (run.length < length) throw new EndOfBytes();
  }

  #string() {
    /** @type {Part} */
    const part = { text: "" };
    this.#readPrimitive(this.#bytes.tag(), part);
    if (part.string === undefined) throw new RangeError("a string is missing");
    return part.string;
  }
}

/** Makes the part a container, and returns its entries. @param {Part} part @param {string} text @param {string} close */
function open(part, text, close) {
  /** @type {Entry[]} */
  const entries = [];
  Object.assign(part, { text, close, entries });
  return entries;
}

// @ts-check
/** Values of the library's "structured" serializer as text, in the style of Node's `util.inspect`. */
import { Bytes, EndOfBytes } from "./bytes.js";
import { depthMax, Parser, TooDeep } from "./parser.js";

/** @typedef {import("./parser.js").Part} Part */
/** `isShortened`: the text ends before the given bytes do. @typedef {{ text: string, isShortened: boolean } | { problem: string }} Rendering */

/** The serializer's mark and V8's version tag. */
const header = "c1ff";
/** Shared objects are printed wherever they occur, so a few bytes can stand for any amount of text. */
export const charsMax = 256 * 1024;
const lineCharsMax = 48;
const indentMax = 32;

/**
 * Returns undefined if the excerpt is not a structured value. Never throws.
 * @param {{ encoding: string, data: string, truncated: boolean }} excerpt @returns {Rendering | undefined}
 */
export function structuredText({ encoding, data, truncated }) {
  if (encoding !== "hex" || !data.startsWith(header)) return undefined;
  const pairs = data.slice(header.length).match(/../g) ?? [];
  const parser = new Parser(new Bytes(Uint8Array.from(pairs, (pair) => Number.parseInt(pair, 16))));
  try {
    parser.parse();
    return new Printer(false).print(parser.root);
  } catch (error) {
    if (error instanceof TooDeep) return { ...new Printer(true).print(parser.root), isShortened: true };
    if (!(error instanceof EndOfBytes)) return { problem: /** @type {Error} */ (error).message };
    return truncated ? new Printer(true).print(parser.root) : { problem: "it ends too early" };
  }
}

class Printer {
  #text = "";
  #isShortened = false;
  #isPartial;

  /** @param {boolean} isPartial the value's end is missing */
  constructor(isPartial) {
    this.#isPartial = isPartial;
  }

  /** @param {Part} root */
  print(root) {
    this.#part(root, 0);
    // Closing quotes and brackets would make a partial value look complete.
    const text = this.#isPartial ? withoutClosers(this.#text) : this.#text;
    return { text: this.#isPartial || this.#isShortened ? `${text}…` : text, isShortened: this.#isShortened };
  }

  /** @param {Part} part @param {number} depth */
  #part({ text, entries, close = "", label }, depth) {
    // References can nest parts deeper than the parser did.
    if (depth > depthMax) this.#isShortened = true;
    this.#write(label === undefined ? text : `<ref *${label}> ${text}`);
    if (entries === undefined) return;
    const isInline = fitsLine(entries);
    const gap = (/** @type {number} */ level) =>
      isInline ? " " : `\n${"  ".repeat(Math.min(level, indentMax))}`;
    for (const [i, { key, separator = "", value }] of entries.entries()) {
      if (this.#isShortened) return;
      this.#write((i > 0 ? "," : "") + gap(depth + 1));
      if (key !== undefined) this.#part(key, depth + 1);
      this.#write(separator);
      this.#part(value, depth + 1);
    }
    this.#write(entries.length === 0 ? close : gap(depth) + close);
  }

  /** @param {string} text */
  #write(text) {
    if (this.#isShortened) return;
    const room = charsMax - this.#text.length;
    this.#isShortened = text.length > room;
    this.#text += text.slice(0, room);
  }
}

/** @param {readonly import("./parser.js").Entry[]} entries */
function fitsLine(entries) {
  let chars = 0;
  return entries.every(({ key, value }) => {
    chars += (key?.text.length ?? 0) + value.text.length + 3;
    return chars <= lineCharsMax && key?.entries === undefined && value.entries === undefined;
  });
}

/** @param {string} text */
function withoutClosers(text) {
  let end = text.length;
  while (end > 0 && ' \n]}"…'.includes(text.charAt(end - 1))) end--;
  return text.slice(0, end);
}

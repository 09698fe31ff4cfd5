// @ts-check
/** The parts of a structured value that contain no other values, as text. */
import { viewOf } from "./bytes.js";

/** @typedef {import("./bytes.js").Bytes} Bytes */
/** @typedef {[name: string, sizeBytes: number, element: (view: DataView, at: number) => unknown]} ViewType */

const elementsMax = 100;
/** Conversion to decimal takes more than linear time. */
const bigIntBytesMax = 1_024;
/** In the order of V8's flag bits. */
const regExpFlags = "gimyusldv";

/** @type {ViewType[2]} */
const hexByte = (view, at) => view.getUint8(at).toString(16).padStart(2, "0");

/** @type {ViewType} */
export const arrayBuffer = ["ArrayBuffer", 1, hexByte];

/** By the index that Node's `DefaultSerializer` writes. @type {readonly ViewType[]} */
export const viewTypes = [
  ["Int8Array", 1, (view, at) => view.getInt8(at)],
  ["Uint8Array", 1, (view, at) => view.getUint8(at)],
  ["Uint8ClampedArray", 1, (view, at) => view.getUint8(at)],
  ["Int16Array", 2, (view, at) => view.getInt16(at, true)],
  ["Uint16Array", 2, (view, at) => view.getUint16(at, true)],
  ["Int32Array", 4, (view, at) => view.getInt32(at, true)],
  ["Uint32Array", 4, (view, at) => view.getUint32(at, true)],
  ["Float32Array", 4, (view, at) => numberText(view.getFloat32(at, true))],
  ["Float64Array", 8, (view, at) => numberText(view.getFloat64(at, true))],
  ["DataView", 1, hexByte],
  ["Buffer", 1, hexByte],
  ["BigInt64Array", 8, (view, at) => `${view.getBigInt64(at, true)}n`],
  ["BigUint64Array", 8, (view, at) => `${view.getBigUint64(at, true)}n`],
  ["Float16Array", 2, (view, at) => numberText(halfFloat(view.getUint16(at, true)))],
];

/** @param {number} value */
export function numberText(value) {
  return Object.is(value, -0) ? "-0" : String(value);
}

/** @param {number} ms since 1970 */
export function dateText(ms) {
  const date = new Date(ms);
  return `Date(${Number.isNaN(date.getTime()) ? "invalid" : date.toISOString()})`;
}

/** @param {Bytes} bytes */
export function bigIntText(bytes) {
  const header = bytes.varint();
  const digits = bytes.take(Math.floor(header / 2));
  const sign = header % 2 === 1 ? "-" : "";
  if (digits.length > bigIntBytesMax) return `${sign}BigInt(${digits.length} bytes)`;
  return `${sign}${digits.reduceRight((sum, digit) => (sum << 8n) + BigInt(digit), 0n)}n`;
}

/** @param {string} source @param {number} bits */
export function regExpText(source, bits) {
  const flags = [...regExpFlags].filter((_, bit) => (bits >> bit) & 1);
  return `/${source}/${flags.sort().join("")}`;
}

/** @param {Uint8Array} bytes @param {1 | 2} width Latin-1 or UTF-16 */
export function stringOf(bytes, width) {
  const view = viewOf(bytes);
  const unit = (/** @type {number} */ i) => (width === 1 ? view.getUint8(i) : view.getUint16(2 * i, true));
  return Array.from({ length: Math.floor(bytes.length / width) }, (_, i) =>
    String.fromCharCode(unit(i)),
  ).join("");
}

/** @param {ViewType} type @param {Uint8Array} start the first bytes of `sizeBytes` @param {number} sizeBytes */
export function viewText([name, elementBytes, element], start, sizeBytes) {
  const view = viewOf(start);
  const length = Math.floor(sizeBytes / elementBytes);
  const shown = Math.min(Math.floor(start.length / elementBytes), elementsMax);
  const elements = Array.from({ length: shown }, (_, i) => element(view, i * elementBytes));
  if (shown < length) elements.push(`… ${length - shown} more`);
  return `${name}(${length}) ${element === hexByte ? `<${elements.join(" ")}>` : `[${elements.join(", ")}]`}`;
}

/** IEEE 754 binary16. @param {number} bits */
function halfFloat(bits) {
  const [sign, exponent, fraction] = [bits >> 15 ? -1 : 1, (bits >> 10) & 31, (bits & 1023) / 1024];
  if (exponent === 31) return fraction === 0 ? sign * Number.POSITIVE_INFINITY : Number.NaN;
  return sign * (exponent === 0 ? fraction * 2 ** -14 : (1 + fraction) * 2 ** (exponent - 15));
}

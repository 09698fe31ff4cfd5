/**
 * Changes the published Lua binary in two ways:
 * - It adds a step counter. Lua's own hooks stop neither a loop around `pcall` nor a slow pattern, so every WebAssembly
 *   function call and loop iteration is counted instead.
 * - It makes the string hash read all bytes.
 *
 * The sources import this module as `#lua-binary`. The bundle contains only its result.
 */
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";

const require = createRequire(import.meta.url);
const Section = { global: 6, export: 7, code: 10 };
const headerBytes = 8;

/** @returns {Uint8Array} */
export function luaBinary() {
  const binary = new Uint8Array(readFileSync(require.resolve("wasmoon-lua5.1/dist/liblua5.1.wasm")));
  hashWholeStrings(binary);
  const { sections, functions, globalCount, exportCount, types } = parse(binary);
  const handlerType = leb128(types.indexOf("i32:i32"));
  const [counter, handler] = [leb128(globalCount), leb128(globalCount + 1)];
  const step = Buffer.from([
    ...[0x23, ...counter, 0x41, 1, 0x6b, 0x24, ...counter], // steps -= 1
    ...[0x23, ...counter, 0x41, 0, 0x48, 0x04, 0x40], // if (steps < 0)
    ...[0x41, 0, 0x23, ...handler, 0x11, ...handlerType, 0, 0x1a, 0x0b], // table[outOfSteps](0)
  ]);
  const bodies = functions.map((cuts) =>
    sized(cuts.slice(1).flatMap((end, i) => [...(i > 0 ? [step] : []), binary.subarray(cuts[i], end)])),
  );
  const mutableInteger = [0x7f, 1, 0x41, 0, 0x0b];
  for (const [i, name] of ["steps", "outOfSteps"].entries()) {
    const exported = [...sized([Buffer.from(name)]), 3, ...leb128(globalCount + i)];
    sections.set(Section.global, appended(sections.get(Section.global), globalCount + i, mutableInteger));
    sections.set(Section.export, appended(sections.get(Section.export), exportCount + i, exported));
  }
  sections.set(Section.code, Buffer.concat([leb128(bodies.length), ...bodies]));
  const encoded = [...sections].flatMap(([id, content]) => [Buffer.of(id), sized([content])]);
  return Buffer.concat([binary.subarray(0, headerBytes), ...encoded]);
}

/**
 * Lua 5.1 hashes every `(length >> 5) + 1`th byte, so long strings that differ in a few bytes collide, and creating them
 * takes quadratic time. With a shift of 20, strings below 1 MiB get the same hash as in Redis, and so the same order in tables.
 *
 * @param {Uint8Array} binary
 */
function hashWholeStrings(binary) {
  // i32.const 5, i32.shr_u, local.tee 5, i32.gt_u
  const stride = Buffer.of(0x41, 5, 0x76, 0x22, 5, 0x4b);
  const bytes = Buffer.from(binary.buffer);
  const at = bytes.indexOf(stride);
  if (at === -1 || at !== bytes.lastIndexOf(stride)) throw new Error("Lua's string hash was not found");
  bytes[at + 1] = 20;
}

/**
 * Each function is a list of offsets: its start, every place that needs a step, and its end.
 *
 * @param {Uint8Array} binary
 */
function parse(binary) {
  const { BinaryReader, BinaryReaderState: State, OperatorCode } = require("wasmparser");
  const reader = new BinaryReader();
  reader.setData(binary.buffer, 0, binary.length);
  /** @type {{ sections: Map<number, Uint8Array>, functions: number[][], globalCount: number, exportCount: number, types: string[] }} */
  const found = { sections: new Map(), functions: [], globalCount: 0, exportCount: 0, types: [] };
  /** @param {number} at */
  const afterInteger = (at) => at + 1 + binary.subarray(at).findIndex((byte) => byte < 0x80);
  let section = { id: 0, start: 0 };
  while (reader.read()) {
    const { state, result, position } = reader;
    const cuts = found.functions.at(-1);
    if (state === State.ERROR) throw reader.error;
    if (state === State.BEGIN_SECTION) section = { id: result.id, start: position };
    if (state === State.END_SECTION) found.sections.set(section.id, binary.subarray(section.start, position));
    if (state === State.TYPE_SECTION_ENTRY) found.types.push(signatureOf(result));
    if (state === State.BEGIN_GLOBAL_SECTION_ENTRY) found.globalCount++;
    if (state === State.EXPORT_SECTION_ENTRY) found.exportCount++;
    if (state === State.BEGIN_FUNCTION_BODY)
      found.functions.push([afterInteger(cuts?.at(-1) ?? afterInteger(section.start)), position]);
    if (state === State.CODE_OPERATOR && result.code === OperatorCode.loop) cuts.push(position);
    if (state === State.END_FUNCTION_BODY) cuts.push(position);
  }
  return found;
}

/** @param {{ params: { kind: number }[], returns: { kind: number }[] }} type */
function signatureOf({ params, returns }) {
  const i32 = -1;
  return [params, returns].map((list) => list.map(({ kind }) => (kind === i32 ? "i32" : kind))).join(":");
}

/**
 * @param {Uint8Array} vector
 * @param {number} count
 * @param {number[]} item
 */
function appended(vector, count, item) {
  return Buffer.concat([leb128(count + 1), vector.subarray(leb128(count).length), Buffer.from(item)]);
}

/** @param {Uint8Array[]} parts */
function sized(parts) {
  const content = Buffer.concat(parts);
  return Buffer.concat([leb128(content.length), content]);
}

/**
 * @param {number} value
 * @returns {Buffer}
 */
function leb128(value) {
  return value < 0x80 ? Buffer.of(value) : Buffer.of(0x80 | (value & 0x7f), ...leb128(value >>> 7));
}

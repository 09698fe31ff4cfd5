/**
 * Moves each case of a WebAssembly binary's largest `switch` statements to a function of its own. V8 optimizes a hot
 * function as a whole. For the 2,000 actions of PostgreSQL's grammar that takes seconds and up to 600 MB, of which `malloc`
 * keeps about 50 MB.
 */
import { createRequire } from "node:module";

const require = createRequire(import.meta.url);
const {
  BinaryReader,
  BinaryReaderState: State,
  ExternalKind,
  OperatorCode: Op,
  SectionCode,
} = require("wasmparser");
const [i32, funcref, signature, noResult] = [0x7f, 0x70, 0x60, 0x40];
const headerBytes = 8;
const functionBytesMax = 64 * 1024;

/** @param {Buffer} binary */
export function splitLargeFunctions(binary) {
  const { sections, functions, importCount } = parse(binary);
  /** Appends an entry to a section, and returns its index. */
  const add = (id, entry) => sections.get(id).count + sections.get(id).added.push(entry) - 1;
  const bodies = functions.map((func) => func.body);
  for (const [index, func] of functions.entries()) {
    if (!func.operators) continue;
    const { params, locals } = func;
    const variables = [...params, ...locals];
    const type = add(SectionCode.Type, [signature, vector(variables), vector([i32, ...variables])]);
    const table = sections.get(SectionCode.Table).count + sections.get(SectionCode.Table).added.length;
    const first = importCount + bodies.length;
    const { caller, cases, labels } = splitSwitch(func, { type, table, first });
    if (encoded(caller).length > functionBytesMax)
      throw new Error("The binary has a large function that is not a switch");
    bodies[index] = caller;
    bodies.push(...cases);
    for (const _ of cases) add(SectionCode.Function, leb128(type));
    add(SectionCode.Table, [funcref, 0, leb128(labels.length)]);
    const entries = vector(labels.map((label) => leb128(first + label)));
    add(SectionCode.Element, [2, table, Op.i32_const, 0, Op.end, 0, entries]);
  }
  sections.set(SectionCode.Code, { count: 0, start: 0, end: 0, added: bodies.map(sized) });
  const parts = [...sections].map(([id, { count, start, end, added }]) => [
    id,
    sized([leb128(count + added.length), binary.subarray(start, end), added]),
  ]);
  return encoded([binary.subarray(0, headerBytes), parts]);
}

/**
 * A `switch` is a `br_table` in directly nested blocks, where case N follows the end of the block with label N. Each label
 * in scope becomes a function that takes and returns all variables, so a branch out of a case becomes a call. The function
 * of a label outside the `switch` only returns that label, to which the caller then branches.
 *
 * A case that returns, or that exits to a block with a result, makes the binary invalid.
 */
function splitSwitch({ params, locals, operators }, { type, table, first }) {
  const widest = operators.reduce((a, b) => (b.labels.length > a.labels.length ? b : a));
  const { labels, depth } = widest;
  const at = operators.indexOf(widest);
  // The operators after the last control instruction compute the value to switch on.
  const selector = operators.findLastIndex(({ code }, i) => i < at && code <= Op.return) + 1;
  const start = operators.findLastIndex(({ code }, i) => i < selector && code !== Op.block) + 1;
  const blockCount = selector - start;
  const ends = [];
  for (let i = at; ends.length < blockCount; i++)
    if (operators[i].code === Op.end && operators[i].depth === depth - ends.length) ends.push(i);

  const variables = [...params, ...locals].map((_, i) => leb128(i));
  const getAll = encoded(variables.map((variable) => [Op.local_get, variable]));
  const targets = new Set(labels);
  const callLabel = (label) => {
    targets.add(label);
    return [getAll, Op.call, leb128(first + label), Op.return];
  };
  const cases = Array.from({ length: depth + 1 }, (_, label) =>
    label < blockCount - 1
      ? [0, caseBody(operators.slice(ends[label] + 1, ends[label + 1]), label, depth, callLabel), Op.end]
      : [0, constant(label - blockCount + 1), getAll, Op.end],
  );

  const original = (from, to) => operators.slice(from, to).map(({ bytes }) => bytes);
  const [value, last] = [leb128(variables.length), constant(labels.length - 1)];
  // A label that no case exits to may expect a value, which the caller's `br_table` doesn't have.
  const exits = cases.slice(blockCount - 1).map((_, i) => leb128(targets.has(blockCount - 1 + i) ? i : 0));
  const caller = [
    vector([...locals, i32].map((local) => [1, local])),
    [original(0, start + 1), original(selector, at), Op.local_set, value, getAll],
    [Op.local_get, value, last, Op.local_get, value, last, Op.i32_lt_u, Op.select], // The last label is the default.
    [Op.call_indirect, leb128(type), table],
    variables.map((variable) => [Op.local_set, variable]).reverse(),
    [Op.br_table, vector(exits), 0, original(ends.at(-1))],
  ];
  return { caller, cases, labels };
}

/** Wraps a case in one block for each label that it exits to. The innermost block falls through to the next case. */
function caseBody(operators, ownLabel, switchDepth, callLabel) {
  const exits = [ownLabel + 1];
  const body = operators.map(({ code, labels, depth, bytes }) => {
    if (labels.length === 0) return bytes;
    const nesting = depth - (switchDepth - ownLabel - 1);
    const targets = labels.map((label) => {
      if (label < nesting) return leb128(label);
      const exit = label - nesting + ownLabel + 1;
      if (!exits.includes(exit)) exits.push(exit);
      return leb128(nesting + exits.indexOf(exit));
    });
    return [code, code === Op.br_table ? leb128(targets.length - 1) : [], targets];
  });
  return [exits.map(() => [Op.block, noResult]), body, exits.map((exit) => [Op.end, callLabel(exit)])];
}

/**
 * Lists the operators of large functions only.
 *
 * @param {Buffer} binary
 */
function parse(binary) {
  const reader = new BinaryReader();
  reader.setData(new Uint8Array(binary).buffer, 0, binary.length);
  const [sections, types, signatures, functions] = [new Map(), [], [], []];
  const typeCode = ({ kind }) => kind & 0x7f;
  let [importCount, next] = [0, 0];
  while (reader.read()) {
    const { state, result } = reader;
    if (state === State.ERROR) throw reader.error;
    if (state === State.BEGIN_SECTION) {
      const [count, start] = integerAt(binary, reader.position);
      sections.set(result.id, { count, start, added: [] });
      next = start;
    }
    if (state === State.END_SECTION) [...sections.values()].at(-1).end = reader.position;
    if (state === State.TYPE_SECTION_ENTRY) types.push(result.params.map(typeCode));
    if (state === State.IMPORT_SECTION_ENTRY && result.kind === ExternalKind.Function) importCount++;
    if (state === State.FUNCTION_SECTION_ENTRY) signatures.push(types[result.typeIndex]);
    if (state !== State.BEGIN_FUNCTION_BODY) continue;
    const [size, start] = integerAt(binary, next);
    next = start + size;
    const locals = result.locals.flatMap(({ count, type }) => Array(count).fill(typeCode(type)));
    const operators = size > functionBytesMax ? readOperators(reader, binary) : reader.skipFunctionBody();
    functions.push({
      body: binary.subarray(start, next),
      params: signatures[functions.length],
      locals,
      operators,
    });
  }
  return { sections, functions, importCount };
}

/** An operator's `depth` counts the blocks that are open before it, and its `labels` are the targets of a branch. */
function readOperators(reader, binary) {
  const operators = [];
  for (let depth = 0; depth >= 0;) {
    const from = reader.position;
    if (!reader.read() || reader.state === State.ERROR) throw reader.error;
    const { code, brDepth, brTable } = reader.result;
    const labels = brTable ?? (brDepth === undefined ? [] : [brDepth]);
    operators.push({ code, depth, labels, bytes: binary.subarray(from, reader.position) });
    if (code === Op.block || code === Op.loop || code === Op.if) depth++;
    if (code === Op.end) depth--;
  }
  return operators;
}

/** Returns an unsigned LEB128 integer and the offset after it. */
function integerAt(binary, at) {
  if (binary[at] < 0x80) return [binary[at], at + 1];
  const [high, end] = integerAt(binary, at + 1);
  return [(high << 7) | (binary[at] & 0x7f), end];
}

/** Leaves the sign bit clear, so that the result is valid both as a signed and as an unsigned integer. */
const leb128 = (value) => (value < 0x40 ? [value] : [0x80 | (value & 0x7f), ...leb128(value >>> 7)]);
const constant = (value) => [Op.i32_const, leb128(value)];
const vector = (items) => [leb128(items.length), items];

function sized(parts) {
  const content = encoded(parts);
  return [leb128(content.length), content];
}

/** Concatenates nested arrays of bytes and buffers. */
function encoded(parts) {
  return Buffer.concat(
    [parts].flat(Infinity).map((part) => (typeof part === "number" ? Buffer.of(part) : part)),
  );
}

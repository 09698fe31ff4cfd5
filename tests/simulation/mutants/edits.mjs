// @ts-check
/**
 * Applies the mutants' edits to the text of a source file. Each edit becomes a branch on `activeMutant` beside the
 * original code, so that one bundle serves all mutants and their control runs.
 */
import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { parseAst } from "rolldown/parseAst";
import { mutants } from "./catalogue.mjs";

/**
 * @typedef {object} Edit
 * @property {string} file The path below `src`.
 * @property {string} [within] The name of the function or method to search. Default: the whole file.
 * @property {string} [code] A whole expression or statement, ignoring white space. Default: the body of `within`.
 * @property {string} becomes The replacement, in which `$&` stands for the original.
 */
/** @typedef {{ type: string, start: number, end: number } & { [key in Child]?: SyntaxNode }} SyntaxNode */
/** @typedef {"key" | "id" | "value" | "init" | "body"} Child */

/** @param {string} relative */
const pathOf = (relative) => fileURLToPath(new URL(relative, import.meta.url));
/** @param {string} code */
const withoutSpace = (code) => code.replace(/\s+/g, "").replace(/,(?=[)\]}])/g, "");

/** @returns {Map<string, string>} The edited text of each file that has a mutant, by absolute path. */
export function mutatedSources() {
  const edits = Object.entries(mutants).flatMap(([name, own]) => own.map((edit) => ({ name, ...edit })));
  const switchImport = `import { activeMutant } from ${JSON.stringify(pathOf("active.ts"))};\n`;
  return new Map(
    [...new Set(edits.map(({ file }) => file))].map((file) => {
      const path = pathOf(`../../../src/${file}`);
      const own = edits.filter((edit) => edit.file === file);
      return [path, applyEdits(readFileSync(path, "utf8"), own) + switchImport];
    }),
  );
}

/**
 * Throws unless every edit matches exactly once. Edits may be nested, because text is only inserted.
 *
 * @param {string} text
 * @param {(Edit & { name: string })[]} edits
 */
export function applyEdits(text, edits) {
  const program = parseAst(text, { lang: "ts" });
  const insertions = edits.flatMap((edit) => {
    const matches = matchesOf(edit, program, text);
    if (matches[0] === undefined || matches.length > 1) {
      const target = `\`${edit.code ?? edit.within}\` in src/${edit.file}`;
      throw new Error(`The mutant ${edit.name} must match ${target} once, not ${matches.length} times.`);
    }
    const { type, start, end } = matches[0];
    const isActive = `activeMutant.name === "${edit.name}"`;
    const mutated = edit.becomes.replaceAll("$&", () => text.slice(start, end));
    const [before, after] = type.endsWith("Statement")
      ? [`{ if (${isActive}) { ${mutated} } else `, " }"]
      : [`(${isActive} ? (${mutated}) : `, ")"];
    // At the same position, an outer edit opens first and closes last.
    return [
      { at: start, order: -end, text: before },
      { at: end, order: -start, text: after },
    ];
  });
  return insertions
    .sort((a, b) => b.at - a.at || b.order - a.order)
    .reduce((edited, { at, text }) => edited.slice(0, at) + text + edited.slice(at), text);
}

/**
 * @param {Edit} edit
 * @param {object} program
 * @param {string} text
 */
function matchesOf({ within, code }, program, text) {
  /** @param {SyntaxNode | undefined} node */
  const textOf = (node) => (node ? text.slice(node.start, node.end) : "");
  const bodies = nodesIn(program)
    .filter((node) => textOf(node.key ?? node.id).split(":")[0] === within)
    .flatMap((node) => (node.value ?? node.init ?? node).body ?? []);
  if (code === undefined) return bodies;
  return nodesIn(within === undefined ? program : bodies).filter(
    (node) => /(Expression|Statement)$/.test(node.type) && withoutSpace(textOf(node)) === withoutSpace(code),
  );
}

/**
 * @param {unknown} tree
 * @returns {SyntaxNode[]}
 */
function nodesIn(tree) {
  if (typeof tree !== "object" || tree === null) return [];
  const inner = Object.values(tree).flatMap(nodesIn);
  // An optional chain wraps a node with the same text.
  const isNode = "type" in tree && tree.type !== "ChainExpression";
  return isNode ? [/** @type {SyntaxNode} */ (tree), ...inner] : inner;
}

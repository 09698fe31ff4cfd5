/** Tree shaking for type declarations. The compiler declares every export of a module, although few are public. */
import { readFileSync } from "node:fs";
import { posix } from "node:path";
import { parseSync } from "rolldown/utils";
import { withoutInternals } from "./public-api.mjs";

/** In place of a name: all declarations of a module. */
const everything = "*";

/**
 * Returns the declarations that the entry points refer to, directly or not, as text by module name. Every identifier
 * counts as a reference, so a declaration may be kept needlessly.
 *
 * @param {string[]} entries Module names relative to `build`, without extension.
 * @returns {Map<string, string>}
 */
export function usedDeclarations(entries) {
  const modules = new Map();
  const used = new Set();
  const queue = entries.map((module) => ({ module, name: everything }));
  for (const { module, name } of queue) {
    if (!modules.has(module)) modules.set(module, parse(module));
    for (const { node, names, references } of modules.get(module).bindings) {
      const isWanted = name === everything || names.length === 0 || names.includes(name);
      if (!isWanted || used.has(node)) continue;
      used.add(node);
      queue.push(...references);
    }
  }
  return new Map([...modules].map(([module, parsed]) => [module, print(parsed, used)]));
}

function parse(module) {
  const file = `build/${module}.d.ts`;
  const text = withoutInternals(readFileSync(file, "utf8"));
  const { program, errors } = parseSync(file, text);
  if (errors.length > 0) throw new Error(`${file}: ${errors[0].message}`);
  const statements = program.body;
  return { text, statements, bindings: statements.flatMap((statement) => bindingsOf(statement, module)) };
}

/** The parts of a statement that can be dropped separately. One without names, such as `export {}`, is always kept. */
function bindingsOf(statement, module) {
  const { specifiers = [], source } = statement;
  if (specifiers.length > 0) {
    return specifiers.map((node) => {
      const name = (node.exported ? node.local : node.imported)?.name;
      const references = source ? importOf(module, source, name) : [{ module, name }];
      return { node, names: [(node.exported ?? node.local).name], references };
    });
  }
  const declaration = statement.declaration ?? statement;
  const isUnnamed = ["TSModuleDeclaration", "ExportDefaultDeclaration"].includes(statement.type);
  const names = isUnnamed
    ? []
    : (declaration.declarations ?? [declaration]).flatMap(({ id }) => id?.name ?? []);
  return [{ node: statement, names, references: referencesIn(statement, module) }];
}

function referencesIn(node, module) {
  if (typeof node !== "object" || node === null) return [];
  const references = Object.values(node).flatMap((child) => referencesIn(child, module));
  if (node.type === "Identifier") references.push({ module, name: node.name });
  // `import("./a.ts").Name`, `export * from "./a.ts"` and `import "./a.ts"`.
  if (node.source) references.push(...importOf(module, node.source, node.qualifier?.name));
  return references;
}

function importOf(importer, { value: specifier }, name = everything) {
  if (!specifier.startsWith(".")) return [];
  return [{ module: posix.join(posix.dirname(importer), specifier.replace(/\.[jt]s$/, "")), name }];
}

/** Each statement keeps the comment that precedes it. */
function print({ text, statements }, used) {
  const printed = statements.map((statement, i) => {
    const start = statements[i - 1]?.end ?? 0;
    const { specifiers = [], end } = statement;
    if (used.has(statement)) return text.slice(start, end);
    const kept = specifiers.filter((node) => used.has(node));
    if (kept.length === 0) return "";
    const list = kept.map((node) => text.slice(node.start, node.end)).join(", ");
    return text.slice(start, specifiers[0].start) + list + text.slice(specifiers.at(-1).end, end);
  });
  return `${printed.join("").trim()}\n`;
}

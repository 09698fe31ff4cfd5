// @ts-check
/**
 * Reads from the doc comments in `src/` which of the package's declarations are public:
 *
 * - `@internal ADVICE` marks a declaration or member that users should not have reached. The advice is optional.
 * - `@superseded ADVICE` marks one that has a successor, but that the package itself still uses.
 * - `@public` marks a member. All unmarked members of its class are then internal, so a new one is too.
 *
 * The build turns the first two into `@deprecated` in the shipped types, so that editors strike them through for users,
 * but not in `src/`. They keep working, because they were released.
 */
import { parseSync } from "rolldown/utils";

/** @typedef {ReturnType<typeof parseSync>["program"]["body"][number]} Statement */

/**
 * Replaces those tags in a module's declarations. Throws if `@superseded` names no successor.
 * @param {string} module
 * @param {string} text
 */
export function withDeprecations(module, text) {
  if (/@superseded\s*\*/.test(text)) throw new Error(`A @superseded tag in src/${module}.ts has no advice.`);
  const statements = text.includes("@public") ? parseSync(`${module}.d.ts`, text).program.body : [];
  return statements
    .flatMap((statement) => unmarkedMembersOf(statement, text))
    .reduceRight(markedInternal, text)
    .replace(/^ *\/\*\* @public \*\/\n|\n *\* @public$| @public\b/gm, "")
    .replace(/@internal\b/g, "@deprecated Internal.")
    .replace(/@superseded\b/g, "@deprecated");
}

/** Where the members without a tag start, if the statement is a class with `@public` members. @param {Statement} statement @param {string} text */
function unmarkedMembersOf(statement, text) {
  const declaration = (statement.type === "ExportNamedDeclaration" && statement.declaration) || statement;
  if (declaration.type !== "ClassDeclaration") return [];
  const { start, body } = declaration.body;
  const members = body.map((member, i) => ({
    member,
    comment: text.slice(body[i - 1]?.end ?? start, member.start),
  }));
  if (!members.some(({ comment }) => comment.includes("@public"))) return [];
  return members
    .filter(({ member }) => "key" in member && member.key.type === "Identifier")
    .filter(({ comment }) => !/@(public|internal|superseded|deprecated)\b/.test(comment))
    .map(({ member }) => member.start);
}

/** Extends an existing doc comment, because editors read only the last one. @param {string} text @param {number} start */
function markedInternal(text, start) {
  const before = text.slice(0, start);
  const indent = before.slice(before.lastIndexOf("\n") + 1);
  const trimmed = before.trimEnd();
  const opened = trimmed.endsWith("*/") ? `${trimmed.slice(0, -2).trimEnd()}\n${indent} *` : `${before}/**`;
  return `${opened} @internal */\n${indent}${text.slice(start)}`;
}

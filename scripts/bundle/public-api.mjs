// @ts-check
/**
 * Reads from the doc comments in `src/` which members of classes and interfaces are public:
 *
 * - `@internal` marks a member or constructor that only the package uses.
 * - `@public` marks a member. All unmarked members of its class are then internal, so a new one is too.
 */
import { parseSync } from "rolldown/utils";

/** @typedef {ReturnType<typeof parseSync>["program"]["body"][number]} Statement */

/**
 * A module's declarations without their internal members.
 * @param {string} text
 */
export function withoutInternals(text) {
  if (!/@(public|internal)\b/.test(text)) return text;
  return parseSync("module.d.ts", text)
    .program.body.reduceRight(withPublicMembers, text)
    .replace(/^ *\/\*\* @public \*\/\n|\n *\* @public$| @public\b/gm, "");
}

/** @param {string} text @param {Statement} statement */
function withPublicMembers(text, statement) {
  const declaration = (statement.type === "ExportNamedDeclaration" && statement.declaration) || statement;
  if (declaration.type !== "ClassDeclaration" && declaration.type !== "TSInterfaceDeclaration") return text;
  const { start, body } = declaration.body;
  // Each member with the comment that precedes it.
  const members = body.map(({ end }, i) => text.slice(body[i - 1]?.end ?? start + 1, end));
  const isClosed = members.some((member) => member.includes("@public"));
  const kept = members.flatMap((member) => {
    if (/^\s*(#private;|private constructor)/.test(member)) return member;
    if (isClosed ? member.includes("@public") : !member.includes("@internal")) return member;
    // Without any constructor, the class would get a public one.
    return /^ *constructor\(/m.test(member) ? "\n    protected constructor();" : [];
  });
  // Every value would match an empty class.
  if (kept.length === 0 && members.length > 0) kept.push("\n    #private;");
  const head = text.slice(statement.start, start + 1);
  return (
    text.slice(0, statement.start) +
    (isClosed ? head.replace(/ implements [^{]+/, " ") : head) +
    kept.join("") +
    text.slice(body.at(-1)?.end ?? start + 1)
  );
}

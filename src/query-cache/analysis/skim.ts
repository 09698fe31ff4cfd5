/** Assesses a statement that is too long to parse: as a write that calls every name which precedes a parenthesis. */
import { Effect } from "./effect.ts";
import { Syntax } from "./syntax.ts";

const command =
  /^(?:[\s(]|--[^\n\r]*[\n\r]|\/\*(?:[^*/]|\*(?!\/)|\/(?!\*))*\*\/)*(?:(insert|update|delete|merge)|select|with)\b/i;
/** Starts at the parenthesis, because a search for words would be far slower. */
const calledName = /\((?<=(?:"([^"]{1,63})"|([\w$\x80-\uffff]{1,63}))\s*\()/g;
/** Only statistics use this, because the write may have further targets. */
const firstTarget =
  /\b(?:into|update|delete\s+from)\s+(?:only\s+)?(?:(?:"[^"]+"|\w+)\.)?(?:"([^"]+)"|(\w+))/i;
/** Leading comments are examined up to this length. */
const prefixLengthMax = 2_000;

/** What the first word suggests, although WITH can also begin a write. Undefined for any other command. */
export function commandOf(sql: string): "write" | "query" | undefined {
  const match = command.exec(sql.slice(0, prefixLengthMax));
  return match === null ? undefined : match[1] === undefined ? "query" : "write";
}

/** Any command but a query or a write may change the catalog. */
export function skim(sql: string, refusal: string): Syntax {
  const syntax = new Syntax(undefined, refusal);
  if (commandOf(sql) === undefined) return syntax;
  syntax.isSkimmed = true;
  syntax.assessment = { effect: Effect.rows, refusal: { message: refusal } };
  const [, quotedTarget, target] = firstTarget.exec(sql.slice(0, prefixLengthMax)) ?? [];
  if (quotedTarget ?? target) syntax.targets.add(quotedTarget ?? target!.toLowerCase());
  // As with these fields, a name counts only if a function has it.
  for (const [, quoted, word] of sql.matchAll(calledName))
    syntax.scalarFields.add(quoted ?? word!.toLowerCase());
  return syntax;
}

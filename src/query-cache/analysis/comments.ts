/** Removes comments from a statement's key, because tracers and ORMs put the IDs of requests there. */

const letter = "a-zA-Z_\\x80-\\uffff";
const notInName = `(?<![${letter}\\d$])`;
/** The tokens that can contain the start of a comment. Statements are cached only with `standard_conforming_strings`. */
const token = new RegExp(
  [
    String.raw`(?<string>${notInName}[eE]'(?:[^'\\]|\\.|'')*'|(?:'[^']*')+)`,
    String.raw`"[^"]*"|${notInName}\$(?<tag>[${letter}][${letter}\d]*|)\$.*?(?:\$\k<tag>\$|$)`,
    String.raw`(?<comment>--[^\n\r]*|/\*(?:(?!/\*).)*?\*/)`,
    // A nested comment, or a token without an end.
    String.raw`(?:['"]|/\*).*`,
  ].join("|"),
  "gs",
);
const outerSpace = /^[ \t\n\r]+|(?<![ \t\n\r])[ \t\n\r]+$/g;

/** Replaces each run of comments and the white space around it with one space. Planner hints stay. */
export function withoutComments(sql: string): string {
  if (!/--|\/\*/.test(sql) || sql.includes("\0")) return sql;
  const parts: string[] = [];
  let partStart = 0;
  /** The end of a string that only comments and white space have followed. */
  let stringEnd: number | undefined;
  for (const { 0: text, index, groups } of sql.matchAll(token)) {
    const followsString = stringEnd !== undefined && sql.slice(stringEnd, index).trim() === "";
    const { string, comment } = groups!;
    // A string can continue on the next line, depending on what is between its parts.
    if (followsString && text[0] === "'") return sql;
    stringEnd =
      string !== undefined || (followsString && comment !== undefined) ? index + text.length : undefined;
    if (comment === undefined || comment.startsWith("/*+")) continue;
    parts.push(sql.slice(partStart, index));
    partStart = index + text.length;
  }
  if (parts.length === 0) return sql;
  return [...parts, sql.slice(partStart)]
    .map((part) => part.replace(outerSpace, ""))
    .filter((part) => part !== "")
    .join(" ");
}

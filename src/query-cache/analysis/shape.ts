/**
 * A statement's *shape* is its text without literals, parameter numbers and comments. Statements of one shape have the same
 * effect, so most that inline their values need no parsing until they repeat.
 */

export interface Shape {
  readonly text: string;
  /** If false, `text` stops at a token whose end is uncertain, and says nothing about the rest of the statement. */
  readonly isComplete: boolean;
}

const letter = "a-zA-Z_\\x80-\\uffff";
const token = new RegExp(
  [
    String.raw`[eE]'(?:[^'\\]|\\.|'')*'|(?:'[^'\\]*')+`,
    String.raw`(?:"[^"]*"[., ]*)+|[${letter}][${letter}\d$]*`,
    String.raw`\$([${letter}][${letter}\d]*|)\$.*?(?:\$\1\$|$)`,
    String.raw`0[xXoObB][\da-fA-F_]+|[$.]?\d[\d_.]*(?:[eE][+-]?\d+)?`,
    String.raw`--[^\n\r]*|/\*(?:(?!/\*).)*?\*/`,
    // Uncertain: a nested comment, or a backslash whose meaning depends on `standard_conforming_strings`.
    String.raw`((?:'|/\*).*)`,
  ].join("|"),
  "gs",
);
const literal = /^(?:[\d$.]|e?'|(?:true|false)$)/i;

export function shapeOf(sql: string): Shape {
  let isComplete = true;
  const text = sql.replace(token, (match: string, _tag: string, uncertain: string | undefined) => {
    if (uncertain !== undefined) {
      isComplete = false;
      return "…";
    }
    if (match[0] === "-" || match[0] === "/") return " ";
    return literal.test(match) ? "?" : match;
  });
  // Neither the length of a list nor the number of inserted rows matters.
  return {
    text: text.replace(/\?(?:, ?\?)+/g, "?").replace(/(\([^()]{1,200}\))(?:, ?\1)+/g, "$1"),
    isComplete,
  };
}

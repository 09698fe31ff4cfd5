/**
 * Splits an inline command into arguments. An argument is unquoted text, a quoted string, or the first followed by the
 * second, and ends at whitespace. `tests/redis/commands/replies.test.ts` compares this grammar with a real server.
 */

/** Not `\s`, which would match the byte 0xa0 inside UTF-8 text. */
const space = String.raw`[ \t-\r]`;
/** A vertical tab or form feed does not end unquoted text. The lookahead prevents backtracking into it. */
const unquoted = String.raw`([^ \t\r\n"']*)(?=[ \t\r\n"']|$)`;
const doubleQuoted = String.raw`"((?:[^"\\]|\\.)*)"`;
const singleQuoted = String.raw`'((?:[^'\\]|\\'|\\(?!'))*)'`;
const token = new RegExp(`${space}+|${unquoted}(?:${doubleQuoted}|${singleQuoted})?(?=${space}|$)`, "sy");

const controlCharacters: Readonly<Record<string, string>> = { a: "\x07", b: "\b", n: "\n", r: "\r", t: "\t" };

/** Returns undefined if a quote is not closed, or text follows a closing quote. A zero byte ends the line. */
export function splitLine(line: Buffer): Buffer[] | undefined {
  const text = line.toString("latin1").split("\0", 1)[0]!;
  const args: Buffer[] = [];
  let consumed = 0;
  token.lastIndex = 0;
  while (consumed < text.length) {
    const match = token.exec(text);
    if (match === null) return undefined;
    consumed = token.lastIndex;
    const [, plain, double, single] = match;
    if (plain === undefined) continue;
    const quoted = double === undefined ? (single?.replaceAll("\\'", "'") ?? "") : decodeEscapes(double);
    args.push(Buffer.from(plain + quoted, "latin1"));
  }
  return args;
}

function decodeEscapes(text: string): string {
  return text.replace(/\\(?:x([\da-fA-F]{2})|(.))/gs, (_, hex: string | undefined, character: string) =>
    hex === undefined
      ? (controlCharacters[character] ?? character)
      : String.fromCharCode(Number.parseInt(hex, 16)),
  );
}

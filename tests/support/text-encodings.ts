/** The ways in which editors and shells save the same text. */
const crlf = (text: string): string => text.replaceAll("\n", "\r\n");
const utf16 = (text: string): Buffer => Buffer.from(`\ufeff${crlf(text)}`, "utf16le");

type Encoding = readonly [name: string, encode: (text: string) => Buffer];

export const encodings: readonly Encoding[] = [
  ["a BOM", (text) => Buffer.from(`\ufeff${text}`)],
  ["CRLF", (text) => Buffer.from(crlf(text))],
  ["UTF-16LE", utf16],
  ["UTF-16BE", (text) => utf16(text).swap16()],
  ["no final newline", (text) => Buffer.from(text.trimEnd())],
  ["trailing blank lines", (text) => Buffer.from(`${text}\n\n`)],
];

/** For formats other than passwords. */
export const paddedEncodings: readonly Encoding[] = [
  ...encodings,
  ["padded lines", (text) => Buffer.from(text.replaceAll("\n", " \n  "))],
];

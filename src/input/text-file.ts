/** Text files as editors and shells save them. Windows PowerShell's `>` writes UTF-16. */

export const utf8Bom: Buffer = Buffer.of(0xef, 0xbb, 0xbf);

/** Removes a byte order mark and converts UTF-16 to UTF-8. Content without a mark is returned unchanged. */
export function toUtf8(content: Buffer): Buffer {
  if (content.subarray(0, utf8Bom.length).equals(utf8Bom)) return content.subarray(utf8Bom.length);
  const mark = content.toString("hex", 0, 2);
  if (mark !== "fffe" && mark !== "feff") return content;
  const units = Buffer.from(content.subarray(2, content.length - (content.length % 2)));
  return Buffer.from((mark === "feff" ? units.swap16() : units).toString("utf16le"));
}

/** UTF-8 with every line trimmed and ended by LF, for formats in which that whitespace has no meaning. Not for passwords. */
export function normalizeLines(content: Buffer): Buffer {
  const lines = toUtf8(content)
    .toString()
    .trimEnd()
    .split(/\r\n?|\n/);
  return Buffer.from(lines.map((line) => `${line.trim()}\n`).join(""));
}

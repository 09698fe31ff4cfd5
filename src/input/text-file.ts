/** Text files as editors and shells save them. Windows PowerShell's `>` writes UTF-16. */
import { getBOMEncoding } from "@exodus/bytes/encoding-lite.js";

/**
 * Removes a byte order mark and converts UTF-16 to UTF-8, omitting an incomplete last character. Content without a mark
 * is returned unchanged, because a password can be any bytes.
 */
export function toUtf8(content: Buffer): Buffer {
  const encoding = getBOMEncoding(content);
  return encoding ? Buffer.from(new TextDecoder(encoding).decode(content, { stream: true })) : content;
}

/** UTF-8 with every line trimmed and ended by LF, for formats in which that whitespace has no meaning. Not for passwords. */
export function normalizeLines(content: Buffer): Buffer {
  const lines = toUtf8(content)
    .toString()
    .trimEnd()
    .split(/\r\n?|\n/);
  return Buffer.from(lines.map((line) => `${line.trim()}\n`).join(""));
}

/**
 * Returns an equal string that shares no memory with `text`. Use it before keeping a caller's string: a result of
 * `slice`, `split` or a regular expression can keep its whole source alive, however short it is.
 */
export function ownString(text: string): string {
  // Unlike UTF-8, this encoding preserves unpaired surrogates.
  return Buffer.from(text, "utf16le").toString("utf16le");
}

/** Represents arbitrary bytes in JSON for display: as text if printable, otherwise as hex. */

export interface Excerpt {
  readonly encoding: "text" | "hex";
  readonly data: string;
  /** The size of the whole value. */
  readonly size_bytes: number;
  readonly truncated: boolean;
}

/** `start`: the first bytes of a value of `sizeBytes`. */
export function excerptOf(start: Buffer, sizeBytes: number): Excerpt {
  const truncated = start.length < sizeBytes;
  const text = textOf(start, truncated);
  const encoding = text === undefined ? "hex" : "text";
  return { encoding, data: text ?? start.toString("hex"), size_bytes: sizeBytes, truncated };
}

function textOf(bytes: Buffer, isTruncated: boolean): string | undefined {
  try {
    // In stream mode, a character cut off by the truncation is dropped instead of being an error.
    const text = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes, {
      stream: isTruncated,
    });
    return /[^\P{Cc}\t\n\r]/u.test(text) ? undefined : text;
  } catch {
    return undefined;
  }
}

/** Arbitrary bytes in JSON, for people to read. */

export interface Excerpt {
  readonly encoding: "text" | "hex";
  readonly data: string;
  /** Of the whole value. */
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
    // As a stream, a character that was cut in half is left out.
    const text = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes, {
      stream: isTruncated,
    });
    return /[^\P{Cc}\t\n\r]/u.test(text) ? undefined : text;
  } catch {
    return undefined;
  }
}

/** `Content-Encoding` of request bodies (RFC 9110, section 8.4). */
import type { IncomingMessage } from "node:http";

/** Undefined: the body isn't encoded. Brotli is unsupported because its decoder may allocate 16 MiB outside the buffer budget. */
export function codingOf({ headers }: IncomingMessage): "zlib" | "unsupported" | undefined {
  const coding = headers["content-encoding"]?.toLowerCase() ?? "";
  // Some clients put the charset here.
  if (coding === "" || /^(identity|utf-?8)$/.test(coding)) return undefined;
  return /^(gzip|x-gzip|deflate)$/.test(coding) ? "zlib" : "unsupported";
}

/** Node accepts `Transfer-Encoding: gzip, chunked`, but removes only the final chunking. */
export function hasTransferCoding({ headers }: IncomingMessage): boolean {
  const codings = headers["transfer-encoding"]?.split(",").slice(0, -1);
  return codings?.some((coding) => !/^\s*(identity|chunked)?\s*$/i.test(coding)) === true;
}

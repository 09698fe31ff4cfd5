/**
 * Responses that contain a value, raw or as JSON. Large values are encoded and sent in chunks, as fast as the
 * client reads.
 */

import { isUtf8 } from "node:buffer";
import { RingcacheError } from "../../base/errors.ts";
import { freeBuffer } from "../../base/free-buffer.ts";
import type { Runtime } from "../../base/runtime.ts";
import { transitBuffer } from "../../base/transit-buffer.ts";
import type { BufferBudget } from "../../net/buffer-budget.ts";
import { bufferBudgetError } from "./body.ts";
import type { HttpResponse } from "./http-connection.ts";
import { contentType, nodeJson, noSniff, sendAscii, sendError, sendJson } from "./reply.ts";
import type { ResponseBatcher } from "./response-batcher.ts";

export interface ValueContext {
  readonly runtime: Runtime;
  readonly batcher: ResponseBatcher;
  readonly budget: BufferBudget;
}

/** Encoding this many bytes as JSON takes about a millisecond. */
const chunkSizeBytesMax = 256 * 1024;

/** Matches the characters that rule out the ASCII fast path: `"`, `\` and anything but printable ASCII. */
const mustEscape = /[^\x20\x21\x23-\x5b\x5d-\x7e]/;

/**
 * Sends the value as JSON, or a 404 if it is undefined. A value that isn't UTF-8 is refused. `value` is copied
 * before this returns, so it may be a view that is valid only during the call.
 */
export function sendText(
  context: ValueContext,
  res: HttpResponse,
  value: Buffer | undefined,
  of: string,
): void {
  const { batcher } = context;
  const node = nodeJson(of);
  if (value === undefined) {
    batcher.add(res, 404, `{"found":false,"node":${node}}`, sendJson);
    return;
  }
  if (!isUtf8(value)) {
    sendError(
      res,
      new RingcacheError("VALUE_UNDECODABLE", "The value isn't UTF-8 text. Read it from /entries/KEY."),
    );
    return;
  }
  if (value.length > chunkSizeBytesMax) {
    const headers = { "Content-Type": contentType, "Cache-Control": "no-store", ...noSniff };
    sendChunks(context, res, value, headers, (bytes) => jsonChunks(bytes, node));
    return;
  }
  const text = value.toString("latin1");
  if (!mustEscape.test(text)) {
    batcher.add(res, 200, `{"found":true,"value":"${text}","node":${node}}`, sendAscii);
    return;
  }
  const json = JSON.stringify(value.toString("utf8"));
  batcher.add(res, 200, `{"found":true,"value":${json},"node":${node}}`, sendJson);
}

function* jsonChunks(value: Buffer, node: string): Generator<string, void> {
  yield '{"found":true,"value":"';
  const decoder = new TextDecoder("utf-8", { ignoreBOM: true });
  for (let start = 0; start < value.length; start += chunkSizeBytesMax) {
    const end = start + chunkSizeBytesMax;
    const text = decoder.decode(value.subarray(start, end), { stream: end < value.length });
    yield JSON.stringify(text).slice(1, -1);
  }
  yield `","node":${node}}`;
}

function* byteChunks(value: Buffer): Generator<Buffer, void> {
  for (let start = 0; start < value.length; start += chunkSizeBytesMax) {
    yield value.subarray(start, start + chunkSizeBytesMax);
  }
}

/**
 * Copies `value` and sends it at most one chunk per tick, waiting for the socket to drain. This makes a
 * client's read progress observable.
 */
function sendChunks(
  { runtime, budget }: ValueContext,
  res: HttpResponse,
  value: Buffer,
  headers: Readonly<Record<string, string | number>>,
  chunksOf: (value: Buffer) => Iterator<string | Buffer, void>,
): void {
  if (!budget.hasRoomFor(value.length)) {
    sendError(res, bufferBudgetError(), true);
    return;
  }
  const copy = transitBuffer(value.length);
  copy.set(value);
  const chunks = chunksOf(copy);
  res.writeHead(200, headers);
  res.holdValue(value.length);
  const next = (): void => {
    if (res.destroyed) return;
    const chunk = chunks.next();
    if (chunk.done) {
      res.holdValue(0);
      res.end(() => freeBuffer(copy));
    } else if (res.write(chunk.value)) runtime.soon(next);
    else res.once("drain", () => runtime.soon(next));
  };
  next();
}

export interface EntryMetadata {
  readonly etag: string | undefined;
  /** Zero or negative means no expiry. */
  readonly ttlMs: number;
  readonly node: string;
}

function entryHeaders({ etag, ttlMs, node }: EntryMetadata): Record<string, string | number> {
  return {
    // An entry can change before it expires, so clients must revalidate.
    "Cache-Control": "private, no-cache",
    ...(etag !== undefined && { ETag: etag }),
    "Ringcache-Node": node,
    ...(ttlMs > 0 && { "Ringcache-Ttl": ttlMs / 1000 }),
  };
}

function valueHeaders(sizeBytes: number, entry: EntryMetadata): Record<string, string | number> {
  return {
    "Content-Type": "application/octet-stream",
    "Content-Length": sizeBytes,
    ...noSniff,
    ...entryHeaders(entry),
  };
}

/** The response to HEAD. */
export function sendValueHeaders(res: HttpResponse, sizeBytes: number, entry: EntryMetadata): void {
  res.writeHead(200, valueHeaders(sizeBytes, entry));
  res.end();
}

export function sendNotModified(res: HttpResponse, entry: EntryMetadata): void {
  res.writeHead(304, entryHeaders(entry));
  res.end();
}

/** Sends the value as raw bytes. Like {@link sendText}, it copies `value` before it returns. */
export function sendValue(
  context: ValueContext,
  res: HttpResponse,
  value: Buffer,
  entry: EntryMetadata,
): void {
  const headers = valueHeaders(value.length, entry);
  if (value.length > chunkSizeBytesMax) {
    sendChunks(context, res, value, headers, byteChunks);
    return;
  }
  res.writeHead(200, headers);
  res.end(Buffer.from(value));
}

/** Receives and decompresses request bodies, enforcing the size limits and the buffer budget. */

import { AsyncResource } from "node:async_hooks";
import type { IncomingMessage } from "node:http";
import type { Readable } from "node:stream";
import { createUnzip, type Unzip } from "node:zlib";
import { RingcacheError } from "../../base/errors.ts";
import { keySizeBytesMax, valueSizeBytesMax } from "../../engine/keyspace/limits.ts";
import { mediumBytesMax, unclaimedBytesMax } from "../../net/admission.ts";
import { type BufferBudget, unreportedBytesMax } from "../../net/buffer-budget.ts";
import { codingOf, hasTransferCoding } from "./content-coding.ts";
import { connectionOf } from "./http-connection.ts";
import { valueTooLarge } from "./request.ts";

/** Consumes a body as it arrives, keeping only the parts that it needs. */
export interface BodySink {
  /** The memory that the sink currently holds. */
  readonly heldBytes: number;
  add(chunk: Buffer): void;
}

/** Of a JSON body, little more than a key and a value is kept. */
const keptBytesMax = valueSizeBytesMax + keySizeBytesMax;

export interface BodyReaderOptions {
  /** Larger bodies fail with BODY_TOO_LARGE. */
  readonly bodySizeBytesMax: number;
  readonly budget: BufferBudget;
  /**
   * With tracing, the callback must be bound to the request's async context, because the body's `end` event
   * runs in a different one.
   */
  readonly isTraced: boolean;
}

export class BodyReader {
  readonly #options: BodyReaderOptions;

  constructor(options: BodyReaderOptions) {
    this.#options = options;
  }

  /** The error of a request whose headers already show that its body can't be accepted. */
  refusalByHeaders(req: IncomingMessage): RingcacheError | undefined {
    if (req.headers["content-range"] !== undefined) {
      return new RingcacheError("HEADER_INVALID", "Content-Range is not supported: send the whole value.");
    }
    if (hasTransferCoding(req)) {
      return new RingcacheError(
        "HEADER_INVALID",
        "Transfer-Encoding must be chunked: use Content-Encoding to compress.",
      );
    }
    if (codingOf(req) === "unsupported") {
      return new RingcacheError("ENCODING_UNSUPPORTED", "Content-Encoding must be gzip or deflate.");
    }
    const length = Number(req.headers["content-length"] ?? 0);
    const tooLarge = this.#tooLarge(req, length);
    if (tooLarge !== undefined || length < unreportedBytesMax) return tooLarge;
    const { budget } = this.#options;
    const mayWait = length > unclaimedBytesMax && budget.clients.isFull;
    return mayWait || budget.hasRoomFor(Math.min(length, keptBytesMax)) ? undefined : bufferBudgetError();
  }

  /**
   * Calls `callback` once: when `sink` has the whole decoded body, or with an error as soon as the body is
   * refused, after which the rest is discarded. It is not called if the client disconnects before the end.
   */
  read(req: IncomingMessage, sink: BodySink, callback: (error: RingcacheError | undefined) => void): void {
    const { budget, isTraced } = this.#options;
    const done = isTraced ? AsyncResource.bind(callback) : callback;
    const announced = this.refusalByHeaders(req);
    if (announced) {
      req.resume();
      done(announced);
      return;
    }
    const connection = connectionOf(req.socket);
    let sizeBytes = 0;
    let reportedBytes = 0;
    let claimedBytes = unclaimedBytesMax;
    let settled = false;
    const settle = (error: RingcacheError | undefined): void => {
      if (settled) return;
      settled = true;
      connection.body = undefined;
      // An idle connection keeps its last request, whose listeners would keep the whole body in memory.
      if (error === undefined && sizeBytes > unclaimedBytesMax) body.off("data", onData).off("end", onEnd);
      if (decoder !== undefined) {
        req.unpipe(decoder).resume();
        decoder.destroy();
      }
      done(error);
    };
    const decoder = codingOf(req) === "zlib" ? this.#decode(req, settle) : undefined;
    const body: Readable = decoder ?? req;
    connection.body = { sink, refuse: () => settle(bufferBudgetError()) };
    const onData = (chunk: Buffer): void => {
      if (!settled && Math.min(sizeBytes + chunk.length, keptBytesMax) > claimedBytes) {
        claimedBytes = expectedBytesOf(req, sizeBytes + chunk.length);
        pauseUntilAdmitted(req, body, claimedBytes);
      }
      if (settled) return;
      sizeBytes += chunk.length;
      sink.add(chunk);
      const error = this.#tooLarge(req, sizeBytes);
      if (error !== undefined) settle(error);
      else if (sink.heldBytes > reportedBytes + unreportedBytesMax) {
        reportedBytes = sink.heldBytes;
        budget.grown(connection);
      }
    };
    const onEnd = (): void => settle(undefined);
    body.on("data", onData).on("end", onEnd);
  }

  /** The size limit applies to the encoded bytes too, which may decode to nothing. */
  #decode(req: IncomingMessage, fail: (error: RingcacheError) => void): Unzip {
    const decoder = createUnzip();
    let sizeBytes = 0;
    decoder.on("error", (cause) => {
      fail(
        new RingcacheError("ENCODING_INVALID", `The request body can't be decompressed: ${cause.message}.`, {
          cause,
        }),
      );
    });
    req.on("close", () => {
      if (!req.readableEnded) decoder.destroy();
    });
    req.pipe(decoder);
    req.on("data", (chunk: Buffer) => {
      sizeBytes += chunk.length;
      const error = this.#tooLarge(req, sizeBytes);
      if (error !== undefined) fail(error);
    });
    return decoder;
  }

  /** The body of a PUT is the raw value. Other methods wrap it in JSON, so their limit is higher. */
  #tooLarge(req: IncomingMessage, sizeBytes: number): RingcacheError | undefined {
    if (req.method === "PUT") return sizeBytes > valueSizeBytesMax ? valueTooLarge(sizeBytes) : undefined;
    const { bodySizeBytesMax } = this.#options;
    if (sizeBytes <= bodySizeBytesMax) return undefined;
    return new RingcacheError("BODY_TOO_LARGE", `The request body is larger than ${bodySizeBytesMax} bytes.`);
  }
}

/** The memory to claim for a body of which `sizeBytes` have been decoded. */
function expectedBytesOf(req: IncomingMessage, sizeBytes: number): number {
  const length = codingOf(req) === undefined ? req.headers["content-length"] : undefined;
  if (length !== undefined) return Math.min(Number(length), keptBytesMax);
  return sizeBytes <= mediumBytesMax ? Math.min(2 * sizeBytes, mediumBytesMax) : keptBytesMax;
}

function pauseUntilAdmitted(req: IncomingMessage, body: Readable, sizeBytes: number): void {
  const connection = connectionOf(req.socket);
  const res = connection.responseTo(req);
  if (res === undefined || connection.shareOf(res).claim("body", sizeBytes, () => body.resume())) return;
  connection.holdLaterRequests(res);
  body.pause();
}

/** The error for a request or response that doesn't fit in the buffer budget. */
export function bufferBudgetError(): RingcacheError {
  return new RingcacheError("OVERLOADED", "Not enough buffer memory for this request; try again.");
}

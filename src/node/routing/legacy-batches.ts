/**
 * For releases before 0.4.0: answers their `reads` and `writes` messages. Integers are big-endian, and keys and values have a
 * u16 length in front.
 *
 *     reads   u16 count, keys
 *     reply   for each key an i32: the length of the value that follows, -1 for a miss, or -2 to have it sent alone
 *     writes  u48 epoch, u48 sequence of the first write, u48 oldest, u32 milliseconds left; for each write:
 *             u8 code, u8 flags, u8 counts of numbers and of values, f64 numbers, key, values
 *     reply   for each write an i32: -3 before a result or -4 before a refusal, each with a u32 length in front
 */

import { uint32At, uint48At } from "../../base/big-endian.ts";
import { batchOperationsMax } from "../../engine/keyspace/limits.ts";
import { Code, type Operation } from "../../engine/keyspace/operation.ts";
import { putResult, type Result, resultSizeBytes } from "../../engine/keyspace/result.ts";
import type { IncomingRequest } from "../../peers/messages.ts";
import { PeerKind } from "../../ring/rpc/peer-kinds.ts";
import { Span } from "../../storage/span.ts";
import { OperationReader } from "../protocol/frame-wire.ts";
import { AnswerCode, encodeRefusal } from "../protocol/wire.ts";
import { resultsBytesMax } from "./responders.ts";
import type { Router } from "./router.ts";
import { type Responder, serveRequests } from "./served-requests.ts";

/**
 * How long finished writes wait for the rest of their message. The sender retries the unfinished ones, which
 * are deduplicated.
 */
const stragglerMs = 100;

interface ReplyFormat {
  found(result: Result): Buffer;
  refused(code: number, epoch: number): Buffer;
}

const readReplies: ReplyFormat = {
  found(result) {
    if (!(result instanceof Span)) return int32(result === null ? -1 : -2);
    return result.length > resultsBytesMax ? int32(-2) : Buffer.concat([int32(result.length), result.buffer]);
  },
  refused: () => int32(-2),
};

const writeReplies: ReplyFormat = {
  found(result) {
    const bytes = Buffer.allocUnsafe(resultSizeBytes(result));
    return Buffer.concat([int32(-3), int32(putResult(bytes, 0, result)), bytes]);
  },
  refused(code, epoch) {
    const bytes = encodeRefusal(code, epoch);
    return Buffer.concat([int32(-4), int32(bytes.length), bytes]);
  },
};

export function serveLegacyBatches(router: Router): void {
  const { peers, config } = router.ring;
  const sent = (request: Operation, epoch: number, sequence: number, oldest: number, leftMs: number) => {
    const partition = router.partitionOf(request);
    return { request, partition, epoch, sequence, oldest, leftMs, trace: undefined };
  };
  peers.handle(PeerKind.reads, (message) => {
    const reads = operationsOf(message.payload, 2, (reader) => reader.body(Code.get, 0, 0, 1, 0));
    const leftMs = Math.min(stragglerMs, config.requestDeadlineMs);
    const requests = reads.map((read) => sent(read, 0, 0, 0, leftMs));
    const responder = new BatchResponder(router, message, readReplies, requests.length);
    serveRequests(router, requests, responder);
    responder.send();
  });
  peers.handle(PeerKind.writes, (message) => {
    const { payload } = message;
    const writes = operationsOf(payload, 22, (reader) => {
      const at = reader.skip(4);
      return reader.body(payload[at]!, payload[at + 1]!, payload[at + 2]!, 1, payload[at + 3]!);
    });
    const [epoch, first, oldest] = [uint48At(payload, 0), uint48At(payload, 6), uint48At(payload, 12)];
    const requests = writes.map((write, i) => sent(write, epoch, first + i, oldest, uint32At(payload, 18)));
    const responder = new BatchResponder(router, message, writeReplies, requests.length);
    serveRequests(router, requests, responder);
    if (!responder.isSent) router.runtime.after(stragglerMs, () => responder.send());
  });
}

function operationsOf(
  payload: Buffer,
  headerBytes: number,
  next: (reader: OperationReader) => Operation,
): Operation[] {
  const reader = new OperationReader(payload);
  const operations: Operation[] = [];
  for (reader.skip(headerBytes); reader.at < payload.length; operations.push(next(reader))) {
    if (operations.length === batchOperationsMax) throw new RangeError("too many operations in a message");
  }
  return operations;
}

/** Sends one reply. Whatever hasn't finished by then is reported as `uncommitted`. */
class BatchResponder implements Responder {
  readonly message: IncomingRequest;
  isFull = false;
  isSent = false;
  readonly #router: Router;
  readonly #format: ReplyFormat;
  readonly #replies: (Buffer | undefined)[];
  #unanswered: number;
  #resultsBytes = 0;

  constructor(router: Router, message: IncomingRequest, format: ReplyFormat, count: number) {
    this.#router = router;
    this.message = message;
    this.#format = format;
    this.#replies = new Array<undefined>(count).fill(undefined);
    this.#unanswered = count;
  }

  found(index: number, result: Result): void {
    this.#resultsBytes += resultSizeBytes(result);
    this.isFull = this.#resultsBytes >= resultsBytesMax;
    this.#set(index, this.#format.found(result));
  }

  refused(index: number, code: number, epoch: number): void {
    this.#set(index, this.#format.refused(code, epoch));
  }

  send(): void {
    if (this.isSent) return;
    this.isSent = true;
    const isSaved = this.#router.save();
    const uncommitted = this.#format.refused(AnswerCode.uncommitted, 0);
    this.message.reply(Buffer.concat(this.#replies.map((reply) => (isSaved && reply) || uncommitted)));
  }

  #set(index: number, reply: Buffer): void {
    this.#replies[index] = reply;
    if (--this.#unanswered === 0) this.send();
  }
}

function int32(value: number): Buffer {
  const bytes = Buffer.allocUnsafe(4);
  bytes.writeInt32BE(value);
  return bytes;
}

/** Sends the replies to frames and to single requests from other nodes. */
import { invariant } from "../../base/invariant.ts";
import { microtask } from "../../base/runtime.ts";
import { transitBuffer } from "../../base/transit-buffer.ts";
import { noBytes } from "../../engine/keyspace/limits.ts";
import type { Request } from "../../engine/keyspace/operation.ts";
import { type Result, resultSizeBytes } from "../../engine/results/result.ts";
import type { DirectRequest, IncomingRequest } from "../../peers/messages.ts";
import { PeerKind } from "../../ring/rpc/peer-kinds.ts";
import {
  decodeFrame,
  putFound,
  putRefusal,
  type ReceivedRecord,
  refusalBytes,
  resultHeaderBytes,
} from "../protocol/frame-wire.ts";
import {
  AnswerCode,
  decodeRequest,
  encodeAnswer,
  encodeRefusal,
  isInScratchBuffer,
} from "../protocol/wire.ts";
import type { RoutingContext } from "./routing-context.ts";
import { type Responder, serveRequests } from "./served-requests.ts";

/** Results are gathered in buffers that the link copies without allocating. A larger result is a reply of its own. */
const replyBytes = 31 * 1024;
const spareMax = 8;
/** The limit on the total size of one frame's results. The last result may exceed it. */
const resultsBytesMax = 1024 * 1024;

export function serveOperations(router: RoutingContext): void {
  const spare: Buffer[] = [];
  let spareRecords: ReceivedRecord[] = [];
  router.ring.peers.handleInParts(PeerKind.operations, (message) => {
    const records = spareRecords;
    spareRecords = [];
    const requests = decodeFrame(message.payload, records);
    const responder = new FrameResponder(router, message, requests.length, spare);
    serveRequests(router, requests, responder);
    responder.send();
    if (responder.unanswered === 0) spareRecords = records;
  });
  router.ring.relay.handle(PeerKind.command, (message) =>
    serveRequests(router, [decodeRequest(message.payload)], new CommandResponder(router, message)),
  );
}

/** Sends results as they become ready, so a slow request holds up no other. The last of them end the call. */
class FrameResponder implements Responder {
  readonly message: DirectRequest;
  readonly #router: RoutingContext;
  readonly #spare: Buffer[];
  unanswered: number;
  #resultsBytes = 0;
  /** The results that haven't been sent, and the indexes of their requests. */
  #bytes = noBytes;
  #sizeBytes = 0;
  #indexes: number[] = [];
  /** {@link send} is going to be called. */
  #isScheduled = true;

  constructor(router: RoutingContext, message: DirectRequest, count: number, spare: Buffer[]) {
    this.#router = router;
    this.message = message;
    this.unanswered = count;
    this.#spare = spare;
  }

  get isFull(): boolean {
    return this.#resultsBytes >= resultsBytesMax;
  }

  found(index: number, result: Result): void {
    this.#reserve(resultHeaderBytes + resultSizeBytes(result));
    this.#added(index, putFound(this.#bytes, this.#sizeBytes, index, result));
  }

  refused(index: number, code: number, epoch: number): void {
    this.#reserve(refusalBytes);
    this.#added(index, putRefusal(this.#bytes, this.#sizeBytes, index, code, epoch));
  }

  send(): void {
    this.#isScheduled = false;
    this.#flush();
  }

  #reserve(sizeBytes: number): void {
    this.#resultsBytes += sizeBytes;
    if (this.#sizeBytes + sizeBytes <= this.#bytes.length) return;
    this.#flush();
    const spare = sizeBytes <= replyBytes ? this.#spare.pop() : undefined;
    this.#bytes = spare ?? transitBuffer(Math.max(sizeBytes, replyBytes));
  }

  #added(index: number, end: number): void {
    invariant(this.unanswered > 0, "a request must be answered only once");
    this.#sizeBytes = end;
    this.#indexes.push(index);
    if (--this.unanswered === 0 || end > replyBytes) this.#flush();
    else if (!this.#isScheduled) {
      this.#isScheduled = true;
      microtask(() => this.send());
    }
  }

  #flush(): void {
    if (this.#sizeBytes === 0) return;
    const bytes = this.#bytes;
    const payload = this.#router.save() ? bytes.subarray(0, this.#sizeBytes) : this.#allUncommitted();
    const isLarge = bytes.length > replyBytes;
    this.#bytes = noBytes;
    this.#sizeBytes = 0;
    this.#indexes = [];
    if (this.unanswered === 0) this.message.reply(payload, isLarge);
    else this.message.replyPartly(payload, isLarge);
    if (!isLarge && this.#spare.length < spareMax) this.#spare.push(bytes);
  }

  /** Replaces all results with retryable refusals, because the disk hasn't accepted the writes that they depend on. */
  #allUncommitted(): Buffer {
    const bytes = Buffer.allocUnsafe(refusalBytes * this.#indexes.length);
    for (const [i, index] of this.#indexes.entries())
      putRefusal(bytes, refusalBytes * i, index, AnswerCode.uncommitted, 0);
    return bytes;
  }
}

class CommandResponder implements Responder {
  readonly message: IncomingRequest;
  readonly isFull = false;
  readonly #router: RoutingContext;

  constructor(router: RoutingContext, message: IncomingRequest) {
    this.#router = router;
    this.message = message;
  }

  found(index: number, result: Result, request: Request): void {
    if (!this.#router.save()) {
      this.refused(index, AnswerCode.uncommitted, 0);
      return;
    }
    const answer = encodeAnswer(request, result);
    this.message.reply(answer, !isInScratchBuffer(answer));
  }

  refused(_index: number, code: number, epoch: number): void {
    this.message.reply(encodeRefusal(code, epoch));
  }
}

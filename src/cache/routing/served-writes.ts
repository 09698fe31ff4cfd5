/** Executes the batches of writes that other nodes send: see {@link file://./routed-writes.ts}. */

import type { RingcacheError } from "../../base/errors.ts";
import type { Timer } from "../../base/runtime.ts";
import type { IncomingRequest } from "../../peers/messages.ts";
import { batchOperationsMax } from "../keyspace/limits.ts";
import type { Code } from "../keyspace/operation.ts";
import { kept, type Result } from "../keyspace/result.ts";
import type { Listener } from "../protocol/answers.ts";
import { AnswerCode } from "../protocol/wire.ts";
import { batchedAt, batchHeaderBytes, encodeOutcomes, spanEnd } from "../protocol/write-batch-wire.ts";
import { Batch } from "./batch.ts";
import type { Router } from "./router.ts";
import { answerCodeOf, ServedRequest } from "./served-request.ts";

/** Finished writes wait one to two such periods for the rest of their batch, so a stuck partition doesn't block healthy ones. */
const stragglerMs = 50;
/** The router sends such a write again, and it is deduplicated. */
const unsettled = Buffer.of(AnswerCode.unsettled);

export class ServedWrites {
  readonly #router: Router;
  readonly #batch: Batch;
  /** Not a Set: the tables that V8 replaces as it changes would keep the messages alive until a full collection. */
  readonly #waiting: BatchReply[] = [];
  #timer: Timer | undefined;

  constructor(router: Router) {
    this.#router = router;
    this.#batch = new Batch(router, undefined);
  }

  serve(request: IncomingRequest): void {
    const batch = this.#batch;
    const { payload } = request;
    const reply = new BatchReply(request, this.#router, this.#waiting);
    try {
      for (let at = batchHeaderBytes; at < payload.length; ) at = addTo(batch, payload, at);
      batch.prepare();
      const sequence = payload.readUIntBE(6, 6);
      const receipt = { origin: request.from.incarnation, sequence, oldest: payload.readUIntBE(12, 6) };
      for (let i = 0; i < batch.count; i++, receipt.sequence++) {
        reply.expect();
        if (batch.isHere(i)) batch.submit(i, reply, i, false, receipt);
        else this.#serveAlone(request, i, reply);
      }
    } finally {
      if (!batch.end()) reply.isValid = false;
    }
    reply.start();
    if (this.#waiting.length > 0) this.#timer ??= this.#scheduleReview();
  }

  /** It may have to wait, or belong to another node. */
  #serveAlone({ from, payload }: IncomingRequest, i: number, reply: BatchReply): void {
    const request = this.#batch.ownOperation(i);
    const asked = {
      from,
      payload,
      hasRoom: () => true,
      reply: (answer: Uint8Array) => reply.set(i, Buffer.from(answer)),
    };
    new ServedRequest(this.#router, asked, {
      request,
      partition: this.#router.partitionOf(request),
      epoch: payload.readUIntBE(0, 6),
      sequence: payload.readUIntBE(6, 6) + i,
      oldest: payload.readUIntBE(12, 6),
      leftMs: payload.readUInt32BE(18),
      trace: undefined,
    }).retry();
  }

  #scheduleReview(): Timer {
    return this.#router.runtime.after(stragglerMs, () => {
      for (const reply of [...this.#waiting]) reply.review();
      this.#timer = this.#waiting.length > 0 ? this.#scheduleReview() : undefined;
    });
  }
}

/** Adds the write at `at`, without allocating if it has the usual form. Returns where it ends. */
function addTo(batch: Batch, bytes: Buffer, at: number): number {
  if (batch.count === batchOperationsMax) throw new RangeError("too many writes in a batch");
  const numbers = bytes[at + 2]!;
  const values = bytes[at + 3]!;
  if (bytes[at + 1] !== 0 || numbers > 1 || values > 1) {
    const operation = batchedAt(bytes, at);
    batch.addWhole(operation);
    return (operation.values.at(-1) ?? operation.keys[0]!).to;
  }
  const keyAt = at + 4 + 8 * numbers;
  const keyEnd = spanEnd(bytes, keyAt);
  batch.add(bytes[at] as Code, bytes, keyAt + 2, keyEnd, numbers === 0 ? 0 : bytes.readDoubleBE(at + 4));
  if (values === 0) return keyEnd;
  const end = spanEnd(bytes, keyEnd);
  batch.giveValue(keyEnd + 2, end);
  return end;
}

class BatchReply implements Listener {
  /** False: this node may have lost its lease while it executed the batch. */
  isValid = true;
  readonly #request: IncomingRequest;
  readonly #router: Router;
  readonly #waiting: BatchReply[];
  readonly #outcomes: (Result | Buffer)[] = [];
  /** In {@link #waiting}, or -1. */
  #index = -1;
  #finished = 0;
  #isOverdue = false;

  constructor(request: IncomingRequest, router: Router, waiting: BatchReply[]) {
    this.#request = request;
    this.#router = router;
    this.#waiting = waiting;
  }

  expect(): void {
    this.#outcomes.push(unsettled);
  }

  /** All writes have been submitted. */
  start(): void {
    if (this.#finished === this.#outcomes.length) this.#send();
    else this.#index = this.#waiting.push(this) - 1;
  }

  done(i: number, result: Result): void {
    this.set(i, kept(result));
  }

  failed(i: number, error: RingcacheError): void {
    this.set(i, Buffer.of(answerCodeOf(error)));
  }

  set(i: number, outcome: Result | Buffer): void {
    this.#outcomes[i] = outcome;
    if (++this.#finished === this.#outcomes.length && this.#index >= 0) this.#send();
  }

  review(): void {
    if (this.#isOverdue && this.#index >= 0) this.#send();
    else this.#isOverdue = this.#finished > 0;
  }

  #send(): void {
    if (this.#index >= 0) {
      const last = this.#waiting.pop()!;
      if (last !== this) this.#waiting[this.#index] = last;
      last.#index = this.#index;
      this.#index = -1;
    }
    if (!this.#router.save() || !this.isValid) this.#outcomes.fill(unsettled);
    this.#request.reply(encodeOutcomes(this.#outcomes));
  }
}

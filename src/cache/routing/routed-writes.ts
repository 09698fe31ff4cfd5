/**
 * Sends the small writes of a tick to each owner as one message, with one deadline and one reply. A write that doesn't
 * succeed there continues as a {@link RoutedOperation} under the same number.
 */

import type { RingcacheError } from "../../base/errors.ts";
import type { CallHandler } from "../../peers/messages.ts";
import type { Member } from "../../ring/partition-map/partition-map.ts";
import { PeerKind } from "../../ring/rpc/calls.ts";
import { Path, type Via } from "../../telemetry/metrics/operations.ts";
import { batchOperationsMax } from "../keyspace/limits.ts";
import { Code, type Operation } from "../keyspace/operation.ts";
import { decodeResult, ok, type Result } from "../keyspace/result.ts";
import { table } from "../operations/table.ts";
import { doneFor, type Listener } from "../protocol/answers.ts";
import { resultOf, type WriteAnswer } from "../protocol/wire.ts";
import {
  batchedAt,
  batchedBytesMax,
  batchHeaderBytes,
  Outcome,
  putBatched,
} from "../protocol/write-batch-wire.ts";
import { ClientAnswer } from "./client-answer.ts";
import { Coalescer } from "./coalescer.ts";
import { callGraceMs, RoutedOperation } from "./routed-operation.ts";
import type { RoutingContext } from "./routing-context.ts";
import type { SentWrites } from "./unanswered-writes.ts";

/** A message starts small, because thousands may wait for a node that hangs. The largest still fits the link's slab. */
const messageBytes = { first: 8 * 1024, max: 32 * 1024 } as const;
const spareMax = 32;
/** Beyond so many messages in flight, writes are sent singly, which takes less memory for each. */
const inFlightMax = 512;

export class RoutedWrites {
  readonly #router: RoutingContext;
  readonly #via: Via;
  readonly #spare: WriteBatch[] = [];
  readonly #coalescer: Coalescer<WriteBatch>;
  #inFlight = 0;

  constructor(router: RoutingContext, via: Via) {
    this.#router = router;
    this.#via = via;
    this.#coalescer = new Coalescer(router.runtime, router.ring.peers);
  }

  get hasRoom(): boolean {
    return this.#inFlight < inFlightMax;
  }

  /** Copies the operation, which must be batchable. */
  add(owner: Member, operation: Operation, listener: Listener, number: number): void {
    let batch = this.#coalescer.openFor(owner);
    if (batch === undefined) {
      batch = this.#spare.pop() ?? new WriteBatch(this.#router, this.#via, (ended) => this.#free(ended));
      batch.owner = owner;
      this.#inFlight++;
      this.#coalescer.open(batch);
    }
    batch.add(operation, listener, number);
    if (batch.isFull) this.flush(owner);
  }

  /** Sends what was added for the owner, so that later requests don't overtake it. */
  flush(owner: Member): void {
    this.#coalescer.flush(owner);
  }

  /** Call it when members may have left. */
  prune(): void {
    this.#coalescer.prune();
  }

  #free(batch: WriteBatch): void {
    this.#coalescer.ended(batch.owner);
    this.#inFlight--;
    if (this.#spare.length < spareMax) this.#spare.push(batch);
  }
}

class WriteBatch implements CallHandler, SentWrites {
  owner!: Member;
  readonly #router: RoutingContext;
  readonly #via: Via;
  readonly #free: (batch: WriteBatch) => void;
  /** By index; undefined once the write has ended here. */
  readonly #listeners: (Listener | undefined)[] = [];
  readonly #numbers: number[] = [];
  /** Where each write starts, and where the last one ends. */
  readonly #starts: number[] = [batchHeaderBytes];
  #bytes: Buffer = Buffer.allocUnsafeSlow(messageBytes.first);
  #count = 0;
  #succeeded = 0;
  #sequence = 0;
  #sentAs = "";
  #sentAtMs = 0;

  constructor(router: RoutingContext, via: Via, free: (batch: WriteBatch) => void) {
    this.#router = router;
    this.#via = via;
    this.#free = free;
  }

  get isFull(): boolean {
    return (
      this.#count === batchOperationsMax || this.#starts[this.#count]! + batchedBytesMax >= messageBytes.max
    );
  }

  add(operation: Operation, listener: Listener, number: number): void {
    const i = this.#count++;
    const at = this.#starts[i]!;
    if (at + batchedBytesMax > this.#bytes.length)
      this.#bytes = Buffer.concat([this.#bytes], messageBytes.max);
    this.#starts[i + 1] = putBatched(this.#bytes, at, operation);
    this.#listeners[i] = listener;
    this.#numbers[i] = number;
  }

  send(): void {
    const { ring, runtime, unanswered } = this.#router;
    const leftMs = Math.ceil(ring.config.requestDeadlineMs);
    this.#sequence = unanswered.add(this, this.#count);
    this.#sentAs = ring.incarnation;
    this.#sentAtMs = runtime.monotonicMs();
    const message = this.#bytes.subarray(0, this.#starts[this.#count]);
    message.writeUIntBE(ring.table.epoch, 0, 6);
    message.writeUIntBE(this.#sequence, 6, 6);
    message.writeUIntBE(unanswered.oldest, 12, 6);
    message.writeUInt32BE(leftMs, 18);
    ring.peers.call(this.owner, PeerKind.writes, message, leftMs + callGraceMs, this);
  }

  completed(answer: WriteAnswer, i: number): void {
    const at = this.#starts[i]!;
    this.#succeed(
      i,
      answer === true && this.#bytes[at] === Code.set ? ok : resultOf(batchedAt(this.#bytes, at), answer),
    );
  }

  reply(reply: Buffer): void {
    for (let i = 0, at = 0; i < this.#count; i++) {
      const code = reply.readInt32BE(at);
      at += 4;
      if (code > Outcome.result)
        this.#succeed(i, code === Outcome.ok ? ok : code === Outcome.null ? null : code);
      else {
        const bytes = reply.subarray(at + 4, at + 4 + reply.readUInt32BE(at));
        at += 4 + bytes.length;
        if (code === Outcome.result) this.#succeed(i, decodeResult(bytes));
        else this.#detach(i)?.reply(bytes);
      }
    }
    this.#end();
  }

  failed(error: RingcacheError): void {
    for (let i = 0; i < this.#count; i++) this.#detach(i)?.failed(error);
    this.#end();
  }

  #succeed(i: number, result: Result): void {
    const listener = this.#listeners[i];
    if (listener === undefined) return;
    this.#listeners[i] = undefined;
    this.#succeeded++;
    this.#router.counters?.answered(this.#via, table[this.#bytes[this.#starts[i]!]!]!.kind);
    listener.done(this.#numbers[i]!, result, this.owner.id);
  }

  /** The write as if it had been sent alone; undefined if it has succeeded already. */
  #detach(i: number): RoutedOperation | undefined {
    const listener = this.#listeners[i];
    if (listener === undefined) return undefined;
    this.#listeners[i] = undefined;
    const router = this.#router;
    const request = batchedAt(Buffer.from(this.#bytes.subarray(this.#starts[i], this.#starts[i + 1])), 0);
    const { requestDeadlineMs } = router.ring.config;
    const client = new ClientAnswer(
      router,
      request,
      this.#via,
      requestDeadlineMs,
      doneFor(listener, this.#numbers[i]!),
    );
    const routed = new RoutedOperation(router, request, router.partitionOf(request), client, this.#sentAtMs);
    routed.wasSent(this.owner, this.#sequence + i, this.#sentAs);
    return routed;
  }

  #end(): void {
    const { counters, unanswered } = this.#router;
    unanswered.release(this.#sequence);
    if (this.#succeeded > 0) {
      unanswered.answered(this.#sequence, this.#succeeded);
      counters?.timed(this.#via, Path.routed, this.#sentAtMs, this.#succeeded);
    }
    this.#count = 0;
    this.#succeeded = 0;
    this.#free(this);
  }
}

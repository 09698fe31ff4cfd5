/**
 * MGET of keys in several slots. The read need not be atomic, so it takes one message to each node that owns
 * some of the keys.
 */
import { batchOperationsMax } from "../../../cache/keyspace/limits.ts";
import { Code } from "../../../cache/keyspace/operation.ts";
import { detached, type Result } from "../../../cache/keyspace/result.ts";
import type { Listener } from "../../../cache/protocol/answers.ts";
import type { Batch } from "../../../cache/routing/batch.ts";
import { unordered } from "../../../cache/routing/key-order.ts";
import { Span } from "../../../storage/span.ts";
import type { Call, Handler } from "../../execution/call.ts";
import { fitsOneOperation } from "../../execution/multi-key.ts";
import { writeValue } from "../../execution/write-result.ts";

/** Limits on the total size of all values, and of the values that this node owns. */
const valuesBytesMax = 8 * 1024 * 1024;
const localBytesMax = 1024 * 1024;

/** `fallback` handles a request that exceeds the limits or has to wait. */
export function mgetOr(fallback: Handler): Handler {
  return (call) => {
    const { args, context } = call;
    const batch =
      call.attempt !== undefined || args.length > batchOperationsMax || fitsOneOperation(args)
        ? undefined
        : context.reads;
    if (batch === undefined) fallback(call);
    else new Values(call, fallback).read(batch);
  };
}

class Values implements Listener {
  readonly #call: Call;
  readonly #fallback: Handler;
  readonly #results: Result[];
  #sizeBytes = 0;
  /** Outstanding reads, plus one until all reads have been submitted. */
  #left: number;
  #needsFallback = false;

  constructor(call: Call, fallback: Handler) {
    this.#call = call;
    this.#fallback = fallback;
    this.#results = new Array<Result>(call.args.length - 1).fill(null);
    this.#left = call.args.length;
  }

  read(batch: Batch): void {
    const { args } = this.#call;
    for (let i = 1; i < args.length; i++) batch.add(Code.get, args[i]!, 0, args[i]!.length);
    batch.prepare();
    let localBytes = 0;
    for (let i = 0; i < batch.count; i++) {
      localBytes += batch.valueBytes(i);
      if (localBytes > localBytesMax) this.failed();
      else if (batch.isHere(i)) batch.submit(i, this, i);
      else batch.route(i, this, i, unordered, true);
    }
    if (!batch.end()) this.#needsFallback = true;
    this.#end();
  }

  done(number: number, result: Result): void {
    const sizeBytes = result instanceof Span ? result.length : 0;
    if (this.#sizeBytes + sizeBytes > valuesBytesMax) this.#needsFallback = true;
    if (!this.#needsFallback) {
      this.#results[number] = detached(result);
      this.#hold(sizeBytes);
    }
    this.#end();
  }

  failed(): void {
    this.#needsFallback = true;
    this.#end();
  }

  #hold(sizeBytes: number): void {
    this.#sizeBytes += sizeBytes;
    this.#call.hold(sizeBytes);
  }

  #end(): void {
    if (--this.#left > 0) return;
    this.#hold(-this.#sizeBytes);
    if (this.#needsFallback) {
      this.#fallback(this.#call);
      return;
    }
    const { out } = this.#call;
    out.array(this.#results.length);
    for (const result of this.#results) writeValue(out, result);
    this.#call.end();
  }
}

/** MGET as separate GETs of a batch, which take one message to each node that owns some of the keys. */
import { batchOperationsMax } from "../../../engine/keyspace/limits.ts";
import { Code } from "../../../engine/keyspace/operation.ts";
import { detached, type Result } from "../../../engine/keyspace/result.ts";
import type { Listener } from "../../../node/protocol/answers.ts";
import type { Batch } from "../../../node/routing/batch.ts";
import { unordered } from "../../../node/routing/key-order.ts";
import { Span } from "../../../storage/span.ts";
import type { Call, Handler } from "../../execution/call.ts";
import { fitsOneOperation } from "../../execution/multi-key.ts";
import { writeValue } from "../../execution/write-result.ts";
import type { ReplyWriter } from "../../resp/writer.ts";

/** Limits on the total size of all values, and of the values that this node owns. */
const valuesBytesMax = 8 * 1024 * 1024;
const localBytesMax = 1024 * 1024;

/** `planned` executes a request that must be atomic, exceeds the limits or has to wait for a partition. */
export function mgetOr(planned: Handler): Handler {
  return (call) => {
    const { args, context } = call;
    const needsPlan =
      call.attempt !== undefined || args.length > batchOperationsMax || fitsOneOperation(args);
    const batch = needsPlan ? undefined : context.reads;
    if (batch === undefined) return planned(call);
    for (let i = 1; i < args.length; i++) batch.add(Code.get, args[i]!, 0, args[i]!.length);
    batch.prepare();
    const values = new Values(call);
    values.read(batch, 0, batch.count);
    const isValid = batch.end();
    values.whenRead((results) => {
      if (results === undefined || !isValid) return planned(call);
      const { out } = call;
      out.array(results.length);
      for (const result of results) writeValue(out, result);
      call.end();
    });
  };
}

/** Writes the reply for the GETs `[first, end)`, unless one of them would have to wait or the values are too large. */
export function mgetNow(batch: Batch, first: number, end: number, out: ReplyWriter): boolean {
  for (let i = first; i < end; i++) if (!batch.mayRead(i)) return false;
  const { size } = out;
  out.array(end - first);
  if (new Values(undefined, out).read(batch, first, end)) return true;
  out.truncate(size);
  return false;
}

class Values implements Listener {
  /** The values either go straight from storage to `#out`, or are buffered on behalf of `#call`. */
  readonly #call: Call | undefined;
  readonly #out: ReplyWriter | undefined;
  readonly #results: Result[];
  #sizeBytes = 0;
  #left = 0;
  #hasFailed = false;
  #then: ((results: Result[] | undefined) => void) | undefined;

  constructor(call: Call | undefined, out?: ReplyWriter) {
    this.#call = call;
    this.#out = out;
    this.#results = new Array<Result>(call === undefined ? 0 : call.args.length - 1);
  }

  /** Returns false if it has already failed. */
  read(batch: Batch, first: number, end: number): boolean {
    let localBytes = 0;
    for (let i = first; i < end && !this.#hasFailed; i++) {
      this.#left++;
      if (batch.isHere(i)) localBytes += batch.valueBytes(i);
      if (localBytes > localBytesMax) this.failed();
      else if (batch.isHere(i)) batch.submit(i, this, i - first);
      else batch.route(i, this, i - first, unordered, true);
    }
    return !this.#hasFailed;
  }

  /** `then` receives undefined if a read has failed. */
  whenRead(then: (results: Result[] | undefined) => void): void {
    this.#then = then;
    if (this.#left > 0) return;
    this.#call!.hold(-this.#sizeBytes);
    then(this.#hasFailed ? undefined : this.#results);
  }

  done(number: number, result: Result): void {
    const sizeBytes = result instanceof Span ? result.length : 0;
    this.#hasFailed ||= this.#sizeBytes + sizeBytes > valuesBytesMax;
    if (this.#out !== undefined) writeValue(this.#out, result);
    else if (!this.#hasFailed) {
      this.#results[number] = detached(result);
      this.#sizeBytes += sizeBytes;
      this.#call!.hold(sizeBytes);
    }
    if (--this.#left === 0 && this.#then !== undefined) this.whenRead(this.#then);
  }

  failed(): void {
    this.#hasFailed = true;
    this.done(0, null);
  }
}

/** MGET of keys that this node can read at once, with the values written straight from storage. */
import { batchOperationsMax } from "../../../engine/keyspace/limits.ts";
import { Code } from "../../../engine/keyspace/operation.ts";
import type { Result } from "../../../engine/results/result.ts";
import type { Batch } from "../../../node/routing/batch.ts";
import type { Handler } from "../../execution/call.ts";
import { writeValue } from "../../execution/write-result.ts";
import type { ReplyWriter } from "../../resp/writer.ts";

const valuesBytesMax = 1024 * 1024;

/** For a request that hasn't joined a request batch, because it is long or for another database. */
export function mgetOr(otherwise: Handler): Handler {
  return (call) => {
    const { args, context, pipeline, out } = call;
    const batch = pipeline?.isIdle === true && args.length <= batchOperationsMax ? context.reads : undefined;
    if (batch === undefined) return otherwise(call);
    for (let i = 1; i < args.length; i++) batch.add(Code.get, args[i]!, 0, args[i]!.length);
    batch.prepare();
    const { size } = out;
    const isWritten = mgetNow(batch, 0, batch.count, out);
    if (batch.end() && isWritten) return call.end();
    if (isWritten) out.truncate(size);
    otherwise(call);
  };
}

/** Writes the reply for the GETs `[first, end)`, unless one of them would have to wait or the values are too large. */
export function mgetNow(batch: Batch, first: number, end: number, out: ReplyWriter): boolean {
  let sizeBytes = 0;
  for (let i = first; i < end; i++) {
    sizeBytes += batch.valueBytes(i);
    if (!batch.mayRead(i) || sizeBytes > valuesBytesMax) return false;
  }
  const { size } = out;
  let left = end - first;
  const done = (_number: number, result: Result): void => {
    writeValue(out, result);
    left--;
  };
  const listener = { done, failed: () => {} };
  out.array(left);
  for (let i = first; i < end; i++) batch.submit(i, listener, 0);
  if (left > 0) out.truncate(size);
  return left === 0;
}

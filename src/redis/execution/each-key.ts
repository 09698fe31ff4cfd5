/**
 * Commands that apply one operation to each of their keys, and whose writes don't depend on their reads: MGET, EXISTS and
 * DEL. Across slots they need only a reservation, which is cheaper than locks and doesn't hold up their connection.
 */
import type { RingcacheError } from "../../base/errors.ts";
import { Code, type CodeOf, type Operation, ofKey, operation } from "../../engine/keyspace/operation.ts";
import { atomicBatchOperationsMax, atomicBatchSizeBytesMax } from "../../engine/operations/execute.ts";
import { detached, type Result } from "../../engine/results/result.ts";
import type { Listener } from "../../node/protocol/answers.ts";
import { Removal, removedIn } from "../../node/routing/removal.ts";
import { Span } from "../../storage/span.ts";
import type { ReplyWriter } from "../resp/writer.ts";
import type { Call, Handler } from "./call.ts";
import { isolated, limitFailure } from "./isolation.ts";
import { fitsOneOperation, keysMax } from "./multi-key.ts";

/** About a millisecond of hashing. */
const keyBytesMax = 256 * 1024;

export interface EachKey {
  readonly code: CodeOf<"get" | "exists" | "delete">;
  /** Writes the reply from the results: a value per key, or counts. */
  readonly reply: (out: ReplyWriter, results: readonly Result[]) => void;
  /** Executes the command if its keys are in one slot, or are locked. */
  readonly otherwise: Handler;
}

export function eachKey({ code, reply, otherwise }: EachKey): Handler {
  const underLocks = isolated(otherwise, code === Code.delete ? "bulk" : "shared");
  return (call) => {
    const { args, pipeline } = call;
    if (call.attempt !== undefined || fitsOneOperation(args)) return otherwise(call);
    if (pipeline === undefined || isLarge(args)) return call.exclusively(underLocks);
    const { service, runtime } = call.context;
    const removal = code === Code.delete ? new Removal(service, runtime, service.sharesWindow) : undefined;
    const operations = operationsOf(call, code);
    const requests = removal === undefined ? operations : operations.map((one) => removal.requestOf(one));
    const task = call.taskOf(underLocks);
    pipeline.executeTogether(
      requests,
      new KeyResults(call, requests.length, reply, removal),
      (ended, error) => {
        removal?.end();
        task(ended, error);
      },
    );
  };
}

/** One per key, because reservations are ordered by slot. Keys that this node only counts or deletes share operations. */
function operationsOf({ args, context: { ring } }: Call, code: EachKey["code"]): Operation[] {
  if (code === Code.get) return args.slice(1).map((key) => ofKey(code, key));
  const groups: Buffer[][] = [];
  const local = new Map<number, Buffer[]>();
  for (const key of args.slice(1)) {
    const partition = ring!.partitionFor(key);
    const group = local.get(partition);
    if (group !== undefined && group.length < keysMax) group.push(key);
    else {
      groups.push([key]);
      if (ring!.serves(partition)) local.set(partition, groups.at(-1)!);
    }
  }
  return groups.map((keys) => operation(code, keys));
}

function isLarge(args: readonly Buffer[]): boolean {
  return (
    args.length > atomicBatchOperationsMax || args.reduce((sum, { length }) => sum + length, 0) > keyBytesMax
  );
}

/** Collects the results, and then ends the call. */
class KeyResults implements Listener {
  readonly #call: Call;
  readonly #reply: EachKey["reply"];
  readonly #removal: Removal | undefined;
  readonly #results: Result[];
  #left: number;
  #sizeBytes = 0;
  #error: RingcacheError | undefined;

  constructor(call: Call, count: number, reply: EachKey["reply"], removal: Removal | undefined) {
    this.#call = call;
    this.#reply = reply;
    this.#removal = removal;
    this.#left = count;
    this.#results = new Array<Result>(this.#left);
  }

  done(number: number, result: Result): void {
    const call = this.#call;
    const sizeBytes = result instanceof Span ? result.length : 0;
    // A reservation limits the size of the values, but earlier commands of the same one may have enlarged them.
    if (this.#sizeBytes + sizeBytes > atomicBatchSizeBytesMax)
      this.#error ??= limitFailure(`the reply is limited to ${atomicBatchSizeBytesMax} bytes`);
    if (this.#error === undefined) {
      this.#results[number] = this.#removal === undefined ? detached(result) : removedIn(result);
      this.#sizeBytes += sizeBytes;
      call.hold(sizeBytes);
    }
    if (--this.#left > 0) return;
    this.#removal?.end();
    call.hold(-this.#sizeBytes);
    if (this.#error !== undefined) call.fail(this.#error);
    else {
      this.#reply(call.out, this.#results);
      call.end();
    }
  }

  failed(number: number, error: RingcacheError): void {
    this.#error ??= error;
    this.done(number, null);
  }
}

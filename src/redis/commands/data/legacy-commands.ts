/** For release 0.1.0, which has only strings and fewer operations: other ways to execute some commands. */
import { fromNow } from "../../../engine/keyspace/expiry.ts";
import { Code, type Operation, ofKey, operation, setOf } from "../../../engine/keyspace/operation.ts";
import { isFailure, type Result } from "../../../engine/keyspace/result.ts";
import { encodingOfValue } from "../../../engine/operations/types/scan-members.ts";
import { SetFlag } from "../../../engine/operations/types/strings.ts";
import { cursorEnd } from "../../../storage/key-index.ts";
import { Span } from "../../../storage/span.ts";
import { forEachKey } from "../../execution/operation-list.ts";
import type { Plan } from "../../execution/plan.ts";
import { planOfOne } from "../../execution/reply-plan.ts";
import { writeResult } from "../../execution/write-result.ts";

/** RENAME and COPY across partitions. */
export const stringTransfer = {
  read: [Code.get, Code.expiry],
  write([value, ttlMs]: readonly Result[], to: Buffer, onlyIfNew: boolean) {
    if (value === null) return undefined;
    const expiry = Number(ttlMs) > 0 ? fromNow(Number(ttlMs)) : 0;
    return setOf(to, Buffer.from((value as Span).buffer), expiry, onlyIfNew ? SetFlag.ifAbsent : 0);
  },
  wasWritten: (result: Result) => result !== null,
};

/** OBJECT ENCODING. */
export function planStringEncoding(key: Buffer): Plan {
  return planOfOne(ofKey(Code.get, key), (out, result) => {
    if (result instanceof Span) out.text(encodingOfValue(result));
    else out.null();
  });
}

/** MSET. */
export function planSetPerKey(args: readonly Buffer[]): Plan {
  return {
    operations: forEachKey(args, setOf, 2),
    reply: (out, results) => {
      const failed = results.find(isFailure);
      if (failed === undefined) out.ok();
      else writeResult(out, failed);
    },
  };
}

type AskPartition = (page: Operation, next: (result: Result) => void) => void;

/** FLUSHALL and FLUSHDB in one partition. */
export function flushByPages(ask: AskPartition, entriesPerPage: number, done: () => void): void {
  const from = (cursor: number): void =>
    ask(operation(Code.flush, [], { cursor, count: entriesPerPage }), (next) =>
      (next as number) < cursorEnd ? from(next as number) : done(),
    );
  from(0);
}

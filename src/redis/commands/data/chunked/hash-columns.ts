/** HKEYS and HVALS of a hash that is too large for one reply, although its names or its values are not. */
import { type Column, columnOf } from "../../../../engine/keyspace/hash-columns.ts";
import { noBytes } from "../../../../engine/keyspace/limits.ts";
import { Code, operation } from "../../../../engine/keyspace/operation.ts";
import { answerBytesMax, answerMembersMax, tooMany } from "../../../../engine/keyspace/packed.ts";
import { memberPageTuple } from "../../../../engine/results/tuples.ts";
import { Type } from "../../../../storage/extension.ts";
import type { Span } from "../../../../storage/span.ts";
import { ask } from "../../../execution/steps.ts";
import type { Chunking } from "./chunked.ts";
import { countMembers, joinPages, pageMembers } from "./pages.ts";

export function hashColumn(column: Column): Chunking {
  return {
    isNeeded: () => "maybe",
    *execute({ keys }) {
      const key = keys[0]!.buffer;
      const count = yield* ask(countMembers({ key, type: Type.hash }));
      if (count > answerMembersMax) return tooMany;
      const pages: Span[] = [];
      // The empty column takes a byte for each field.
      let leftBytes = answerBytesMax + count;
      for (let cursor = 0; ;) {
        const scan = operation(Code.scanMembers, [key], {
          flags: Type.hash,
          cursor,
          count: pageMembers,
          pattern: noBytes,
          column: Buffer.from(column),
        });
        const { cursor: next, members: fields } = memberPageTuple.decode(yield* ask(scan));
        const page = columnOf(fields, column);
        leftBytes -= page.length;
        if (leftBytes < 0) return tooMany;
        yield { holdBytes: page.length };
        pages.push(page);
        if (next === 0) return joinPages(pages);
        cursor = next;
      }
    },
  };
}

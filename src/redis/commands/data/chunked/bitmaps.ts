/**
 * Chunked forms of the operations that scan bitmaps. Only BITOP writes, and it stores its result in a single
 * operation.
 */

import type { OperationOf } from "../../../../engine/keyspace/operation.ts";
import {
  Code,
  type CodeOf,
  type Operation,
  ofKey,
  operation,
  setOf,
} from "../../../../engine/keyspace/operation.ts";
import { BitCombination } from "../../../../engine/operations/bitmaps/bit-logic.ts";
import {
  BitFlag,
  type BitRange,
  bitRangeOf,
  notFound,
  scannedBytesMax,
} from "../../../../engine/operations/bitmaps/bit-ranges.ts";
import type { Result } from "../../../../engine/results/result.ts";
import { ask, askEach, type Steps } from "../../../execution/steps.ts";
import type { Chunking } from "./chunked.ts";

function* partsOf(scan: Operation, [first, end]: BitRange): Generator<OperationOf<"countBits" | "findBit">> {
  const flags = scan.flags | BitFlag.inBits | BitFlag.hasEnd;
  const code = scan.code as CodeOf<"countBits" | "findBit">;
  for (let from = first; from < end; from += 8 * scannedBytesMax)
    yield operation(code, scan.keys, {
      flags,
      first: from,
      last: Math.min(from + 8 * scannedBytesMax, end) - 1,
    });
}

/** The range if it needs several operations. The value may have changed since the first attempt. */
function* longRangeOf(scan: Operation): Steps<BitRange | undefined> {
  const range = bitRangeOf(yield* ask(ofKey(Code.length, scan.keys[0]!.buffer)), scan);
  return range[1] - range[0] > 8 * scannedBytesMax ? range : undefined;
}

/** BITCOUNT. */
export const bitCounts: Chunking = {
  isNeeded: () => "maybe",
  *execute(scan) {
    const range = yield* longRangeOf(scan);
    if (range === undefined) return yield scan;
    let count = 0;
    for (const part of partsOf(scan, range)) count += yield* ask(part);
    return count;
  },
};

/** BITPOS. */
export const bitSearches: Chunking = {
  isNeeded: () => "maybe",
  *execute(scan) {
    const range = yield* longRangeOf(scan);
    if (range === undefined) return yield scan;
    for (const part of partsOf(scan, range)) {
      const offset = yield* ask(part);
      if (offset >= 0) return offset;
    }
    return notFound(range, scan);
  },
};

/** BITOP, also across partitions. */
export function* combineBitmaps({ keys: [to, ...sources], flags }: Operation): Steps<Result> {
  const lengths: number[] = [];
  const measures = sources.map(({ buffer }) => ofKey(Code.length, buffer));
  yield* askEach(measures, 1, (length) => lengths.push(length));
  const longest = lengths.reduce((a, b) => Math.max(a, b));
  yield { holdBytes: longest };
  const combination = new BitCombination(flags, lengths);
  for (let first = 0; first < longest; first += scannedBytesMax) {
    const range = { first, last: first + scannedBytesMax - 1 };
    const reads = sources
      .filter((_, i) => lengths[i]! > first)
      .map((key) => operation(Code.getRange, [key], range));
    const partBytes = Math.min(longest - first, scannedBytesMax);
    yield* askEach(reads, partBytes, ({ buffer }) => combination.add(buffer, first));
  }
  const { result } = combination;
  yield* ask<Result>(result.length === 0 ? ofKey(Code.delete, to!.buffer) : setOf(to!.buffer, result));
  return result.length;
}

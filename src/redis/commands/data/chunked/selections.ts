/** Chunked forms of the operations that select members by count or range. */
import { At } from "../../../../engine/arguments/fields.ts";
import { columnOf } from "../../../../engine/keyspace/hash-columns.ts";
import type { OperationOf } from "../../../../engine/keyspace/operation.ts";
import { Code, type CodeOf, type Operation, operation } from "../../../../engine/keyspace/operation.ts";
import { answerMembersMax, countOf, PackedCursor, tooMany } from "../../../../engine/keyspace/packed.ts";
import { touchedMax } from "../../../../engine/operations/types/large.ts";
import { drawnMax } from "../../../../engine/operations/types/random-members.ts";
import { packedIn, RangeFlag, ranksIn } from "../../../../engine/operations/types/sorted-ranges.ts";
import type { Failure } from "../../../../engine/results/result.ts";
import { isOverLimit, type Result } from "../../../../engine/results/result.ts";
import type { PoppedTuple } from "../../../../engine/results/tuples.ts";
import { poppedTuple } from "../../../../engine/results/tuples.ts";
import { Type } from "../../../../storage/extension.ts";
import { Span, spanOf } from "../../../../storage/span.ts";
import type { Call } from "../../../execution/call.ts";
import { ask, ChunkWriter, checked, run, type Steps } from "../../../execution/steps.ts";
import type { Chunking } from "./chunked.ts";
import { countMembers, eachPage, joinPages, Pager, pagesOf } from "./pages.ts";
import { storePages } from "./replacement.ts";

function sizeOf({ keys }: Operation, type: number): Steps<number> {
  return ask(countMembers({ key: keys[0]!.buffer, type }));
}

/** Gets `total` members in several parts. */
function* collect(
  total: number,
  attempt: (count: number, offset: number) => Steps<Span | number | Failure>,
): Steps<Span[]> {
  const parts: Span[] = [];
  for (const pager = new Pager(total); !pager.isDone;) {
    const members = packedIn(yield* pager.next((count) => attempt(count, pager.offset)));
    yield { holdBytes: members.length };
    parts.push(members);
  }
  return parts;
}

/** SPOP. */
export const setPops: Chunking = {
  isNeeded: ({ numbers }) => numbers[At.setPop.count]! > touchedMax,
  *execute(pop, { context: { runtime } }) {
    const total = Math.min(pop.numbers[At.setPop.count]!, yield* sizeOf(pop, Type.set));
    if (total > answerMembersMax) return tooMany;
    const writer = new ChunkWriter();
    return joinPages(
      yield* collect(total, (count) =>
        writer.write(operation(Code.setPop, pop.keys, { count, seed: runtime.random() })),
      ),
    );
  },
};

/** Drops the values of HRANDFIELD without WITHVALUES. */
function sentPartOf(members: Span, type: number, { args }: Call): Span {
  return type === Type.hash && args.length < 4 ? columnOf(members, "name") : members;
}

/** SRANDMEMBER, HRANDFIELD and ZRANDMEMBER. */
export const samples: Chunking = {
  isNeeded: ({ numbers, flags }) => {
    const count = Math.abs(numbers[At.randomMembers.count]!);
    return count > drawnMax || (flags === Type.hash && count > 1 && "maybe");
  },
  *execute(draw, call) {
    const size = yield* sizeOf(draw, draw.flags);
    if (size === 0) return new Span();
    const wanted = Math.min(draw.numbers[At.randomMembers.count]!, size);
    if (Math.abs(wanted) > answerMembersMax) return tooMany;
    if (wanted > 0) return yield* distinctSample(call, draw, wanted, size);
    const parts = yield* collect(-wanted, function* (count) {
      const seed = call.context.runtime.random();
      const drawn = yield* run(
        operation(Code.randomMembers, draw.keys, { flags: draw.flags, count: -count, seed }),
      );
      return drawn instanceof Span ? sentPartOf(drawn, draw.flags, call) : drawn;
    });
    return joinPages(parts);
  },
};

/** Selection sampling (Knuth, TAOCP 3.4.2, Algorithm S). */
function* distinctSample(
  call: Call,
  { keys, flags: type }: Operation,
  count: number,
  size: number,
): Steps<Span> {
  const parts: Span[] = [];
  let [wanted, unseen] = [count, size];
  yield* eachPage({ key: keys[0]!.buffer, type }, size, function* (page) {
    const chosen: Uint8Array[] = [];
    for (const all = new PackedCursor(type, page); all.next(); unseen--) {
      if (call.context.runtime.random() * unseen >= wanted) continue;
      chosen.push(all.bytes.subarray(all.from, all.end));
      wanted--;
    }
    parts.push(sentPartOf(spanOf(Buffer.concat(chosen)), type, call));
    yield { holdBytes: parts.at(-1)!.length };
  });
  return joinPages(parts);
}

/** LREM. */
export const listRemovals: Chunking = {
  isNeeded: ({ numbers }) => {
    const count = numbers[At.listRemove.count]!;
    return (count === 0 || Math.abs(count) > touchedMax) && "maybe";
  },
  *execute(remove) {
    const given = remove.numbers[At.listRemove.count]!;
    const total = Math.abs(given) || Number.POSITIVE_INFINITY;
    const writer = new ChunkWriter();
    // Each chunk searches from the list's end again, so chunks are as large as the owner accepts.
    for (let removed = 0, countMax = 64 * touchedMax; ;) {
      const count = Math.min(total - removed, countMax);
      const element = remove.values[At.listRemove.element]!;
      const result = yield* writer.write(
        operation(Code.listRemove, remove.keys, { count: given < 0 ? -count : count, element }),
      );
      if (isOverLimit(result) && count > touchedMax) {
        countMax /= 4;
        continue;
      }
      const found = yield* checked(result);
      removed += found;
      if (found < count || removed === total) return removed;
    }
  },
};

interface Range {
  readonly total: number;
  /** The operation for `count` of its members, after skipping `offset` in its direction. */
  part(count: number, offset: number): OperationOf<"sortedRange" | "sortedTake">;
}

function* rangeOf(range: Operation): Steps<Range> {
  const { keys, flags, numbers, values } = range;
  const code = range.code as CodeOf<"sortedRange" | "sortedTake">;
  const at = At.sortedRange;
  if ((flags & (RangeFlag.byScore | RangeFlag.byName)) === 0) {
    // Negative ranks would move as members are removed.
    const [first, end] = ranksIn(numbers[at.min]!, numbers[at.max]!, yield* sizeOf(range, Type.sortedSet));
    return {
      total: Math.max(end - first, 0),
      part: (count, offset) =>
        operation(code, keys, { flags, min: first + offset, max: first + offset + count - 1 }),
    };
  }
  const skipped = numbers[at.offset]!;
  return {
    total: Number(yield* ask({ ...range, code: Code.sortedRange, flags: flags | RangeFlag.count })),
    part: (count, offset) => ({
      code,
      keys,
      flags,
      values,
      numbers: numbers.with(at.offset, skipped + offset).with(at.count, count),
    }),
  };
}

function ascending(parts: Span[], { flags }: Operation): Span[] {
  return (flags & RangeFlag.reverse) === 0 ? parts : parts.reverse();
}

/** ZREMRANGEBYRANK, ZREMRANGEBYSCORE and ZREMRANGEBYLEX. */
export const rangeRemovals: Chunking = {
  isNeeded: () => "maybe",
  *execute(remove) {
    const { total, part } = yield* rangeOf(remove);
    const writer = new ChunkWriter();
    let removed = 0;
    for (const pager = new Pager(total); !pager.isDone;) {
      removed += Number(yield* pager.next((count) => writer.write(part(count, 0))));
    }
    return removed;
  },
};

/** ZPOPMIN and ZPOPMAX. */
export const sortedPops: Chunking = {
  isNeeded: ({ numbers }) => numbers[At.sortedTake.max]! >= touchedMax,
  execute: takeRange,
};

function* takeRange(take: Operation): Steps<Span | Failure> {
  const { total, part } = yield* rangeOf(take);
  if (total > answerMembersMax) return tooMany;
  const writer = new ChunkWriter();
  return joinPages(ascending(yield* collect(total, (count) => writer.write(part(count, 0))), take));
}

/** ZMPOP, on one key that exists. */
export function* popSorted({ keys, flags, numbers }: Operation): Steps<PoppedTuple> {
  const max = numbers[At.sortedPop.count]! - 1;
  const pop = operation(Code.sortedTake, [keys[0]!.buffer], { flags, min: 0, max });
  return poppedTuple.encode({ keyIndex: 0, members: yield* checked(yield* takeRange(pop)) });
}

/** ZRANGESTORE. It reads the whole range first, because the destination may be the source. */
export function* storeRange(store: Operation): Steps<Result> {
  const type = Type.sortedSet;
  const read = { ...store, code: Code.sortedRange, keys: store.keys.slice(1) };
  const parts = yield* readRange(read);
  let count = 0;
  function* pages(): Generator<Span> {
    for (const members of parts) {
      count += countOf(type, members);
      yield* pagesOf(type, members);
    }
  }
  yield* storePages({ key: store.keys[0]!.buffer, type, notification: "zrangestore" }, pages());
  return count;
}

function* readRange(read: Operation): Steps<Span[]> {
  const { total, part } = yield* rangeOf(read);
  const parts = yield* collect(total, (count, offset) => run(part(count, offset)));
  return ascending(parts, read);
}

/** Reads whole collections, page by page. A page is a sequence of packed members that one operation can handle. */
import { noBytes } from "../../../../engine/keyspace/limits.ts";
import type { OperationOf } from "../../../../engine/keyspace/operation.ts";
import { Code, operation } from "../../../../engine/keyspace/operation.ts";
import { PackedCursor } from "../../../../engine/keyspace/packed.ts";
import { byRankOf } from "../../../../engine/operations/types/lists.ts";
import type { Failure } from "../../../../engine/results/result.ts";
import { isOverLimit, type Result } from "../../../../engine/results/result.ts";
import { memberPageTuple } from "../../../../engine/results/tuples.ts";
import { Type } from "../../../../storage/extension.ts";
import { Span, spanOf } from "../../../../storage/span.ts";
import { ask, checked, run, type Steps } from "../../../execution/steps.ts";

/** Up to about 10 ms of work at the owner. A larger member gets a page of its own. */
export const pageMembers = 1_024;
export const pageBytes: number = 256 * 1024;

export interface Collection {
  readonly key: Buffer;
  readonly type: number;
}

export function countMembers({ key, type }: Collection): OperationOf<"countMembers"> {
  return operation(Code.countMembers, [key], { flags: type });
}

export function* pagesOf(type: number, members: Span): Generator<Span> {
  const all = new PackedCursor(type, members);
  let [from, count] = [members.from, 0];
  for (; all.next(); count++) {
    if (count === 0 || (count < pageMembers && all.end - from <= pageBytes)) continue;
    yield new Span().of(members.bytes, from, all.from);
    from = all.from;
    count = 0;
  }
  if (count > 0) yield new Span().of(members.bytes, from, members.to);
}

/** Chooses how many members to request when only the owner knows their sizes. */
export class Pager {
  /** Members requested so far. */
  offset = 0;
  readonly #total: number;
  #count = pageMembers;

  constructor(total: number) {
    this.#total = total;
  }

  get isDone(): boolean {
    return this.offset >= this.#total;
  }

  /** Retries with fewer members while the attempt exceeds a limit. */
  *next<R extends Result>(attempt: (count: number) => Steps<R | Failure>): Steps<R> {
    for (;;) {
      const count = Math.min(this.#count, this.#total - this.offset);
      const result = yield* attempt(count);
      if (isOverLimit(result) && count > 1) this.#count = Math.ceil(count / 8);
      else {
        this.offset += count;
        const fitting = result instanceof Span ? Math.ceil((count * pageBytes) / result.length) : 2 * count;
        this.#count = Math.min(fitting, pageMembers);
        return yield* checked(result);
      }
    }
  }
}

/** Returning false ends the iteration. */
export type Visit = (page: Span) => Steps<unknown>;

/** Visits lists and sorted sets in order. Requires the source's lock. */
export function* eachPage(source: Collection, count: number, visit: Visit): Steps {
  const { key, type } = source;
  function* visitAll(members: Span): Steps<boolean> {
    for (const page of pagesOf(type, members)) if ((yield* visit(page)) === false) return false;
    return true;
  }
  if (count === 0) return;
  if (type === Type.list || type === Type.sortedSet) {
    for (const pager = new Pager(count); !pager.isDone;) {
      const members = yield* pager.next((wanted) =>
        run(byRankOf(key, type, pager.offset, pager.offset + wanted - 1)),
      );
      if (!(yield* visitAll(members))) return;
    }
  } else {
    for (let cursor = 0; ;) {
      const scan = operation(Code.scanMembers, [key], {
        flags: type,
        cursor,
        count: pageMembers / 2,
        pattern: noBytes,
      });
      const { cursor: next, members } = memberPageTuple.decode(yield* ask(scan));
      if (!(yield* visitAll(members)) || next === 0) return;
      cursor = next;
    }
  }
}

export function joinPages(pages: readonly Span[]): Span {
  return spanOf(Buffer.concat(pages.map(({ buffer }) => buffer)));
}

export interface Destination extends Collection {
  readonly notification: string;
  /** See `engine/keyspace/expiry.ts`. */
  readonly expiry?: number;
}

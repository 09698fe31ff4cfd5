/**
 * For releases before 0.3.0, which have no slot locks: copies a large collection page by page. The
 * pages are written to a temporary key in the destination's partition, which atomically replaces the
 * destination when it is complete.
 */

import type { RingcacheError } from "../../../base/errors.ts";
import { fromNow } from "../../../engine/keyspace/expiry.ts";
import { noBytes } from "../../../engine/keyspace/limits.ts";
import { Code, type Operation, ofKey, operation } from "../../../engine/keyspace/operation.ts";
import { isFailure, type Result } from "../../../engine/keyspace/result.ts";
import { onlyIfNew } from "../../../engine/operations/types/keys.ts";
import { additionOf } from "../../../engine/operations/types/staging.ts";
import { Type } from "../../../storage/extension.ts";
import { type Span, spanOf } from "../../../storage/span.ts";
import type { Call } from "../../execution/call.ts";
import { executeAtomicBatch } from "../../execution/multi-key.ts";
import { pageBytes, pageMembers, pagesOf } from "./chunked/pages.ts";

/** If this node dies, the partial copy expires after this time. */
const temporaryTtlMs = 60_000;
const hasChanged = "TRYAGAIN the collection changed while being copied";

export interface LargeSource {
  readonly key: Buffer;
  readonly type: number;
  /** The source's version, in the form that `guard` compares. */
  readonly versions: readonly number[];
  /** The remaining TTL in milliseconds; 0 for no expiry. */
  readonly lifeMs: number;
}

/**
 * The outcome is true on success, false if the destination already existed, or else an error message or a
 * partition's error.
 */
export type Copied = (outcome: boolean | string | RingcacheError) => void;

export class LargeCopy {
  readonly #call: Call;
  readonly #from: LargeSource;
  readonly #to: Buffer;
  readonly #isNew: boolean;
  readonly #ended: Copied;
  readonly #temporaryKey: Buffer;
  /** An index for a list, otherwise a `scanMembers` cursor. */
  #cursor = 0;
  #count = 0;
  #listPage = pageMembers;

  /** `isNew`: copy only if `to` doesn't exist. */
  constructor(call: Call, from: LargeSource, to: Buffer, isNew: boolean, ended: Copied) {
    this.#call = call;
    this.#from = from;
    this.#to = to;
    this.#isNew = isNew;
    this.#ended = ended;
    this.#temporaryKey = temporaryKeyFor(call, to);
  }

  begin(): void {
    const { key, type } = this.#from;
    const asked = [operation(Code.countMembers, [key], { flags: type }), ofKey(Code.inspect, key)];
    this.#read(asked, ([count, inspected]) => {
      this.#count = count as number;
      const [sizeBytes] = inspected as readonly [number];
      this.#listPage = Math.max(Math.min(Math.floor((pageBytes / sizeBytes) * this.#count), pageMembers), 1);
      this.#next();
    });
  }

  #next(): void {
    const { key, type } = this.#from;
    if (type === Type.list) {
      const last = this.#cursor + this.#listPage - 1;
      this.#read([operation(Code.listRange, [key], { first: this.#cursor, last })], ([members]) => {
        this.#cursor += this.#listPage;
        this.#store(members as Span, this.#cursor >= this.#count);
      });
      return;
    }
    const scan = operation(Code.scanMembers, [key], {
      flags: type,
      cursor: this.#cursor,
      count: pageMembers,
      pattern: noBytes,
    });
    this.#read([scan], ([page]) => {
      const [next, members] = page as readonly [number, Span];
      this.#cursor = next;
      this.#store(members, next === 0);
    });
  }

  /** Reads from the source, and fails the copy if the source has changed since it began. */
  #read(operations: readonly Operation[], then: (results: readonly Result[]) => void): void {
    const { key, versions } = this.#from;
    const isSame = operation(Code.guard, [key], { versions });
    this.#run([isSame, ...operations], ([same, ...results]) => {
      if (same === 1) then(results);
      else this.#fail(hasChanged);
    });
  }

  #run(operations: readonly Operation[], then: (results: readonly Result[]) => void): void {
    executeAtomicBatch(this.#call, operations, (error, results) => {
      const failed = results.find(isFailure);
      if (error !== undefined) this.#fail(error);
      else if (failed !== undefined) this.#fail(failed.failure);
      else then(results);
    });
  }

  #store(members: Span, isLast: boolean): void {
    const { type } = this.#from;
    const pages = pagesOf(type, spanOf(Buffer.from(members.buffer)));
    const operations = Array.from(pages, (page) => additionOf(this.#temporaryKey, type, page));
    const next = (i: number): void => {
      const add = operations[i];
      if (add === undefined) {
        if (isLast) this.#finish();
        else this.#next();
        return;
      }
      const expire = operation(Code.expire, [this.#temporaryKey], { expiry: fromNow(temporaryTtlMs) });
      this.#run([add, expire], () => this.#call.work(() => next(i + 1)));
    };
    next(0);
  }

  #finish(): void {
    const { type, lifeMs } = this.#from;
    const [temporaryKey, to] = [this.#temporaryKey, this.#to];
    const asked = [
      ofKey(Code.version, temporaryKey),
      operation(Code.countMembers, [temporaryKey], { flags: type }),
    ];
    this.#run(asked, ([versions, count]) => {
      // The temporary key may have been evicted, or modified by a client.
      if (count !== this.#count) {
        this.#fail(hasChanged);
        return;
      }
      const take = [
        operation(Code.guard, [temporaryKey], { versions: versions as readonly number[] }),
        operation(Code.expire, [temporaryKey], { expiry: lifeMs === 0 ? 0 : fromNow(lifeMs) }),
        operation(Code.rename, [temporaryKey, to], { flags: this.#isNew ? onlyIfNew : 0 }),
        ofKey(Code.delete, temporaryKey),
      ];
      this.#run(take, ([same, , renamed]) => {
        if (same === 1) this.#ended(renamed !== 0);
        else this.#fail(hasChanged);
      });
    });
  }

  #fail(why: string | RingcacheError): void {
    executeAtomicBatch(this.#call, [ofKey(Code.delete, this.#temporaryKey)], () => this.#ended(why));
  }
}

/** A random temporary key in the same partition as `to`. */
function temporaryKeyFor({ context: { ring, runtime } }: Call, to: Buffer): Buffer {
  const name = `ringcache:copy:${Math.floor(runtime.random() * 2 ** 48).toString(16)}`;
  for (let i = 0; ; i++) {
    const key = Buffer.from(`${name}:${i}`);
    if (ring!.partitionFor(key) === ring!.partitionFor(to)) return key;
  }
}

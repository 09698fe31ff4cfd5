/** Distinct names with scores. It has no object per member and never rehashes, so a million members cause no long pause. */
import type { Runtime } from "../../../../base/runtime.ts";
import { compareNames } from "../../../../engine/keyspace/names.ts";
import { Edit } from "../../../../engine/keyspace/packed.ts";
import { Type } from "../../../../storage/extension.ts";
import { type HashSeed, hashOf } from "../../../../storage/hash.ts";
import { Span, spanEquals, spanOf } from "../../../../storage/span.ts";
import type { Steps } from "../../../execution/steps.ts";
import { pageBytes, pageMembers, pagesOf } from "./pages.ts";

/** Memory overhead per member, excluding its name. */
const overheadBytes = 32;
const bucketsMax = 2 ** 20;
const comparisonsPerChunk = 8_192;

/** Members are numbered in the order in which they were added. */
export class MemberTable {
  readonly scores: number[] = [];
  readonly #names = new Edit();
  readonly #offsets: number[] = [0];
  /** Hash chains of member numbers; -1 ends one. */
  readonly #buckets: Int32Array;
  readonly #next: number[] = [];
  readonly #seed: HashSeed;
  #order: Uint32Array | undefined;
  #heldBytes = 0;

  constructor(expectedCount: number, runtime: Pick<Runtime, "random">) {
    this.#buckets = new Int32Array(Math.min(expectedCount + 1, bucketsMax)).fill(-1);
    this.#seed = { low: (runtime.random() * 2 ** 32) | 0, high: (runtime.random() * 2 ** 32) | 0 };
  }

  get count(): number {
    return this.scores.length;
  }

  /** -1 if it is missing. */
  indexOf(name: Span): number {
    const offsets = this.#offsets;
    let i = this.#buckets[this.#bucketOf(name)]!;
    while (i >= 0 && !spanEquals(name, this.#names.bytes, offsets[i]!, offsets[i + 1]!)) i = this.#next[i]!;
    return i;
  }

  /** The name must be new. */
  add(name: Span, score: number): void {
    const bucket = this.#bucketOf(name);
    this.#next.push(this.#buckets[bucket]!);
    this.#buckets[bucket] = this.count;
    this.#names.put(name.bytes, name.from, name.to);
    this.#offsets.push(this.#names.size);
    this.scores.push(score);
  }

  /** Counts what was added since the last call towards the command's memory. */
  *account(): Steps {
    const holdBytes = this.#names.size + overheadBytes * this.count - this.#heldBytes;
    this.#heldBytes += holdBytes;
    yield { holdBytes };
  }

  /** Orders {@link pages} by score and name. A bottom-up merge sort, because the built-in sort can't pause. */
  *sort(): Steps {
    const { count, scores } = this;
    const [one, other] = [new Span(), new Span()];
    const isBefore = (a: number, b: number): boolean =>
      (scores[a]! - scores[b]! || compareNames(this.#name(a, one), this.#name(b, other))) < 0;
    let from = new Uint32Array(count).map((_, i) => i);
    let to = new Uint32Array(count);
    for (let width = 1; width < count; width *= 2) {
      for (let at = 0; at < count;) {
        const middle = Math.min(at + width, count);
        const end = Math.min(middle + width, count);
        for (let left = at, right = middle; at < end; at++) {
          const isLeft = right === end || (left < middle && isBefore(from[left]!, from[right]!));
          to[at] = from[isLeft ? left++ : right++]!;
          if (at % comparisonsPerChunk === 0) yield;
        }
      }
      [from, to] = [to, from];
    }
    this.#order = from;
  }

  /** Packed as a set or a sorted set. */
  *pages(type: number): Generator<Span> {
    const [page, name] = [new Edit(), new Span()];
    for (let at = 0; at < this.count;) {
      page.size = 0;
      for (const end = Math.min(at + pageMembers, this.count); at < end && page.size < pageBytes; at++) {
        const i = this.#order?.[at] ?? at;
        if (type === Type.sortedSet) page.putScore(this.scores[i]!);
        page.putText(this.#name(i, name));
      }
      yield* pagesOf(type, spanOf(Buffer.from(page.bytes.subarray(0, page.size))));
    }
  }

  #name(i: number, into: Span): Span {
    return into.of(this.#names.bytes, this.#offsets[i]!, this.#offsets[i + 1]!);
  }

  #bucketOf({ bytes, from, to }: Span): number {
    return (hashOf(bytes, from, to, this.#seed) >>> 0) % this.#buckets.length;
  }
}

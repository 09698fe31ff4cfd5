/** What one other node has announced: its subscriber counts, and how far its batches have been received. */
import { type Batch, BatchFlag } from "./batch.ts";
import type { PatternMatcher } from "./pattern-matcher.ts";
import { kinds, parseTopicKey } from "./topics.ts";

export class RemoteNode {
  readonly channels = new Map<string, number>();
  readonly patterns = new Map<string, number>();
  readonly shards = new Map<string, number>();
  /** How much of its snapshot has arrived. */
  snapshot: "none" | "partial" | "complete" = "none";
  readonly #matcher: PatternMatcher;
  #isOverflowed = false;
  #sequence = 0;

  constructor(matcher: PatternMatcher) {
    this.#matcher = matcher;
  }

  /** Whether the remote node may have subscriptions that this node doesn't know of. */
  get wantsEverything(): boolean {
    return this.snapshot !== "complete" || this.#isOverflowed;
  }

  /** Returns false for a batch that was received before. */
  apply({ flags, sequence, counts }: Batch): boolean {
    if (sequence <= this.#sequence) return false;
    this.#sequence = sequence;
    this.#isOverflowed = (flags & BatchFlag.overflowed) !== 0;
    const beginsSnapshot = (flags & BatchFlag.snapshot) !== 0;
    if (beginsSnapshot) this.clear();
    else if (this.snapshot === "none") return true;
    this.snapshot = (flags & BatchFlag.incomplete) === 0 ? "complete" : "partial";
    for (const [key, subscribers] of counts) {
      const [kind, name] = parseTopicKey(key);
      if (subscribers > 0) this[kind].set(name, subscribers);
      else this[kind].delete(name);
    }
    return true;
  }

  clear(): void {
    for (const kind of kinds) this[kind].clear();
  }

  /** Returns how many deliveries a message causes there. Yields after each pattern, so that the caller can pause. */
  *receivers(channel: Buffer, name: string, isShard: boolean): Generator<undefined, number> {
    if (isShard) return this.shards.get(name) ?? 0;
    let count = this.channels.get(name) ?? 0;
    for (const [pattern, subscribers] of this.patterns) {
      if (this.#matcher.matches(pattern, channel)) count += subscribers;
      yield;
    }
    return count;
  }
}

/**
 * Reclaims the memory of dead records by copying live ones, a few at a time, out of the segments with the
 * most dead bytes. The allowed dead fraction bounds both the memory overhead and how often a byte is copied.
 * This is the greedy policy in Rosenblum and Ousterhout, "The design and implementation of a log-structured
 * file system" (1992).
 */
import type { Entries } from "./entries.ts";
import { Mark, recordBytesAt } from "./record.ts";
import { type LogQueue, logQueues, Queue, type Segment } from "./segments.ts";

/** Compaction starts when 1/`deadParts` of all bytes are dead, or sooner under memory pressure. */
const deadParts = 6;
const deadPartsIfShort = 16;

/** The number of segments sampled to choose a victim. */
const comparedMax = 128;

export class Compactor {
  readonly #entries: Entries;
  #victim: Segment | undefined;
  #at = 0;
  /**
   * By queue, the segment that receives live records. It is inserted next to the victim, so the queue stays
   * in age order.
   */
  readonly #targets: (Segment | undefined)[] = [];
  #sampleCursor = 0;

  constructor(entries: Entries) {
    this.#entries = entries;
  }

  /** Visits up to `limit` records if compaction is needed. Returns how many it visited. */
  step(limit: number): number {
    let visited = 0;
    while (visited < limit) {
      const victim = this.#victim ?? this.#choose();
      if (victim === undefined) break;
      if (victim.queue === Queue.free || this.#at >= victim.usedBytes) {
        this.#victim = undefined;
        continue;
      }
      visited++;
      const { bytes } = victim;
      const at = this.#at;
      const sizeBytes = recordBytesAt(bytes, at);
      this.#at += sizeBytes;
      if ((bytes[at]! & Mark.dead) !== 0) continue;
      const { segments } = this.#entries;
      const queue = victim.queue as LogQueue;
      const target = this.#target(victim, queue, sizeBytes);
      this.#entries.move(segments.refAt(victim.number, at), queue, bytes[at]! & Mark.frequency, target);
    }
    return visited;
  }

  #target(victim: Segment, queue: LogQueue, sizeBytes: number): Segment {
    const { segments } = this.#entries;
    const target = this.#targets[queue];
    if (target?.queue === queue && target.usedBytes + sizeBytes <= target.bytes.length) return target;
    const opened = segments.openBefore(victim, Math.max(sizeBytes, segments.sizeBytesFor(queue)));
    this.#targets[queue] = opened;
    return opened;
  }

  /** Picks the sampled segment with the largest dead fraction, if the store has too many dead bytes. */
  #choose(): Segment | undefined {
    const { segments, memory } = this.#entries;
    const parts = memory.isShort ? deadPartsIfShort : deadParts;
    let deadBytes = 0;
    let usedBytes = 0;
    for (const queue of logQueues) {
      const list = segments.list(queue);
      deadBytes += list.deadBytes;
      usedBytes += list.usedBytes;
    }
    if (deadBytes * parts < usedBytes) return undefined;
    let most = 0;
    let victim: Segment | undefined;
    for (let i = Math.min(comparedMax, segments.count); i > 0; i--) {
      this.#sampleCursor = (this.#sampleCursor + 1) % segments.count;
      const segment = segments.at(this.#sampleCursor);
      if (segment === undefined || segment.queue === Queue.own) continue;
      const queue = segment.queue as LogQueue;
      // The youngest are still being written to.
      if (segment === segments.list(queue).youngest || segment === this.#targets[queue]) continue;
      const share = segment.deadBytes / segment.bytes.length;
      if (share <= most) continue;
      most = share;
      victim = segment;
    }
    this.#victim = victim;
    this.#at = 0;
    return victim;
  }
}

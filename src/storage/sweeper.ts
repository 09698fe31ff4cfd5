/** Active expiry: removes expired entries segment by segment, scanning only segments that have entries due. */
import type { Entries } from "./entries.ts";
import { expiresAtMsAt, Mark, recordBytesAt } from "./record.ts";
import { Queue, type Segment } from "./segments.ts";

/** The minimum interval between sweeps of a segment, so that each sweep removes several entries. */
export const sweepSlackMs = 250;

export class Sweeper {
  readonly #entries: Entries;
  #number = 0;

  constructor(entries: Entries) {
    this.#entries = entries;
  }

  step(nowMs: number, limit: number, expired: (key: Buffer) => void): number {
    const { segments } = this.#entries;
    if (nowMs < segments.dueMs) return 0;
    let visited = 0;
    for (let left = segments.count; left > 0; left--) {
      if (visited >= limit) return visited;
      this.#number = (this.#number + 1) % segments.count;
      const segment = segments.at(this.#number);
      if (segment !== undefined && segment.dueMs <= nowMs) visited += this.#sweep(segment, nowMs, expired);
    }
    segments.dueMs = Number.POSITIVE_INFINITY;
    for (const segment of segments.all()) segments.due(segment, segment.dueMs);
    return visited;
  }

  #sweep(segment: Segment, nowMs: number, expired: (key: Buffer) => void): number {
    const { segments } = this.#entries;
    const { bytes, usedBytes } = segment;
    let visited = 0;
    let dueMs = Number.POSITIVE_INFINITY;
    let sizeBytes: number;
    for (let at = 0; at < usedBytes; at += sizeBytes) {
      visited++;
      sizeBytes = recordBytesAt(bytes, at);
      const marks = bytes[at]!;
      if ((marks & (Mark.dead | Mark.expires)) !== Mark.expires) continue;
      const expiresAtMs = expiresAtMsAt(bytes, at);
      if (expiresAtMs > nowMs) {
        dueMs = Math.min(dueMs, expiresAtMs);
        continue;
      }
      const ref = segments.refAt(segment.number, at);
      expired(segments.keyOf(ref));
      this.#entries.remove(ref);
      if (segment.queue === Queue.free) return visited;
    }
    segment.dueMs = Math.max(dueMs, nowMs + sweepSlackMs);
    if (dueMs === Number.POSITIVE_INFINITY) segment.dueMs = dueMs;
    return visited;
  }
}

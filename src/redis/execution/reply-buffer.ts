/** Holds a transaction's reply until it commits: it may restart, and it must not wait for a slow client while it holds locks. */
import { isLimitError } from "../../engine/results/result.ts";
import type { BufferPool } from "../resp/buffer-pool.ts";
import { type Protocol, ReplyWriter } from "../resp/writer.ts";

const firstSizeBytes = 256;

/** `Deferred`: work that runs after the commit and writes its own part of the reply. */
export class ReplyBuffer<Deferred> extends ReplyWriter {
  /** The first error about a limit that Redis doesn't have. */
  limitError: string | undefined;
  /** The parts of the reply that precede the writer's own content. */
  readonly segments: (ReplyWriter | Deferred)[] = [];
  readonly #pool: BufferPool;
  #segmentBytes = 0;

  constructor(pool: BufferPool, protocol: Protocol) {
    super(pool, protocol, firstSizeBytes);
    this.#pool = pool;
  }

  get totalBytes(): number {
    return this.#segmentBytes + this.size;
  }

  override error(text: string): void {
    if (isLimitError(text)) this.limitError ??= text;
    super.error(text);
  }

  defer(work: Deferred): void {
    if (this.size > 0) {
      const segment = new ReplyWriter(this.#pool, this.protocol, firstSizeBytes);
      this.#segmentBytes += this.size;
      segment.take(this);
      this.segments.push(segment);
    }
    this.segments.push(work);
  }

  discard(): void {
    this.reset();
    for (const segment of this.segments.splice(0)) if (segment instanceof ReplyWriter) segment.reset();
  }
}

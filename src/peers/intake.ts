/**
 * Decodes a connection's input within a time budget per tick. A few bytes can request a lot of work, which
 * would otherwise block the event loop.
 */
import type { Runtime } from "../base/runtime.ts";
import { type FrameDecoder, FrameType } from "./framing/frames.ts";
import type { ByteStream } from "./transport.ts";

/**
 * Time budget for requests per tick, which is rarely reached. Replies don't count, because this node
 * requested them and its clients are waiting.
 */
const tickMs = 5;
/** A tick may read many chunks, so the time spent accumulates across them. Totals below this threshold are ignored. */
const countedMs = 0.1;

export class LinkIntake {
  readonly #runtime: Runtime;
  readonly #stream: ByteStream;
  readonly #decoder: FrameDecoder;
  readonly #failed: (thrown: unknown) => void;
  /** Input deferred to the next tick, in order. */
  #left: Buffer[] = [];
  /** Time spent on requests in this tick. */
  #spentMs = 0;
  /** Whether `#spentMs` is scheduled to be reset for the next tick. */
  #isResetScheduled = false;
  /** When work on the current frame started; undefined after a frame that isn't a request. */
  #sinceMs: number | undefined;
  readonly #shouldYield = (type: FrameType): boolean => {
    if (type !== FrameType.request) {
      this.#sinceMs = undefined;
      return false;
    }
    const nowMs = this.#runtime.monotonicMs();
    if (this.#sinceMs !== undefined) this.#spentMs += nowMs - this.#sinceMs;
    this.#sinceMs = nowMs;
    return this.#spentMs >= tickMs;
  };

  /** `failed` is called if the decoder or its frame handler throws. */
  constructor(
    runtime: Runtime,
    stream: ByteStream,
    decoder: FrameDecoder,
    failed: (thrown: unknown) => void,
  ) {
    this.#runtime = runtime;
    this.#stream = stream;
    this.#decoder = decoder;
    this.#failed = failed;
  }

  push(bytes: Buffer): void {
    if (this.#left.length > 0) this.#left.push(bytes);
    else this.#decode([bytes]);
  }

  #decode(chunks: Buffer[]): void {
    this.#sinceMs = this.#runtime.monotonicMs();
    try {
      for (const [i, chunk] of chunks.entries()) {
        const end = this.#decoder.push(chunk, this.#shouldYield);
        if (end === chunk.length && this.#spentMs < tickMs) continue;
        this.#left = [chunk.subarray(end), ...chunks.slice(i + 1)];
        this.#stream.pause();
        this.#runtime.soon(this.#resume);
        return;
      }
    } catch (thrown) {
      this.#failed(thrown);
    }
    if (this.#isResetScheduled) return;
    this.#isResetScheduled = this.#spentMs >= countedMs;
    if (this.#isResetScheduled) this.#runtime.soon(this.#resetBudget);
    else this.#spentMs = 0;
  }

  readonly #resetBudget = (): void => {
    this.#isResetScheduled = false;
    this.#spentMs = 0;
  };

  readonly #resume = (): void => {
    this.#resetBudget();
    const left = this.#left;
    this.#left = [];
    this.#decode(left);
    if (this.#left.length === 0) this.#stream.resume();
  };
}

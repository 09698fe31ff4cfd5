/**
 * What comes in on a connection, decoded in as many turns of the event loop as it takes: a few bytes can ask for much work, and everybody else would
 * wait meanwhile.
 */
import type { Runtime } from "../base/runtime.ts";
import { type FrameDecoder, FrameType } from "./frames.ts";
import type { ByteStream } from "./transport.ts";

/** Nearly always all requests that were read take less. Answers don't count: this node asked for them, and its clients wait. */
const turnMs = 5;
/** One turn may read many pieces, so what one has taken counts for the next. Less than this is forgotten. */
const countedMs = 0.1;

export class Intake {
  readonly #runtime: Runtime;
  readonly #stream: ByteStream;
  readonly #decoder: FrameDecoder;
  readonly #failed: (thrown: unknown) => void;
  /** What is left for the next turn, in order. */
  #left: Buffer[] = [];
  /** What the requests of this turn have taken. */
  #spentMs = 0;
  /** With the next turn it is nothing again. */
  #isCounting = false;
  /** When this frame's turn came; undefined behind an answer. */
  #sinceMs: number | undefined;
  readonly #isLate = (type: FrameType): boolean => {
    if (type !== FrameType.request) {
      this.#sinceMs = undefined;
      return false;
    }
    const nowMs = this.#runtime.monotonicMs();
    if (this.#sinceMs !== undefined) this.#spentMs += nowMs - this.#sinceMs;
    this.#sinceMs = nowMs;
    return this.#spentMs >= turnMs;
  };

  /** `failed`: the decoder, or who it hands frames to, has thrown. */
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
        const end = this.#decoder.push(chunk, this.#isLate);
        if (end === chunk.length && this.#spentMs < turnMs) continue;
        this.#left = [chunk.subarray(end), ...chunks.slice(i + 1)];
        this.#stream.pause();
        this.#runtime.soon(this.#goOn);
        return;
      }
    } catch (thrown) {
      this.#failed(thrown);
    }
    if (this.#isCounting) return;
    this.#isCounting = this.#spentMs >= countedMs;
    if (this.#isCounting) this.#runtime.soon(this.#forget);
    else this.#spentMs = 0;
  }

  readonly #forget = (): void => {
    this.#isCounting = false;
    this.#spentMs = 0;
  };

  readonly #goOn = (): void => {
    this.#forget();
    const left = this.#left;
    this.#left = [];
    this.#decode(left);
    if (this.#left.length === 0) this.#stream.resume();
  };
}

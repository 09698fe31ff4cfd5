/** Batches one tick's records in one message to the other thread, because a message costs more than an operation. */
import type { Runtime } from "../../../base/runtime.ts";

/** The size limit of a batched message. A larger record gets a message of its own. */
export const messageBytesMax = 64 * 1024;

export class ThreadOutbox {
  /** The buffer to which the result of the last {@link reserve} refers. */
  bytes: Buffer;
  readonly #reused = Buffer.allocUnsafeSlow(messageBytesMax);
  readonly #runtime: Runtime;
  readonly #headBytes: number;
  readonly #post: (message: ArrayBuffer) => void;
  #sizeBytes: number;
  #isScheduled = false;

  /** `post` owns the message, and fills in its first `headBytes`. */
  constructor(runtime: Runtime, headBytes: number, post: (message: ArrayBuffer) => void) {
    this.bytes = this.#reused;
    this.#runtime = runtime;
    this.#headBytes = headBytes;
    this.#sizeBytes = headBytes;
    this.#post = post;
  }

  /** Returns the offset for a record in {@link bytes}. Write it, then call {@link flush} or {@link flushSoon}. */
  reserve(sizeBytes: number): number {
    if (this.#sizeBytes + sizeBytes > this.bytes.length) {
      this.flush();
      if (this.#headBytes + sizeBytes > messageBytesMax)
        this.bytes = Buffer.allocUnsafeSlow(this.#headBytes + sizeBytes);
    }
    this.#sizeBytes += sizeBytes;
    return this.#sizeBytes - sizeBytes;
  }

  flush(): void {
    if (this.#sizeBytes === this.#headBytes) return;
    const buffer = this.bytes.buffer as ArrayBuffer;
    const message = this.bytes === this.#reused ? buffer.slice(0, this.#sizeBytes) : buffer;
    this.clear();
    this.#post(message);
  }

  /** Flushes at the end of this tick. */
  flushSoon(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#runtime.soon(this.#flushNow);
  }

  /** Discards the unsent records. */
  clear(): void {
    this.bytes = this.#reused;
    this.#sizeBytes = this.#headBytes;
  }

  readonly #flushNow = (): void => {
    this.#isScheduled = false;
    this.flush();
  };
}

/**
 * Reports to an owner which of its entries were read at this node's replicas. Otherwise it would evict the
 * most popular ones.
 */
import { hintBytes, putHint } from "../protocol/hint-wire.ts";

/** Per message; a power of two. Further reads are not reported. */
const hintsMax = 2_048;

export class ReadHints {
  readonly #bytes = Buffer.allocUnsafeSlow(hintsMax * hintBytes);
  #sizeBytes = 0;
  /** The hashes in the current message, XORed with the message's number so that the array never needs clearing. */
  readonly #seen = new Int32Array(hintsMax);
  #message = 1;

  /** How many more hints the current message takes. */
  get room(): number {
    return hintsMax - this.#sizeBytes / hintBytes;
  }

  add(partition: number, hash: number): void {
    const place = hash & (hintsMax - 1);
    if (this.#seen[place] === (hash ^ this.#message) || this.#sizeBytes === this.#bytes.length) return;
    this.#seen[place] = hash ^ this.#message;
    this.#sizeBytes = putHint(this.#bytes, this.#sizeBytes, partition, hash);
  }

  /** Valid until the next {@link add}. */
  take(): Buffer | undefined {
    if (this.#sizeBytes === 0) return undefined;
    const hints = this.#bytes.subarray(0, this.#sizeBytes);
    this.#sizeBytes = 0;
    this.#message = (this.#message + 1) | 0;
    return hints;
  }
}

/**
 * How much of all fills to one node may be on its way there. They share the connection with operations and with the writes of all partitions, and all of
 * these wait behind what is in flight: so it is what keeps the node and the way there busy, and no more than it takes in a few milliseconds.
 */
import type { Runtime } from "../../base/runtime.ts";

/** What a fill sends at once, more or less. */
export const pieceBytes: number = 64 * 1024;
const windowBytesMax = 8 * 1024 * 1024;
/** Beside the way there and back: so that the node has the next piece when it is done with one. */
const queuedMs = 2;
/** What is left with each answer of the best that was seen. */
const forgetting = 0.99;
/** The same while answers are late, which means that a queue has formed. */
const forgettingWhenLate = 0.8;

export class SyncWindow {
  readonly #runtime: Runtime;
  #sizeBytes = 4 * pieceBytes;
  /** Sent and not answered, or about to be sent. */
  #inFlightBytes = 0;
  #answeredBytes = 0;
  #answeredAtMs = 0;
  /** The least time that an answer has taken. */
  #shortestMs = Number.POSITIVE_INFINITY;
  /** How fast the node takes what it is sent, at its best of late: it may have been busy otherwise. */
  #bytesPerMs = 0;
  /** In the order in which they came. */
  #waiting: (() => void)[] = [];

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  /** Resolves when a fill may send its next piece, in this turn's microtasks if it may already. Its place is kept until it calls {@link leave}. */
  async enter(): Promise<void> {
    // Whoever was woken before has taken the room by the time this one looks.
    while (this.#inFlightBytes >= this.#sizeBytes) {
      await new Promise<void>((resolve) => this.#waiting.push(resolve));
    }
    this.#inFlightBytes += pieceBytes;
  }

  /** The fill sends its piece in this turn, or none if it `isOver`. */
  leave(isOver: boolean): void {
    this.#inFlightBytes -= pieceBytes;
    if (isOver) this.wake();
  }

  /** To be called when a fill ends, however it does: it may have left a place that it didn't use, and the next one waits for that. */
  wake(): void {
    this.#waiting.shift()?.();
  }

  /** Call what it returns once the message has been answered, or never will be. */
  sent(sizeBytes: number): (isAnswered: boolean) => void {
    const sentAtMs = this.#runtime.monotonicMs();
    const beforeBytes = this.#answeredBytes;
    // Whoever is busy otherwise takes several at once, and answers them together. Counted from the last answers on, they say how fast it is all the same.
    const sinceMs = this.#inFlightBytes > 0 ? this.#answeredAtMs : sentAtMs;
    this.#inFlightBytes += sizeBytes;
    return (isAnswered) => {
      this.#inFlightBytes -= sizeBytes;
      if (isAnswered) {
        this.#answeredBytes += sizeBytes;
        const nowMs = this.#runtime.monotonicMs();
        this.#answeredAtMs = nowMs;
        const bytesPerMs = (this.#answeredBytes - beforeBytes) / (nowMs - sinceMs);
        if (nowMs > sentAtMs) this.#measured(sizeBytes, bytesPerMs, nowMs - sentAtMs);
      }
      this.wake();
    };
  }

  #measured(sizeBytes: number, bytesPerMs: number, tookMs: number): void {
    this.#shortestMs = Math.min(this.#shortestMs, tookMs);
    // Small ones say how far away the node is, but not how much it takes.
    if (sizeBytes < pieceBytes / 2) return;
    // Twice the way, or it would never be found out that the node takes more.
    const targetMs = 2 * this.#shortestMs + queuedMs;
    const kept = tookMs > targetMs ? forgettingWhenLate : forgetting;
    this.#bytesPerMs = Math.max(bytesPerMs, this.#bytesPerMs * kept);
    const wantedBytes = this.#bytesPerMs * targetMs;
    this.#sizeBytes = Math.min(Math.max(wantedBytes, 2 * pieceBytes), windowBytesMax);
  }
}

/**
 * Flow control for all replica syncs to one node. Syncs share the connection with requests and replicated
 * writes, which queue behind any sync data in flight. The window is therefore large enough to keep the
 * network and the receiver busy, but no larger than the receiver can process in a few milliseconds.
 */
import type { Runtime } from "../../base/runtime.ts";

/** The approximate size of one sync message. */
export const chunkBytes: number = 64 * 1024;
const windowBytesMax = 8 * 1024 * 1024;
/** Queueing time allowed on top of the round trip, so that the receiver always has the next chunk ready. */
const queuedMs = 2;
/** The factor by which the throughput estimate decays with each reply. */
const decayFactor = 0.99;
/** The decay factor while replies are late, which means that a queue has formed. */
const decayFactorWhenLate = 0.8;

export class SyncWindow {
  readonly #runtime: Runtime;
  #sizeBytes = 4 * chunkBytes;
  /** Sent and not answered, or about to be sent. */
  #inFlightBytes = 0;
  #answeredBytes = 0;
  #answeredAtMs = 0;
  /** The shortest round-trip time seen. */
  #shortestMs = Number.POSITIVE_INFINITY;
  /**
   * The receiver's recent peak throughput. The peak is used because the receiver may have been busy with
   * other work.
   */
  #bytesPerMs = 0;
  /** In arrival order. */
  #waiting: (() => void)[] = [];

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  /**
   * Resolves when a sync may send its next chunk, in a microtask if there is room already. The room stays
   * reserved until {@link leave}.
   */
  async enter(): Promise<void> {
    // Check again after waking, because a sync that was woken earlier may have taken the room.
    while (this.#inFlightBytes >= this.#sizeBytes) {
      await new Promise<void>((resolve) => this.#waiting.push(resolve));
    }
    this.#inFlightBytes += chunkBytes;
  }

  /** Releases the reservation. The sync sends its chunk in this tick, or nothing if `isOver` is set. */
  leave(isOver: boolean): void {
    this.#inFlightBytes -= chunkBytes;
    if (isOver) this.wake();
  }

  /** Must be called whenever a sync ends. It may have left room unused that the next sync is waiting for. */
  wake(): void {
    this.#waiting.shift()?.();
  }

  /** Records a sent message. Call the returned function when the message is answered or has failed. */
  sent(sizeBytes: number): (isAnswered: boolean) => void {
    const sentAtMs = this.#runtime.monotonicMs();
    const beforeBytes = this.#answeredBytes;
    // A busy receiver answers several messages at once. Measuring from the previous reply still gives its
    // true throughput.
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
    // Small messages measure the round-trip time, but not the throughput.
    if (sizeBytes < chunkBytes / 2) return;
    // Allow two round trips, or the window could never grow to discover a higher throughput.
    const targetMs = 2 * this.#shortestMs + queuedMs;
    const kept = tookMs > targetMs ? decayFactorWhenLate : decayFactor;
    this.#bytesPerMs = Math.max(bytesPerMs, this.#bytesPerMs * kept);
    const wantedBytes = this.#bytesPerMs * targetMs;
    this.#sizeBytes = Math.min(Math.max(wantedBytes, 2 * chunkBytes), windowBytesMax);
  }
}
